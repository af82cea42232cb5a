//! The operations of the cases on [`EdgeSynchronizer`], and tests of what cases cannot show.

use std::sync::Arc;

use kailash::{
    Map,
    exec::{Clock, ManualClock},
    functions::{EdgeSynchronizer, SyncState, SynchronizerSettings},
};
use serde_json::{Value, json};

use crate::functions::world::{World, outcome, seconds, text, timestamp};

#[derive(Default)]
pub(crate) struct SyncOps(Option<EdgeSynchronizer>);

impl SyncOps {
    pub(crate) async fn run(&mut self, world: &World, op: &Value) -> Option<Value> {
        Some(match text(op, "op") {
            "state" => {
                let mut state = state(world, op);
                state.data.extend(op.get("then_set").map(map).unwrap_or_default());
                state_json(&state)
            }
            "same_checksum" => {
                let states: Vec<_> =
                    op["states"].as_array().unwrap().iter().map(|op| state(world, op)).collect();
                json!(states.iter().all(|state| state.checksum == states[0].checksum))
            }
            "new_sync" => {
                let mut settings = SynchronizerSettings::default();
                settings.max_pending = op["max_pending"].as_u64().unwrap_or(settings.max_pending);
                if let Some(strategy) = op.get("conflict_strategy") {
                    settings.conflict_strategy = serde_json::from_value(strategy.clone()).unwrap();
                }
                outcome(
                    EdgeSynchronizer::in_memory(settings, world.clock.clone())
                        .map(|sync| self.0 = Some(sync)),
                )
            }
            "update_local" => {
                let updated = self.get(world).update_local(map(&op["data"]), op["is_delta"] == true);
                outcome(updated.map(|state| state_json(&state)))
            }
            "apply_remote" => {
                let pull = self.get(world).apply_remote(&state(world, op));
                outcome(
                    pull.map(|pull| json!({"accepted": pull.accepted, "conflict": pull.conflict.is_some()})),
                )
            }
            "local_state" => json!(self.get(world).local_state().unwrap().as_ref().map(state_json)),
            "pending" => {
                let changes = self.get(world).pending_changes().unwrap();
                changes
                    .iter()
                    .map(|change| with(json!(change), "timestamp", seconds(change.timestamp)))
                    .collect()
            }
            "pending_from" => {
                json!(self.get(world).pending_changes().unwrap().first().map(|first| first.first_version))
            }
            "confirm_sync" => outcome(self.get(world).confirm_sync(op["version"].as_u64().unwrap())),
            "sync_summary" => json!(self.get(world).summary()),
            "sync_history" => {
                let events = self.get(world).sync_history(op["limit"].as_u64().unwrap_or(20)).unwrap();
                events.iter().map(|event| with(json!(event), "timestamp", seconds(event.timestamp))).collect()
            }
            _ => return None,
        })
    }

    fn get(&mut self, world: &World) -> &EdgeSynchronizer {
        let new =
            || EdgeSynchronizer::in_memory(SynchronizerSettings::default(), world.clock.clone()).unwrap();
        self.0.get_or_insert_with(new)
    }
}

fn map(json: &Value) -> Map {
    kailash::Value::from(json.clone()).into_map().unwrap()
}

fn with(mut object: Value, field: &str, value: impl Into<Value>) -> Value {
    object[field] = value.into();
    object
}

fn state(world: &World, op: &Value) -> SyncState {
    let updated_at = op["updated_at"].as_f64().map_or(world.clock.now(), timestamp);
    let state = SyncState::from_data(map(&op["data"]), op["version"].as_u64().unwrap(), updated_at).unwrap();
    SyncState { checksum: op["checksum"].as_str().unwrap_or(&state.checksum).to_owned(), ..state }
}

fn state_json(state: &SyncState) -> Value {
    with(with(json!(state), "updated_at", seconds(state.updated_at)), "valid", state.verify())
}

fn in_memory(max_pending: u64) -> EdgeSynchronizer {
    let mut settings = SynchronizerSettings::default();
    settings.max_pending = max_pending;
    EdgeSynchronizer::in_memory(settings, Arc::new(ManualClock::default())).unwrap()
}

#[test]
fn b43_pending_changes_are_a_copy() {
    let sync = in_memory(10);
    sync.update_local(map(&json!({"a": 1})), false).unwrap();
    let mut taken = sync.pending_changes().unwrap();
    taken[0].data.insert("a", 2);
    sync.update_local(map(&json!({"b": 2})), true).unwrap();
    let queued: Vec<_> = sync.pending_changes().unwrap().into_iter().map(|change| change.data).collect();
    assert_eq!((json!(queued), taken.len()), (json!([{"a": 1}, {"b": 2}]), 1));
}

#[test]
fn b48_full_queue_still_rebuilds_the_state_and_a_rejected_update_changes_nothing() {
    let sync = in_memory(2);
    let remote = in_memory(2);
    for step in 0..9 {
        sync.update_local(map(&json!({format!("k{step}"): step, "last": step})), step != 4).unwrap();
    }
    let huge = map(&json!({"huge": "x".repeat(2 << 20)}));
    assert_eq!(sync.update_local(huge, true).unwrap_err().code(), "sync.value");
    let changes = sync.pending_changes().unwrap();
    assert_eq!(
        changes.iter().map(|change| (change.first_version, change.version)).collect::<Vec<_>>(),
        [(1, 1), (2, 9)]
    );
    for change in changes {
        remote.update_local(change.data, change.is_delta).unwrap();
    }
    assert_eq!(
        remote.local_state().unwrap().unwrap().checksum,
        sync.local_state().unwrap().unwrap().checksum
    );
    assert_eq!((sync.confirm_sync(8).unwrap(), sync.confirm_sync(9).unwrap()), (1, 1));
}

#[test]
fn b49_state_queue_history_and_conflicts_survive_reopening() {
    let folder = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::default());
    let open =
        || EdgeSynchronizer::open(folder.path(), SynchronizerSettings::default(), clock.clone()).unwrap();
    let sync = open();
    let local = sync.update_local(map(&json!({"a": 1})), false).unwrap();
    let remote = SyncState::from_data(map(&json!({"b": 2.0})), 7, clock.now()).unwrap();
    assert_eq!(sync.apply_remote(&remote).unwrap().conflict.as_ref(), Some(&local));
    let state = sync.update_local(map(&json!({"c": 3})), true).unwrap();
    let before = (sync.summary(), sync.pending_changes().unwrap(), sync.sync_history(20).unwrap());
    assert_eq!((before.0.local_version, before.1.len(), before.2.len()), (8, 1, 1));
    drop(sync);

    let sync = open();
    assert_eq!((sync.summary(), sync.pending_changes().unwrap(), sync.sync_history(20).unwrap()), before);
    assert_eq!(sync.local_state().unwrap(), Some(state));
    assert_eq!(sync.dismiss_conflicts().unwrap(), [local]);
    assert_eq!((sync.conflicts().unwrap().len(), sync.confirm_sync(8).unwrap()), (0, 1));
}
