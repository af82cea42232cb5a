//! When a node is ahead of its readers, and what the cache then keeps.

use super::*;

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
