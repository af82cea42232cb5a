//! Tests of the checkpoints that a ledger stores and recovers.

use tokio::sync::Notify;

use super::*;
use crate::flow::storage::durable::{ItemFilter, LedgerPoll, LedgerSource};

const LINK_ID: fn(&str) -> DurableLinkId =
    |input| DurableLinkId { from: "a".into(), output: "out".into(), input: input.into() };

fn open(folder: &std::path::Path) -> CheckpointWriter {
    let flow = RunId::from_u128(1);
    let (ledger, recovered) = Ledger::open(folder, (flow, 2), RecoveredCheckpoint::default(), None).unwrap();
    CheckpointWriter::new(ledger, recovered, Text::default())
}

#[tokio::test]
async fn final_outputs_may_be_larger_than_a_record() {
    let folder = tempfile::tempdir().unwrap();
    let outputs: Outputs = [None, Some(Value::bytes(vec![7_u8; 17 << 20]))].into_iter().collect();
    let mut writer = open(folder.path());
    writer.commit(std::iter::empty(), Vec::new(), Some(&outputs), |error| Err(error.clone())).unwrap();
    writer.flush().await.unwrap();
    drop(writer);
    assert!(open(folder.path()).take_final_outputs().unwrap() == Some(outputs));
}

#[tokio::test]
async fn fingerprints_are_written_at_linear_cost_and_the_newest_are_recovered() {
    let folder = tempfile::tempdir().unwrap();
    let count = 8 * DEDUP_WINDOW as u64;
    let mut writer = open(folder.path());
    let mut bytes = 0;
    let mut rewrites = 0;
    for first in (0..count).step_by(256) {
        (first..first + 256).for_each(|number| writer.admit((number, !number)));
        let snapshot_record = writer.snapshot_record;
        let bytes_since_snapshot = writer.bytes_since_snapshot;
        writer.commit(std::iter::empty(), Vec::new(), None, |error| Err(error.clone())).unwrap();
        rewrites += usize::from(writer.snapshot_record != snapshot_record);
        bytes += writer.bytes_since_snapshot
            - if writer.snapshot_record == snapshot_record { bytes_since_snapshot } else { 0 };
    }
    writer.flush().await.unwrap();
    drop(writer);
    assert!(rewrites > 0 && (bytes as u64) < 25 * count, "{bytes} bytes, {rewrites} rewrites");
    let newest = (count - DEDUP_WINDOW as u64..count).map(|number| (number, !number));
    assert!(open(folder.path()).admitted().eq(newest));
}

/// The second node consumes the items of the first, and both commit a checkpoint for each item.
#[tokio::test]
async fn consumed_records_are_purged_and_unchanged_state_is_preserved() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let size = |index: usize| -> u64 {
        let files = std::fs::read_dir(folders[index].path()).unwrap();
        // A file that is being purged counts as empty.
        files.map(|file| file.unwrap().metadata().map_or(0, |file| file.len())).sum()
    };
    let mut peak = 0;
    for round in 0..3 {
        let [mut producer, mut consumer] = [0, 1].map(|index| open(folders[index].path()));
        assert_eq!(producer.state().unwrap().get("once"), (round > 0).then_some(&Value::Null));
        if round == 0 {
            let mut state = StageState::default();
            state.set("once", Value::Null);
            producer.record_changes(Some(&mut state));
        }
        let offset = consumer.offset(&LINK_ID("x")).unwrap_or_default();
        let wakeup = Arc::new(Notify::new());
        let mut link = {
            let source = LedgerSource::local(producer.ledger(), (1, 1000), offset, &wakeup).unwrap();
            let filter = ItemFilter { output: 1, path: None, key: None, replicas: 1, replica: 0 };
            LedgerSubscription::new(LINK_ID("x"), source, (filter, 1000), 1)
        };
        for step in 0..200_i64 {
            let item = Item::from(Value::bytes(vec![0_u8; 100_000])).with_meta("turn", round * 200 + step);
            let items = vec![(0, Item::from(step)), (1, item)];
            producer.commit(std::iter::empty(), items, None, |error| Err(error.clone())).unwrap();
            producer.flush().await.unwrap();
            let LedgerPoll::Items(items) = link.poll(10) else { panic!("expected items") };
            let steps = items.iter().map(|item| item.meta.as_ref().unwrap().get("turn").unwrap().as_i64());
            assert_eq!(steps.collect::<Vec<_>>(), [Some(round * 200 + step)]);
            consumer.commit([&mut link].into_iter(), Vec::new(), None, |error| Err(error.clone())).unwrap();
            consumer.flush().await.unwrap();
            peak = peak.max(size(0));
        }
    }
    assert!(peak > 8 << 20 && peak < 32 << 20, "{peak} bytes of 60 MB");
}

#[tokio::test]
async fn entries_that_are_handed_over_are_in_rollbacks_snapshots_and_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let mut writer = open(folder.path());
    let mut state = StageState::default();
    state.set("changed", 1);
    state.set("removed", 2);
    writer.record_changes(Some(&mut state));
    state.hand_over("changed".into(), Some("now".into()));
    state.hand_over("removed".into(), None);

    // These make the ledger write a snapshot.
    for round in 0..8_u8 {
        state.hand_over("large".into(), Some(Value::bytes(vec![round; SNAPSHOT_INTERVAL_BYTES / 4])));
        writer.record_changes(Some(&mut state));
        writer.commit(std::iter::empty(), Vec::new(), None, |error| Err(error.clone())).unwrap();
    }
    writer.flush().await.unwrap();
    let rolled_back = writer.state().unwrap();
    assert!(writer.snapshot_record > 0);
    drop(writer);

    assert!(state.is_empty());
    for restored in [rolled_back, open(folder.path()).state().unwrap()] {
        assert_eq!(restored.len(), 2);
        assert_eq!(restored.get("changed"), Some(&"now".into()));
        assert_eq!(restored.get("large").and_then(Value::as_bytes).map(|bytes| bytes[0]), Some(7));
    }
}

#[tokio::test]
async fn small_state_needs_only_the_last_few_records() {
    let folder = tempfile::tempdir().unwrap();
    let mut writer = open(folder.path());
    let mut state = StageState::default();

    for tick in 0..100 {
        state.set("tick", tick);
        writer.record_changes(Some(&mut state));
        writer.commit(std::iter::empty(), Vec::new(), None, |error| Err(error.clone())).unwrap();
    }
    writer.flush().await.unwrap();

    assert!(writer.ledger.index().first_needed() > 90);
}
