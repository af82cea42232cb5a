//! When a node is ahead of its readers, what the cache then keeps, and which routed readers it wakes.

use futures_util::FutureExt;
use kailash_core::{Value, expr::Selector};

use super::*;
use crate::flow::storage::{durable::batch_cache::MAX_CACHED_BYTES, router::RoutingSwitch};

const RECORD_BYTES: usize = 300 << 10;

fn index_with_readers(count: usize) -> LedgerIndex {
    let index = LedgerIndex::new(0, vec![0], 0, false);
    for _ in 0..count {
        index.mark_prompt(index.add_reader(0, u64::MAX, LedgerOffset::default(), &Arc::default()));
    }
    index
}

fn begin_record(index: &LedgerIndex) {
    let record = EncodedRecord { bytes: vec![0; RECORD_BYTES].into(), session: None, items: Vec::new() };
    index.begin_append(vec![record]).unwrap();
}

fn store_records(index: &LedgerIndex, count: usize) {
    for _ in 0..count {
        begin_record(index);
        index.complete_append(
            Ok(()),
            AppendSummary { records: 1, bytes: RECORD_BYTES, snapshot_record: 0, ended: false },
        );
    }
}

#[test]
fn node_is_ahead_only_of_its_fastest_reader() {
    let index = index_with_readers(2);
    store_records(&index, 2);
    assert!(index.is_ahead());

    index.advance_reader(1, LedgerOffset { record: 1, ..LedgerOffset::default() });
    assert!(!index.is_ahead());
}

#[test]
fn records_that_wait_for_a_sync_are_no_lead() {
    let index = index_with_readers(1);
    for _ in 0..9 {
        begin_record(&index);
    }

    assert!(!index.is_ahead());
}

#[test]
fn node_is_never_ahead_of_a_reader_that_reports_late() {
    let index = index_with_readers(1);
    index.add_reader(0, u64::MAX, LedgerOffset::default(), &Arc::default());
    store_records(&index, 9);

    assert!(!index.is_ahead());
}

#[test]
fn cache_that_all_readers_have_fallen_behind_keeps_only_its_newest_batch() {
    let index = index_with_readers(1);
    store_records(&index, 20);

    assert!(index.batch(0, 18).is_err());
    assert!(index.batch(0, 19).is_ok());
}

/// Returns an index with a routed reader for each of `presses`, and what wakes them. All have committed a first item.
fn index_with_routes(presses: &[&str]) -> (LedgerIndex, Vec<Arc<Notify>>) {
    let index = LedgerIndex::new(0, vec![0], 0, false);
    let wakeups: Vec<Arc<Notify>> = presses.iter().map(|_| Arc::default()).collect();
    for (press, wakeup) in presses.iter().zip(&wakeups) {
        let reader = index.add_reader(0, 4, LedgerOffset::default(), wakeup);
        let selector = Selector::of_field(None, &(*press).into()).unwrap();
        index.route(reader, None, (&selector, &RoutingSwitch::default()));
    }

    store_items(&index, &["first"], 1);
    for reader in 0..presses.len() {
        commit(&index, reader, 1, 1);
    }
    (index, wakeups)
}

fn store_items(index: &LedgerIndex, presses: &[&str], bytes: usize) {
    let items = presses.iter().map(|press| (0, Value::from(*press).into())).collect();
    index.begin_append(vec![EncodedRecord { bytes: vec![0; bytes].into(), session: None, items }]).unwrap();
    let snapshot_record = index.next_record();
    index.complete_append(Ok(()), AppendSummary { records: 1, bytes, snapshot_record, ended: false });
    index.announce_appends();
}

fn commit(index: &LedgerIndex, reader: usize, record: u64, consumed: u64) {
    let offset = LedgerOffset { record, consumed, ..LedgerOffset::default() };
    index.advance_reader(reader, offset);
    index.store_reader(reader, offset);
}

fn woken_by(wakeups: &[Arc<Notify>], action: impl FnOnce()) -> Vec<bool> {
    let waits: Vec<_> = wakeups.iter().map(|wakeup| wakeup.notified()).collect();
    action();
    waits.into_iter().map(|wait| wait.now_or_never().is_some()).collect()
}

#[test]
fn item_wakes_only_the_routed_reader_that_it_concerns() {
    let (index, wakeups) = index_with_routes(&["north", "south"]);

    assert_eq!(woken_by(&wakeups, || store_items(&index, &["east", "south"], 1)), [false, true]);
    assert_eq!([index.waiting(0), index.waiting(1)], [0, 1]);
    assert_eq!([index.passed(0), index.passed(1)], [3, 2]);
    assert_eq!(woken_by(&wakeups, || index.close()), [true, true]);
}

#[test]
fn items_that_are_left_out_of_a_routed_link_take_no_room() {
    let (index, _) = index_with_routes(&["north", "south"]);
    store_items(&index, &["east"; 9], 1);
    assert_eq!(index.free_capacity(), 4);

    store_items(&index, &["north"; 4], 1);
    assert_eq!(index.free_capacity(), 0);
}

#[test]
fn routed_reader_without_items_is_woken_to_let_old_records_go() {
    let (index, wakeups) = index_with_routes(&["north", "south"]);
    assert_eq!(woken_by(&wakeups, || store_items(&index, &["east"], MAX_SKIPPED_BYTES)), [false, false]);
    commit(&index, 1, 2, 2);

    assert_eq!(woken_by(&wakeups, || store_items(&index, &["east"], MAX_SKIPPED_BYTES)), [true, false]);
    assert_eq!(index.first_needed(), 1);
    commit(&index, 0, 3, 3);
    assert_eq!(index.first_needed(), 2);
}

#[tokio::test(start_paused = true)]
async fn node_waits_only_once_for_a_routed_reader_that_is_stuck() {
    let (index, _) = index_with_routes(&["north", "south"]);
    store_items(&index, &["north"], MAX_CACHED_BYTES / 2 + 1);
    assert!(index.wait_for_capacity().now_or_never().is_none());

    index.wait_for_capacity().await.unwrap();
    store_items(&index, &["east"], 1);
    assert!(index.wait_for_capacity().now_or_never().is_some());
}
