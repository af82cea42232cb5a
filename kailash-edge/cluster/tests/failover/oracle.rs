//! The properties that must hold at every moment, and those that must hold once the faults have ended.

use std::collections::{BTreeMap, BTreeSet};

use kailash_cluster::orchestration::{
    Assignment, ClusterView, CopyState, MigrationControl, MigrationPhase, ViewChange,
};
use kailash_core::Text;

use crate::failover::{
    environment::SimEnvironment,
    flow::{FLOW, LogRecord, PARTS, SINK, key_of, part_id, part_of, workload},
    host::SimHost,
    scenario::{FaultPlan, host_id, host_index, items_at},
    store::StoreSnapshot,
};

/// How long the store must stay unchanged. It is longer than a lease, and than the hysteresis of the controller.
const QUIET_PERIOD: u64 = 2_500;

/// The history of one part, as an observer outside the cluster sees it.
#[derive(Default)]
struct PartHistory {
    released: Vec<LogRecord>,
    /// The epoch that has released the last record.
    releasing_epoch: u64,
    led_epochs: BTreeSet<u64>,
}

pub(crate) struct FailoverOracle {
    parts: [PartHistory; PARTS.len()],
    /// The item and the count of each side effect, by idempotency key.
    effects: BTreeMap<usize, (usize, usize)>,
    may_repeat_effects: bool,
    pub(crate) repeated_effects: u64,
    /// How often a part has released new records.
    pub(crate) releases: u64,
    /// The first violation.
    pub(crate) violation: Option<String>,
}

impl FailoverOracle {
    pub(crate) fn new(faults: FaultPlan) -> Self {
        Self {
            parts: Default::default(),
            effects: BTreeMap::new(),
            may_repeat_effects: faults != FaultPlan::None,
            repeated_effects: 0,
            releases: 0,
            violation: None,
        }
    }

    pub(crate) fn fail(&mut self, violation: String) {
        self.violation.get_or_insert(violation);
    }

    pub(crate) fn record_lead(&mut self, part: usize, epoch: u64) {
        if !self.parts[part].led_epochs.insert(epoch) {
            self.fail(format!("epoch {epoch} of {} is led twice", PARTS[part]));
        }
    }

    /// Records that `epoch` has released `log`, of which it had released `checked` records before.
    pub(crate) fn record_release(&mut self, part: usize, epoch: u64, log: &[LogRecord], checked: usize) {
        let history = &mut self.parts[part];
        let name = PARTS[part];
        let known = history.released.len();
        if let Some(at) = (checked..known.min(log.len())).find(|at| log[*at] != history.released[*at]) {
            self.fail(format!("released records of {name} diverge at {at} in epoch {epoch}"));
        } else if log.len() > known && epoch < history.releasing_epoch {
            self.fail(format!("epoch {epoch} of {name} releases new records after a later epoch"));
        } else if log.len() > known {
            history.released.extend(&log[known..]);
            history.releasing_epoch = epoch;
            self.releases += 1;
        }
    }

    pub(crate) fn record_effect(&mut self, key: usize, item: usize, count: usize) {
        let Some(first) = self.effects.insert(key, (item, count)) else { return };
        self.repeated_effects += 1;
        if first != (item, count) {
            self.fail(format!("side effect {key} was {first:?} and is repeated as {:?}", (item, count)));
        } else if !self.may_repeat_effects {
            self.fail(format!("side effect {key} is repeated without a fault"));
        }
    }

    /// Checks that a migration reports only what is true in the view of its writer.
    pub(crate) fn check_decision(&mut self, view: &ClusterView, change: &ViewChange) {
        let ViewChange::Migration { id, value: Some(next), .. } = change else { return };
        let Some(before) = view.migrations.get(id).filter(|before| before.value.is_active()) else { return };
        let request = &next.request;
        if next.phase == MigrationPhase::Completed {
            let moved = next.moved.iter().map(|moved| &moved.workload);
            if !moved.eq(&request.workloads) || next.started_at.is_none() {
                self.fail(format!("{id} completes without a result for each workload"));
            }
        }
        if next.is_rolled_back && before.value.phase == MigrationPhase::Rollback {
            for workload in before.value.batch() {
                let owner = &view.parts[&part_id(part_of(workload))].value.owner;
                if *owner != request.source {
                    self.fail(format!("{id} counts as rolled back, but {workload} is on {owner}"));
                }
            }
        }
    }

    pub(crate) fn check_transition(&mut self, part: usize, before: &Assignment, after: &Assignment) {
        let is_new_writer = after.owner != before.owner || after.lease != before.lease;
        if after.epoch < before.epoch || is_new_writer && after.epoch == before.epoch && after.epoch > 0 {
            self.fail(format!("the epoch of {} does not rise: {before:?} becomes {after:?}", PARTS[part]));
        }
    }

    /// Checks that each copy that may lead has every released record on disk.
    pub(crate) fn check_copies(&mut self, snapshot: &StoreSnapshot, hosts: &[SimHost]) {
        for (part, record) in snapshot.parts.iter().enumerate() {
            let Some(record) = record else { continue };
            let released = &self.parts[part].released;
            let lacks_records = |id: &&Text| {
                let copy = &hosts[host_index(id)].copies[part];
                // An epoch has one writer, so logs that share a record share all before it.
                let has_all =
                    copy.synced >= released.len() && copy.log[..released.len()].last() == released.last();
                copy.is_complete && !copy.is_damaged && !has_all
            };
            if let Some(id) = record.value.in_sync().chain([&record.value.owner]).find(lacks_records) {
                self.fail(format!("{id} may lead {}, but lacks released records", PARTS[part]));
            }
        }
    }

    fn check_output(&self, items: usize) -> Result<(), String> {
        let output = &self.parts[SINK].released;
        if output.len() != items || self.effects.len() != items {
            return Err(format!("the sink has {} of {items} items", output.len()));
        }
        let mut counts = BTreeMap::new();
        for (item, record) in output.iter().enumerate() {
            let count = *counts.entry(key_of(item)).and_modify(|count| *count += 1).or_insert(1);
            if (record.item, record.count) != (item, count) || self.effects[&item] != (item, count) {
                return Err(format!("the sink has {record:?} instead of item {item} with count {count}"));
            }
        }
        Ok(())
    }
}

/// Returns what the cluster still lacks to count as recovered.
pub(crate) fn check_recovery(env: &SimEnvironment, hosts: &[SimHost]) -> Result<(), String> {
    let snapshot = env.store.current();
    for migration in snapshot.view.migrations.values().map(|record| &record.value) {
        if migration.is_active() && migration.control != MigrationControl::Pause {
            return Err(format!("{} stays in phase {}", migration.id, migration.phase.as_str()));
        }
    }
    if env.now < snapshot.at + QUIET_PERIOD {
        return Err("the store keeps changing".into());
    }
    for (part, name) in PARTS.iter().enumerate() {
        check_part(part, env, hosts).map_err(|problem| format!("{name} {problem}"))?;
    }
    env.oracle.check_output(items_at(u64::MAX))
}

fn check_part(part: usize, env: &SimEnvironment, hosts: &[SimHost]) -> Result<(), String> {
    let StoreSnapshot { view, parts, .. } = &**env.store.current();
    let assignment = &*parts[part].as_ref().ok_or("is not placed")?.value;
    let live = || hosts.iter().enumerate().filter(|(_, host)| host.process.is_some());
    let leaders =
        live().filter_map(|(index, host)| Some((index, host.process.as_ref()?.parts[part].epoch()?)));
    if !leaders.eq([(host_index(&assignment.owner), assignment.epoch)]) {
        return Err("does not have exactly one owner".into());
    }
    if assignment.running != Some(view.flows[FLOW].value.version) {
        return Err(format!("runs version {:?}", assignment.running));
    }
    let target = assignment.target.as_ref();
    if target
        .is_some_and(|to| view.migrations.get(&to.migration).is_none_or(|record| !record.value.is_active()))
    {
        return Err("keeps the target of a migration that has ended".into());
    }
    let mut wanted = 0;
    let mut in_sync = 0;
    for (index, host) in live().filter(|(index, _)| assignment.owner != host_id(*index)) {
        let id = host_id(index);
        let copy = &host.copies[part];
        let is_target = target.is_some_and(|to| to.host == id);
        match assignment.standbys.get(&id) {
            Some(CopyState::InSync) if copy.is_complete => in_sync += 1,
            // A paused transfer holds this host's copy back.
            Some(_) if is_target => continue,
            Some(state) => return Err(format!("has a copy on {id} that stays {}", state.as_str())),
            None if copy.is_complete || !copy.log.is_empty() => return Err(format!("leaves files on {id}")),
            None => {}
        }
        wanted = env.scenario.standbys.min(wanted + 1);
    }
    // The controller removes no copy of a part that a paused migration names.
    let migrations = view.migrations.values().map(|record| &record.value);
    let is_moving =
        migrations.filter(|it| it.is_active()).any(|it| it.request.workloads.contains(&workload(part)));
    if in_sync < wanted || in_sync > wanted && !is_moving {
        return Err(format!("has {in_sync} standbys in sync instead of {wanted}"));
    }
    Ok(())
}
