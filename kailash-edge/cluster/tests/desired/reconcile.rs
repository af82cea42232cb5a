//! The loop that follows the desired state.

use std::{
    num::NonZeroUsize,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use kailash_cluster::desired::{
    DesiredRecord, DesiredState, DesiredStore, LocalStore, LocalStoreSettings, Reconciler, RecordChange,
    RecordKey, reconcile,
};
use kailash_core::{Error, ErrorKind, Result, Value, testing::SimulatedDisk};
use tokio::{sync::Notify, time::Instant};

/// A store without a thread, so that paused time is deterministic. It retains two changes.
fn store() -> LocalStore {
    let disk = SimulatedDisk::default();
    let mut settings = LocalStoreSettings::default();
    disk.set_runner(Some(Arc::new(|_, step| step())));
    settings.history = NonZeroUsize::new(2).unwrap();
    LocalStore::open(disk, settings).unwrap()
}

fn record(name: &str) -> DesiredRecord {
    DesiredRecord::new(RecordKey::new("device", name), Value::Null)
}

/// What the reconciler does in one call.
enum Action {
    Create(&'static [&'static str]),
    Delete(&'static str),
    CreateAndWake(&'static str),
    Wake,
    Sleep(Duration),
}

/// Records the names in each state, and fails when its script has ended.
struct ScriptedReconciler<'a> {
    store: &'a dyn DesiredStore,
    wakeup: &'a Notify,
    script: std::vec::IntoIter<Action>,
    seen: Vec<String>,
}

impl Reconciler for ScriptedReconciler<'_> {
    async fn reconcile(&mut self, state: &DesiredState) -> Result<Option<Duration>> {
        self.seen.push(state.keys().map(|key| key.name.as_str()).collect());
        match self.script.next().ok_or_else(|| Error::invalid("test.ended", "the script has ended"))? {
            Action::Create(names) => {
                for name in names {
                    self.store.put(&record(name), None).await?;
                }
            }
            Action::Delete(name) => self.store.delete(&record(name).key, 1).await?,
            Action::CreateAndWake(name) => {
                self.store.put(&record(name), None).await?;
                self.wakeup.notify_one();
            }
            Action::Wake => self.wakeup.notify_one(),
            Action::Sleep(delay) => return Ok(Some(delay)),
        }
        Ok(None)
    }
}

async fn run(store: &dyn DesiredStore, script: Vec<Action>) -> Vec<String> {
    let wakeup = Notify::new();
    let mut reconciler =
        ScriptedReconciler { store, wakeup: &wakeup, script: script.into_iter(), seen: Vec::new() };
    let ended =
        tokio::time::timeout(Duration::from_secs(3600), reconcile(store, &mut reconciler, &wakeup)).await;
    assert_eq!(ended.unwrap().unwrap_err().code(), "test.ended");
    reconciler.seen
}

#[tokio::test(start_paused = true)]
async fn reconciler_sees_the_stored_state_and_then_each_change() {
    let store = store();
    store.put(&record("a"), None).await.unwrap();
    assert_eq!(run(&store, vec![Action::Create(&["b", "c"]), Action::Delete("a")]).await, ["a", "abc", "bc"]);
}

#[tokio::test(start_paused = true)]
async fn wakeup_and_delay_call_the_reconciler_without_a_change() {
    let start = Instant::now();
    let delay = Duration::from_secs(7);
    assert_eq!(run(&store(), vec![Action::Wake, Action::Sleep(delay)]).await, ["", "", ""]);
    assert_eq!(start.elapsed(), delay);
}

#[tokio::test(start_paused = true)]
async fn wakeup_sees_the_writes_before_it() {
    assert_eq!(run(&store(), vec![Action::CreateAndWake("a")]).await, ["", "a"]);
}

#[tokio::test(start_paused = true)]
async fn forgotten_changes_lead_to_a_new_load() {
    assert_eq!(
        run(&store(), vec![Action::Create(&["a", "b", "c"]), Action::Delete("b")]).await,
        ["", "abc", "ac"]
    );
}

/// A store of which only every third read succeeds.
struct FlakyStore(LocalStore, AtomicU32);

impl FlakyStore {
    fn read(&self) -> Result<&LocalStore> {
        let succeeds = self.1.fetch_add(1, Ordering::Relaxed) % 3 == 2;
        succeeds
            .then_some(&self.0)
            .ok_or_else(|| Error::new(ErrorKind::Unavailable, "test.down", "no majority"))
    }
}

#[async_trait]
impl DesiredStore for FlakyStore {
    async fn load(&self) -> Result<(DesiredState, u64)> {
        self.read()?.load().await
    }

    async fn changes(&self, position: u64) -> Result<(Vec<RecordChange>, u64)> {
        self.read()?.changes(position).await
    }

    async fn put(&self, record: &DesiredRecord, expected: Option<u64>) -> Result<u64> {
        self.0.put(record, expected).await
    }

    async fn delete(&self, key: &RecordKey, expected: u64) -> Result<()> {
        self.0.delete(key, expected).await
    }
}

#[tokio::test(start_paused = true)]
async fn loop_outlasts_an_unavailable_store() {
    let store = FlakyStore(store(), AtomicU32::new(0));
    let start = Instant::now();
    assert_eq!(run(&store, vec![Action::Create(&["a"]), Action::Create(&["b"])]).await, ["", "a", "ab"]);
    assert!(start.elapsed() > Duration::ZERO, "it waits between failed loads");
}
