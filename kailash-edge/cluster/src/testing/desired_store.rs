//! The conformance suite for [`DesiredStore`] implementations.

#![expect(clippy::expect_used, reason = "a check fails by panicking")]

use std::sync::Arc;

use futures_util::{FutureExt, future::join_all};
use kailash_core::{Result, Value, testing::Check, workflow::PlaceRules};

use crate::desired::{
    DesiredRecord, DesiredState, DesiredStore, DesiredTarget, RecordChange, RecordKey, Revised,
    is_stale_write,
};

/// A store without records.
pub type StoreFixture = Arc<dyn DesiredStore>;

macro_rules! checks {
    ($($check:ident),* $(,)?) => { &[$((stringify!($check), |store| Box::pin($check(store)))),*] };
}

/// All checks. Each needs a store without records.
pub const CHECKS: &[Check<StoreFixture>] = checks![
    record_is_loaded_with_all_its_fields,
    revision_starts_at_one_and_increases,
    write_with_another_revision_changes_nothing,
    deleted_record_can_be_created_again,
    exactly_one_concurrent_write_succeeds,
    changes_arrive_once_and_in_order,
    waiting_reader_gets_the_next_change,
    cancelled_wait_loses_no_change,
    load_and_changes_add_up_during_writes,
    load_returns_many_records,
];

/// Runs every check on a new store.
///
/// # Panics
/// If a store violates a rule. The panic names the rule.
pub async fn check_all<S: DesiredStore + 'static>(mut new_store: impl AsyncFnMut() -> S) {
    for (_, check) in CHECKS {
        check(Arc::new(new_store().await)).await;
    }
}

fn record(name: &str, number: i64) -> DesiredRecord {
    DesiredRecord::new(RecordKey::new("device", name), Value::Int(number))
}

fn written(name: &str, number: i64, revision: u64) -> RecordChange {
    (record(name, number).key, Some(Revised::new(revision, record(name, number))))
}

async fn put(store: &StoreFixture, name: &str, number: i64, expected: Option<u64>) -> u64 {
    store.put(&record(name, number), expected).await.expect("a write with the right revision succeeds")
}

async fn load(store: &StoreFixture) -> (DesiredState, u64) {
    store.load().await.expect("the store loads")
}

/// Reads changes from `position` until there are at least `count`.
async fn read_changes(store: &StoreFixture, mut position: u64, count: usize) -> (Vec<RecordChange>, u64) {
    let mut all = Vec::new();
    while all.len() < count {
        let (changes, next) = store.changes(position).await.expect("recent changes are retained");
        assert!(
            !changes.is_empty() && next > position,
            "`changes` returns at least one change, and advances"
        );
        all.extend(changes);
        position = next;
    }
    (all, position)
}

fn is_stale<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(is_stale_write)
}

async fn record_is_loaded_with_all_its_fields(store: StoreFixture) {
    assert!(load(&store).await.0.is_empty(), "a new store is empty");
    let mut rules = PlaceRules::default();
    rules.resources.insert("gpu".into(), 0.5);
    let parameters = Value::list(vec![Value::Null, Value::from(1.5), Value::from("ü")]);
    // Two kinds share a name, and a name may contain a slash.
    let records = [
        DesiredRecord::new(RecordKey::new("device", "site/7"), parameters)
            .with_target(DesiredTarget::Host("a".into())),
        DesiredRecord::new(RecordKey::new("function", "site/7"), Value::Null)
            .with_version("1.2")
            .with_target(DesiredTarget::Rules(Box::new(rules))),
    ];
    for record in &records {
        store.put(record, None).await.expect("a new record is created");
    }
    let expected = DesiredState::from(records.map(|record| (record.key.clone(), Revised::new(1, record))));
    assert_eq!(load(&store).await.0, expected, "records are loaded as they were written");
}

async fn revision_starts_at_one_and_increases(store: StoreFixture) {
    let first = put(&store, "a", 1, None).await;
    assert_eq!(first, 1, "a new record has revision 1");
    let second = put(&store, "a", 1, Some(first)).await;
    assert!(second > first, "a write of the same value increases the revision, too");
    assert_eq!(
        load(&store).await.0[&record("a", 1).key].revision,
        second,
        "the loaded revision is the returned one"
    );
}

async fn write_with_another_revision_changes_nothing(store: StoreFixture) {
    let old = put(&store, "a", 1, None).await;
    let current = put(&store, "a", 2, Some(old)).await;
    let before = load(&store).await.0;
    let missing = record("b", 0);
    for expected in [None, Some(0), Some(old), Some(current + 1), Some(u64::MAX)] {
        assert!(
            is_stale(&store.put(&record("a", 3), expected).await),
            "a write that expects {expected:?} is stale"
        );
    }
    assert!(
        is_stale(&store.delete(&record("a", 0).key, old).await),
        "the deletion of an old revision is stale"
    );
    assert!(is_stale(&store.put(&missing, Some(1)).await), "the replacement of a missing record is stale");
    assert!(is_stale(&store.delete(&missing.key, 1).await), "the deletion of a missing record is stale");
    assert_eq!(load(&store).await.0, before, "a stale write changes nothing");
}

async fn deleted_record_can_be_created_again(store: StoreFixture) {
    let revision = put(&store, "a", 1, None).await;
    store.delete(&record("a", 1).key, revision).await.expect("the current revision is deleted");
    assert!(load(&store).await.0.is_empty(), "a deleted record is not loaded");
    assert_eq!(put(&store, "a", 2, None).await, 1, "a record that is created again has revision 1");
}

async fn exactly_one_concurrent_write_succeeds(store: StoreFixture) {
    let records: Vec<_> = (0..16).map(|number| record("a", number)).collect();
    for expected in [None, Some(1)] {
        let results = join_all(records.iter().map(|record| store.put(record, expected))).await;
        assert_eq!(
            results.iter().filter(|result| is_stale(result)).count(),
            15,
            "all writers but one are stale"
        );
        let winner = &records[results.iter().position(Result::is_ok).expect("one writer succeeds")];
        assert_eq!(*load(&store).await.0[&winner.key].value, *winner, "the successful write is stored");
    }
}

async fn changes_arrive_once_and_in_order(store: StoreFixture) {
    put(&store, "loaded", 0, None).await;
    let (_, position) = load(&store).await;
    put(&store, "a", 1, None).await;
    assert!(is_stale(&store.put(&record("a", 9), None).await), "a second creation is stale");
    put(&store, "b", 2, None).await;
    let revision = put(&store, "a", 3, Some(1)).await;
    store.delete(&record("b", 0).key, 1).await.expect("the current revision is deleted");
    let (changes, position) = read_changes(&store, position, 4).await;
    let expected =
        [written("a", 1, 1), written("b", 2, 1), written("a", 3, revision), (record("b", 0).key, None)];
    assert_eq!(changes, expected, "the changes are the successful writes after the load, in order");
    put(&store, "c", 4, None).await;
    assert_eq!(read_changes(&store, position, 1).await.0, [written("c", 4, 1)], "no change is repeated");
}

async fn waiting_reader_gets_the_next_change(store: StoreFixture) {
    let (_, position) = load(&store).await;
    let (first, second, _) = tokio::join!(
        read_changes(&store, position, 1),
        read_changes(&store, position, 1),
        put(&store, "a", 1, None)
    );
    assert_eq!(
        [first.0, second.0],
        [[written("a", 1, 1)], [written("a", 1, 1)]],
        "every reader gets the change"
    );
}

async fn cancelled_wait_loses_no_change(store: StoreFixture) {
    let (_, position) = load(&store).await;
    let mut waiting = store.changes(position);
    assert!((&mut waiting).now_or_never().is_none(), "`changes` waits while there are none");
    put(&store, "a", 1, None).await;
    drop(waiting);
    assert_eq!(
        read_changes(&store, position, 1).await.0,
        [written("a", 1, 1)],
        "a cancelled wait consumes nothing"
    );
}

async fn load_and_changes_add_up_during_writes(store: StoreFixture) {
    const LAST: i64 = 30;
    let writer = async {
        let mut revision = None;
        for number in 1..=LAST {
            revision = Some(put(&store, "a", number, revision).await);
        }
    };
    let number_of =
        |record: Option<&Revised<DesiredRecord>>| match record.map(|record| &record.value.parameters) {
            Some(Value::Int(number)) => *number,
            _ => 0,
        };
    let reader = async {
        loop {
            let (state, position) = load(&store).await;
            let loaded = number_of(state.values().next());
            if loaded == LAST {
                break;
            }
            let (changes, _) = read_changes(&store, position, 1).await;
            assert_eq!(
                number_of(changes[0].1.as_ref()),
                loaded + 1,
                "the changes continue where the load ends"
            );
        }
    };
    tokio::join!(writer, reader);
}

async fn load_returns_many_records(store: StoreFixture) {
    let names: Vec<_> = (0..1100).map(|number| format!("{number:04}")).collect();
    for batch in names.chunks(100) {
        join_all(batch.iter().map(|name| put(&store, name, 0, None))).await;
    }
    let loaded: Vec<_> = load(&store).await.0.keys().map(|key| key.name.to_string()).collect();
    assert_eq!(loaded, names, "a load returns every record");
}
