//! Examples of each merge type.

use kailash_core::{Error, Value, value};
use kailash_sync::{Change, MergeType, Resolution, Settings, Write};

use crate::site::{MERGE_TYPES, Site, converge, resolve, sites, update};

#[test]
fn last_write_replaces_what_it_has_seen_whatever_the_clocks_say() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    b.now_millis += 3_600_000;
    b.put("k", "old");
    a.pull_from(&b);
    a.put("k", "new");
    converge([&mut a, &mut b]);
    let entry = b.replica.get("k").unwrap().unwrap();
    assert_eq!(
        (entry.value, entry.version, &*entry.host, entry.has_conflict),
        (value!("new"), 2, "a", false)
    );
}

#[test]
fn counter_sums_all_additions() {
    let [mut a, mut b, mut c] = sites(MergeType::Counter);
    a.write("k", Change::Add(10));
    b.write("k", Change::Add(-3));
    b.restart();
    b.write("k", Change::Add(-3));
    c.pull_from(&a);
    c.put("k", 15);
    converge([&mut a, &mut b, &mut c]);
    assert_eq!((a.value("k"), a.conflict("k")), (Some(value!(9)), None));
}

#[test]
fn counter_deletion_keeps_concurrent_additions_and_counts_once() {
    let [mut a, mut b, mut c] = sites(MergeType::Counter);
    a.write("k", Change::Add(10));
    converge([&mut a, &mut b, &mut c]);
    b.write("k", Change::Delete);
    c.write("k", Change::Delete);
    assert_eq!(b.value("k"), None);
    a.write("k", Change::Add(2));
    converge([&mut a, &mut b, &mut c]);
    assert_eq!(b.value("k"), Some(value!(2)));
}

#[test]
fn counter_of_a_restored_replica_counts_each_addition_once() {
    let [mut a, mut b] = sites(MergeType::Counter);
    a.write("k", Change::Add(1));
    let backup = a.records.clone();
    a.write("k", Change::Add(10));
    b.pull_from(&a);
    a.restore(backup);
    a.write("k", Change::Add(100));
    converge([&mut a, &mut b]);
    assert_eq!(a.value("k"), Some(value!(111)));
}

#[test]
fn set_insertion_wins_over_a_concurrent_removal() {
    let [mut a, mut b] = sites(MergeType::Set);
    a.put("k", value!([1, 2, 3]));
    b.pull_from(&a);
    a.write("k", Change::Insert(vec![value!(1.0), value!(4)]));
    b.write("k", Change::Remove(vec![value!(1), value!(2), value!(4)]));
    converge([&mut a, &mut b]);
    assert_eq!((b.value("k"), b.conflict("k")), (Some(value!([1, 3, 4])), None));
}

#[test]
fn set_put_records_only_its_difference() {
    let [mut a, mut b] = sites(MergeType::Set);
    a.put("k", value!([1, 2]));
    b.pull_from(&a);
    a.put("k", value!([1, 2, 3]));
    b.put("k", value!([2, 4]));
    converge([&mut a, &mut b]);
    assert_eq!(a.value("k"), Some(value!([2, 3, 4])));
}

#[test]
fn map_merges_edits_of_different_members() {
    let [mut a, mut b] = sites(MergeType::Map);
    a.put("k", value!({"name": "bolt", "price": 1, "size": 8}));
    b.pull_from(&a);
    a.write("k", update(value!({"price": 2})));
    b.put("k", value!({"name": "screw", "price": 1}));
    converge([&mut a, &mut b]);
    assert_eq!((a.value("k"), a.conflict("k")), (Some(value!({"name": "screw", "price": 2})), None));
}

#[test]
fn register_lists_concurrent_values_until_a_write_has_seen_them() {
    let [mut a, mut b] = sites(MergeType::Register);
    a.put("k", "red");
    b.put("k", "blue");
    converge([&mut a, &mut b]);
    assert_eq!((a.value("k"), a.conflict("k")), (Some(value!(["red", "blue"])), None));
    a.put("k", "purple");
    b.pull_from(&a);
    assert_eq!(b.value("k"), Some(value!(["purple"])));
}

#[test]
fn register_reports_a_concurrent_deletion() {
    let [mut a, mut b] = sites(MergeType::Register);
    a.put("k", "red");
    b.write("k", Change::Delete);
    a.pull_from(&b);
    assert_eq!((a.value("k"), a.rivals("k")), (Some(value!(["red"])), vec![value!("red"), value!(null)]));
    a.write("k", resolve(Resolution::Current));
    assert_eq!((a.value("k"), a.conflict("k")), (Some(value!(["red"])), None));
}

#[test]
fn function_merges_concurrent_values_or_reports_its_error() {
    let sum = |values: &[Value]| {
        let sum: Option<i64> = values.iter().map(Value::as_i64).sum();
        sum.map(Value::Int).ok_or_else(|| Error::invalid("test.sum", "not a number"))
    };
    let [mut a, mut b] = ["a", "b"].map(|host| Site::new(Settings::with_function(host, sum)));
    for site in [&mut a, &mut b] {
        site.put("number", 4);
        site.put("text", "four");
    }
    converge([&mut a, &mut b]);
    assert_eq!(a.value("number"), Some(value!(8)));
    assert_eq!(a.replica.get("text").unwrap_err().code(), "test.sum");
    a.put("text", 5);
    assert_eq!(a.value("text"), Some(value!(5)));
}

#[test]
fn deleted_entry_does_not_return_from_a_stale_or_restored_replica() {
    for merge in MERGE_TYPES {
        let [mut a, mut b, mut stale] = sites(merge);
        let value = match merge {
            MergeType::Set => value!([1]),
            MergeType::Map => value!({"x": 1}),
            _ => value!(1),
        };
        a.put("k", value);
        converge([&mut a, &mut b, &mut stale]);
        let backup = a.records.clone();
        b.write("k", Change::Delete);
        a.pull_from(&b);
        b.compact();
        b.restart();
        a.restore(backup);
        assert!(a.value("k").is_some());
        converge([&mut b, &mut a, &mut stale]);
        assert_eq!((a.value("k"), a.conflict("k")), (None, None), "{merge:?}");
    }
}

#[test]
fn transaction_sees_its_earlier_writes_and_skips_refused_ones() {
    let [mut a] = sites(MergeType::Counter);
    let mut transaction = a.replica.transaction(a.now());
    let changes = [Change::Add(5), Change::Delete, Change::Put(value!("x")), Change::Add(2), Change::Add(1)];
    let versions =
        changes.map(|change| transaction.write(&Write::new("k", change)).ok().map(|it| it.version));
    assert_eq!(versions, [Some(1), Some(2), None, Some(3), Some(4)]);
    assert_eq!(a.value("k"), None);
    a.commit(transaction.finish());
    assert_eq!(a.value("k"), Some(value!(3)));
}
