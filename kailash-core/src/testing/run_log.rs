//! The conformance suite for [`RunLog`] implementations.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Check,
    checks::{checks, join_all},
};
use crate::{
    Error, ErrorKind, Retry, RunId,
    exec::{Entry, RunLog},
};

type SharedRunLog = Arc<dyn RunLog>;

/// All checks. Each needs an empty run log.
pub const CHECKS: &[Check<SharedRunLog>] = checks![
    SharedRunLog:
    records_are_ordered_and_consecutive,
    unknown_run_is_empty,
    wrong_position_conflicts_and_changes_nothing,
    exactly_one_concurrent_append_succeeds,
    append_is_atomic,
    read_is_paginated,
    last_returns_the_latest_record,
    oversized_record_is_rejected_and_changes_nothing,
    empty_append_only_checks_the_position,
    records_preserve_every_byte,
    runs_are_independent,
    run_listing_is_paginated_and_ordered_by_id,
    pruned_run_is_deleted_and_can_restart,
];

/// Runs every check on a new run log.
///
/// # Panics
/// If the log violates a rule.
pub async fn conformance<T: RunLog + 'static>(make: impl AsyncFn() -> Arc<T>) {
    for (_, check) in CHECKS {
        check(make().await).await;
    }
}

const RUN: RunId = RunId::from_u128(7);

fn bodies(texts: &[&'static str]) -> Vec<Bytes> {
    texts.iter().map(|text| Bytes::from_static(text.as_bytes())).collect()
}

async fn read_all(log: &SharedRunLog, run: RunId) -> Vec<Entry> {
    log.read(run, 0, usize::MAX).await.expect("reading succeeds")
}

async fn length(log: &SharedRunLog, run: RunId) -> usize {
    read_all(log, run).await.len()
}

fn assert_conflict(error: &Error) {
    assert_eq!(
        (error.kind(), error.code()),
        (ErrorKind::Conflict, "run_log.position"),
        "a wrong position is a conflict: {error}"
    );
}

async fn records_are_ordered_and_consecutive(log: SharedRunLog) {
    log.append(RUN, 0, bodies(&["a", "b"])).await.expect("the first append succeeds");
    log.append(RUN, 2, bodies(&["c"])).await.expect("an append at the length succeeds");
    let entries = read_all(&log, RUN).await;
    let positions: Vec<u64> = entries.iter().map(|entry| entry.seq).collect();
    assert_eq!(positions, [0, 1, 2], "sequence numbers are consecutive from 0");
    let texts: Vec<_> = entries.into_iter().map(|entry| entry.body).collect();
    assert_eq!(texts, bodies(&["a", "b", "c"]), "records are returned in append order");
}

async fn last_returns_the_latest_record(log: SharedRunLog) {
    assert_eq!(
        log.last(RUN).await.expect("reading the last record succeeds"),
        None,
        "an unknown run has no last record"
    );
    for count in 1..4 {
        log.append(RUN, count - 1, bodies(&["x"])).await.expect("the append succeeds");
        let last = log
            .last(RUN)
            .await
            .expect("reading the last record succeeds")
            .expect("the run has a last record");
        assert_eq!(last.seq, count - 1, "the last record is the one appended last");
    }
}

async fn unknown_run_is_empty(log: SharedRunLog) {
    assert_eq!(read_all(&log, RUN).await, [], "an unknown run has no records");
    assert_eq!(log.runs(None, 10).await.expect("listing succeeds"), [], "reading does not create a run");
}

async fn wrong_position_conflicts_and_changes_nothing(log: SharedRunLog) {
    log.append(RUN, 0, bodies(&["a"])).await.expect("the first append succeeds");
    for wrong in [0, 2, 100, u64::MAX] {
        let result = log.append(RUN, wrong, bodies(&["x"])).await;
        assert_conflict(&result.expect_err("a position other than the length is rejected"));
    }
    assert_eq!(length(&log, RUN).await, 1, "a rejected append stores no record");
    let other = RunId::from_u128(8);
    assert_conflict(&log.append(other, 1, bodies(&["x"])).await.expect_err("a run starts at 0"));
}

async fn exactly_one_concurrent_append_succeeds(log: SharedRunLog) {
    for round in 0..20_u64 {
        let writers = (0..8_u8).map(|writer| {
            let log = Arc::clone(&log);
            async move { log.append(RUN, round, vec![Bytes::from(vec![writer])]).await }
        });
        let results = join_all(writers).await;
        let winners: Vec<_> = (0_u8..).zip(&results).filter(|(_, result)| result.is_ok()).collect();
        assert_eq!(winners.len(), 1, "exactly one of 8 writers at the same position succeeds");
        results.iter().filter_map(|result| result.as_ref().err()).for_each(assert_conflict);
        let last = read_all(&log, RUN).await.pop().expect("the winner's record is stored");
        assert_eq!((last.seq, &last.body[..]), (round, &[winners[0].0][..]), "the record is the winner's");
    }
}

async fn append_is_atomic(log: SharedRunLog) {
    let writers = (0..4_u8).map(|writer| {
        let log = Arc::clone(&log);
        async move { log.append(RUN, 0, vec![Bytes::from(vec![writer]); 50]).await }
    });
    join_all(writers).await;
    let entries = read_all(&log, RUN).await;
    assert_eq!(entries.len(), 50, "all of the winner's records are stored, and no others");
    assert!(entries.windows(2).all(|pair| pair[0].body == pair[1].body), "writers are not mixed");
}

async fn read_is_paginated(log: SharedRunLog) {
    let records: Vec<Bytes> = (0..25_u8).map(|n| Bytes::from(vec![n])).collect();
    log.append(RUN, 0, records.clone()).await.expect("the append succeeds");
    let mut read = Vec::new();
    loop {
        let page = log.read(RUN, read.len() as u64, 10).await.expect("reading succeeds");
        assert!(page.len() <= 10, "a page does not exceed the limit");
        if page.is_empty() {
            break;
        }
        read.extend(page.into_iter().map(|entry| entry.body));
    }
    assert_eq!(read, records, "the pages contain all records");
    let none = log.read(RUN, 0, 0).await.expect("a limit of 0 is accepted");
    assert_eq!(none, [], "a limit of 0 returns no records");
    let beyond = log.read(RUN, 1000, 10).await.expect("reading past the end succeeds");
    assert_eq!(beyond, [], "there are no records past the end");
}

async fn oversized_record_is_rejected_and_changes_nothing(log: SharedRunLog) {
    let largest = Bytes::from(vec![1_u8; 1 << 20]);
    log.append(RUN, 0, vec![largest]).await.expect("a record of exactly 1 MiB is accepted");
    let oversized = Bytes::from(vec![1_u8; (1 << 20) + 1]);
    let result = log.append(RUN, 1, vec![Bytes::from_static(b"x"), oversized]).await;
    let error = result.expect_err("a record over 1 MiB is rejected");
    assert_eq!(error.kind(), ErrorKind::Limit, "an oversized record is a limit error: {error}");
    assert_eq!(error.retry(), Retry::Never, "the error is not retryable");
    assert_eq!(length(&log, RUN).await, 1, "a rejected append stores no record");
}

async fn empty_append_only_checks_the_position(log: SharedRunLog) {
    log.append(RUN, 0, bodies(&["a"])).await.expect("the first append succeeds");
    log.append(RUN, 1, Vec::new()).await.expect("an empty append at the length succeeds");
    assert_conflict(&log.append(RUN, 5, Vec::new()).await.expect_err("an empty append checks its position"));
    assert_eq!(length(&log, RUN).await, 1, "an empty append adds no record");
}

async fn records_preserve_every_byte(log: SharedRunLog) {
    let records =
        vec![Bytes::new(), Bytes::from((0..=255_u8).collect::<Vec<_>>()), Bytes::from_static(b"\n\0\r\n")];
    log.append(RUN, 0, records.clone()).await.expect("the append succeeds");
    let read: Vec<_> = read_all(&log, RUN).await.into_iter().map(|entry| entry.body).collect();
    assert_eq!(read, records, "records are opaque bytes, empty ones included");
}

async fn runs_are_independent(log: SharedRunLog) {
    let other = RunId::from_u128(8);
    log.append(RUN, 0, bodies(&["a"])).await.expect("the append succeeds");
    log.append(other, 0, bodies(&["b", "c"])).await.expect("each run has its own sequence numbers");
    assert_eq!((length(&log, RUN).await, length(&log, other).await), (1, 2), "runs do not mix");
}

async fn run_listing_is_paginated_and_ordered_by_id(log: SharedRunLog) {
    let mut ids: Vec<RunId> = [9, 3, 1 << 100, 5, 4].map(RunId::from_u128).to_vec();
    for run in &ids {
        log.append(*run, 0, bodies(&["a"])).await.expect("the append succeeds");
    }
    ids.sort();
    let mut listed: Vec<RunId> = Vec::new();
    loop {
        let page = log.runs(listed.last().copied(), 2).await.expect("listing succeeds");
        assert!(page.len() <= 2, "a page does not exceed the limit");
        if page.is_empty() {
            break;
        }
        listed.extend(page);
    }
    assert_eq!(listed, ids, "every run is listed once, in order of the ids");
    let after = log.runs(Some(RunId::from_u128(6)), 1).await.expect("listing succeeds");
    assert_eq!(after, [RunId::from_u128(9)], "a listing can start after any id, even an unknown one");
}

async fn pruned_run_is_deleted_and_can_restart(log: SharedRunLog) {
    let other = RunId::from_u128(8);
    log.append(RUN, 0, bodies(&["a", "b"])).await.expect("the append succeeds");
    log.append(other, 0, bodies(&["c"])).await.expect("the append succeeds");
    log.prune(RUN).await.expect("pruning succeeds");
    assert_eq!(length(&log, RUN).await, 0, "a pruned run has no records");
    assert_eq!(log.runs(None, 10).await.expect("listing succeeds"), [other], "a pruned run is not listed");
    assert_eq!(length(&log, other).await, 1, "other runs are untouched");
    log.prune(RUN).await.expect("pruning an unknown run succeeds");
    log.append(RUN, 0, bodies(&["d"])).await.expect("a pruned run restarts at 0");
    assert_eq!(read_all(&log, RUN).await[0].body, bodies(&["d"])[0], "the pruned records do not reappear");
}
