//! Owners and standbys in one process, connected by pipes.

use std::sync::Arc;

use futures_util::FutureExt;
use kailash_core::{Error, RunId, Value, node::StageState};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::{PartCopy, Primary, Standby};
use crate::flow::storage::durable::{CheckpointStore, CheckpointWriter, LedgerOffset, LedgerReplica};

fn open(folder: &TempDir) -> PartCopy {
    PartCopy::open(folder.path(), RunId::from_u128(1), &["count".into()]).unwrap()
}

fn copies<const N: usize>() -> [(TempDir, PartCopy); N] {
    [(); N].map(|()| {
        let folder = tempfile::tempdir().unwrap();
        let copy = open(&folder);
        (folder, copy)
    })
}

/// Starts a session. The task returns the error with which the owner's side ends.
fn connect(standby: &Arc<Standby>, copy: &PartCopy, epoch: u64) -> JoinHandle<Error> {
    let (near, far) = tokio::io::duplex(1 << 16);
    let standby = Arc::clone(standby);
    let copy = copy.clone();
    tokio::spawn(async move { copy.follow(epoch, Box::new(far)).await });
    tokio::spawn(async move { standby.stream(Box::new(near)).await })
}

fn awaited(primary: &Primary) -> Arc<Standby> {
    let standby = Arc::new(primary.add_standby());
    standby.set_awaited(true);
    standby
}

fn writer(primary: &Primary) -> CheckpointWriter {
    primary.open_checkpoints(&"count".into(), 1, "", None).unwrap()
}

fn set(writer: &mut CheckpointWriter, key: &str, value: impl Into<Value>) {
    let mut state = StageState::default();
    state.set(key, value);
    writer.record_changes(Some(&mut state));
    writer.commit(std::iter::empty(), Vec::new(), None, |error| Err(error.clone())).unwrap();
}

async fn on_disk(copy: &PartCopy) {
    copy.0.ledgers[0].log.truncate(u64::MAX).unwrap().await.unwrap();
}

#[tokio::test]
async fn checkpoint_is_released_only_when_the_awaited_standby_has_it() {
    let [(_a, owner), (_b, other)] = copies();
    let primary = owner.lead(1).await.unwrap();
    let standby = awaited(&primary);
    let mut writer = writer(&primary);
    set(&mut writer, "n", 1);
    on_disk(&owner).await;
    assert!(writer.flush().now_or_never().is_none());
    assert_eq!(writer.ledger().next_record(), 0, "consumers see nothing");
    let session = connect(&standby, &other, 1);
    writer.flush().await.unwrap();
    standby.catch_up().await;
    assert!(standby.is_current() && other.is_complete());

    session.abort();
    session.await.unwrap_err();
    set(&mut writer, "n", 2);
    on_disk(&owner).await;
    assert!(writer.flush().now_or_never().is_none());
    standby.set_awaited(false);
    writer.flush().await.unwrap();
}

#[tokio::test]
async fn promotion_fences_the_old_owner_and_discards_what_it_never_released() {
    let [(_a, old), (_b, new)] = copies();
    let primary = old.lead(1).await.unwrap();
    let standby = awaited(&primary);
    let mut old_writer = writer(&primary);
    let session = connect(&standby, &new, 1);
    set(&mut old_writer, "n", 1);
    old_writer.flush().await.unwrap();

    let promoted = new.lead(2).await.unwrap();
    assert_eq!(session.await.unwrap().code(), "flow.fenced");
    set(&mut old_writer, "lost", true);
    set(&mut old_writer, "n", 99);
    on_disk(&old).await;
    assert_eq!(connect(&standby, &new, 1).await.unwrap().code(), "flow.fenced");
    drop(primary);
    assert_eq!(old_writer.flush().await.unwrap_err().code(), "flow.fenced");

    let mut new_writer = writer(&promoted);
    assert_eq!(new_writer.state().unwrap().get("n"), Some(&1.into()));
    set(&mut new_writer, "n", 2);
    let back = awaited(&promoted);
    connect(&back, &old, 2);
    back.catch_up().await;
    let state = writer(&old.lead(3).await.unwrap()).state().unwrap();
    assert_eq!((state.get("n"), state.get("lost")), (Some(&2.into()), None));
}

#[tokio::test]
async fn new_standby_gets_only_the_needed_records_and_its_loaded_state_follows_snapshots() {
    let [(_a, owner), (_b, target)] = copies();
    let primary = owner.lead(1).await.unwrap();
    let mut writer = writer(&primary);
    let churn = async |writer: &mut CheckpointWriter, rounds: u8| {
        for round in 0..rounds {
            set(writer, "large", Value::bytes(vec![round; 300_000]));
            writer.flush().await.unwrap();
        }
    };
    set(&mut writer, "removed", 1);
    churn(&mut writer, 60).await;
    let standby = Arc::new(primary.add_standby());
    connect(&standby, &target, 1);
    assert_eq!(standby.prepare(true).await.unwrap().unwrap().len(), 64);
    assert!(target.0.ledgers[0].log.first() > 0 && target.bytes() < 4_000_000);

    let mut state = writer.state().unwrap();
    state.remove("removed");
    writer.record_changes(Some(&mut state));
    churn(&mut writer, 20).await;
    standby.catch_up().await;
    let state = self::writer(&target.lead(2).await.unwrap()).state().unwrap();
    assert_eq!((state.len(), state.get("large")), (1, Some(&Value::bytes(vec![19_u8; 300_000]))));
}

#[tokio::test]
async fn copy_with_other_content_fails_the_validation() {
    let [(_a, owner), (_b, forged)] = copies();
    let primary = owner.lead(1).await.unwrap();
    let other = forged.lead(1).await.unwrap();
    for (primary, value) in [(&primary, 1), (&other, 2)] {
        let mut writer = writer(primary);
        set(&mut writer, "n", value);
        writer.flush().await.unwrap();
    }
    drop(other);
    let standby = Arc::new(primary.add_standby());
    connect(&standby, &forged, 1);
    assert_eq!(standby.prepare(true).await.unwrap_err().code(), "migration.hash");
}

#[tokio::test]
async fn owner_that_has_lost_released_records_does_not_erase_them_on_the_standby() {
    let [(_a, owner), (_b, other), (_c, restored)] = copies();
    let primary = owner.lead(1).await.unwrap();
    let standby = awaited(&primary);
    let mut writer = writer(&primary);
    connect(&standby, &other, 1);
    for n in 0..3 {
        set(&mut writer, "n", n);
        writer.flush().await.unwrap();
    }
    let stale = restored.lead(2).await.unwrap();
    assert_eq!(connect(&awaited(&stale), &other, 2).await.unwrap().code(), "standby.ahead");
    assert_eq!(self::writer(&other.lead(3).await.unwrap()).state().unwrap().get("n"), Some(&2.into()));
}

#[tokio::test]
async fn copy_without_one_of_its_ledgers_is_not_complete() {
    let [(folder, copy)] = copies();
    copy.set_complete(true).await.unwrap();
    drop(copy);
    assert!(open(&folder).is_complete());
    let ledger =
        std::fs::read_dir(folder.path()).unwrap().flatten().find(|entry| entry.path().is_dir()).unwrap();
    std::fs::remove_dir_all(ledger.path()).unwrap();
    assert!(!open(&folder).is_complete() && !open(&folder).is_complete());
}

#[tokio::test]
async fn ledger_that_lost_records_refuses_their_consumer_however_far_it_grows() {
    let [(_a, original), (_b, restored)] = copies();
    let primary = original.lead(1).await.unwrap();
    let mut original = writer(&primary);
    set(&mut original, "n", 1);
    original.flush().await.unwrap();
    let start = original.ledger().resume_offset(0, LedgerOffset::default(), None).unwrap();
    let consumer = LedgerReplica::new(0, start, &Arc::default());
    consumer.append(&original.ledger().read_records(0).unwrap()).unwrap();
    let resume = |writer: &CheckpointWriter| {
        writer.ledger().resume_offset(0, consumer.committed_offset(), consumer.last_record())
    };
    resume(&original).unwrap();

    let primary = restored.lead(2).await.unwrap();
    let mut restored = writer(&primary);
    for n in 1..4 {
        assert_eq!(resume(&restored).unwrap_err().code(), "flow.state_lost");
        set(&mut restored, "n", n);
        restored.flush().await.unwrap();
    }
}

#[tokio::test]
async fn copy_counts_as_restored_until_it_has_caught_up() {
    let [(_a, owner)] = copies();
    let folder = tempfile::tempdir().unwrap();
    let mark = folder.path().join(kailash_core::log::RESTORED_MARK);
    std::fs::write(&mark, "").unwrap();
    let restored = open(&folder);
    assert!(restored.is_restored());
    let primary = owner.lead(1).await.unwrap();
    let standby = awaited(&primary);
    connect(&standby, &restored, 1);
    standby.catch_up().await;
    assert!(!restored.is_restored() && !mark.exists());
}
