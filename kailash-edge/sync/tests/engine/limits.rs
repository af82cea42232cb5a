//! Limits and refused writes.

use kailash_core::{MAX_DEPTH, Value, value};
use kailash_sync::{Change, Expect, MAX_KEY_BYTES, MAX_VALUE_BYTES, MergeType, Write};

use crate::site::{Site, settings, sites, update};

fn text(bytes: usize) -> Value {
    Value::Str("x".repeat(bytes).into())
}

#[test]
fn keys_and_member_names_have_a_limit() {
    let [mut a] = sites(MergeType::Map);
    let longest = "k".repeat(MAX_KEY_BYTES);
    let member = longest.as_str();
    a.put(&longest, value!({member: 1}));
    for name in [String::new(), longest + "k"] {
        assert_eq!(a.refusal(&name, Change::Delete), "sync.key");
        assert_eq!(a.refusal("k", update(value!({name: 1}))), "sync.key");
    }
}

#[test]
fn values_have_a_limit_of_size_and_of_depth() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    let nested = |levels| (0..levels).fold(value!(1), |inner, _| value!([inner]));
    a.put("large", text(MAX_VALUE_BYTES - 5));
    a.put("deep", nested(MAX_DEPTH - 1));
    b.pull_from(&a);
    assert!(
        b.value("large") == Some(text(MAX_VALUE_BYTES - 5)) && b.value("deep") == Some(nested(MAX_DEPTH - 1))
    );
    assert_eq!(a.refusal("k", Change::Put(text(MAX_VALUE_BYTES))), "sync.value");
    assert_eq!(a.refusal("k", Change::Put(nested(MAX_DEPTH + 1))), "value.depth");

    let half = text(MAX_VALUE_BYTES / 2);
    let other = text(MAX_VALUE_BYTES / 2 + 1);
    let [mut set] = sites(MergeType::Set);
    let [mut map] = sites(MergeType::Map);
    assert_eq!(set.refusal("k", Change::Insert(vec![half.clone(), other.clone()])), "sync.value");
    assert_eq!(map.refusal("k", update(value!({"x": half, "y": other}))), "sync.value");
}

#[test]
fn counter_never_wraps_around() {
    let [mut a, mut b] = sites(MergeType::Counter);
    a.write("k", Change::Add(i64::MAX));
    a.restart();
    assert_eq!(a.refusal("k", Change::Add(1)), "sync.value");
    b.write("k", Change::Add(i64::MAX));
    a.pull_from(&b);
    assert_eq!(a.replica.get("k").unwrap_err().code(), "sync.overflow");
    a.write("k", Change::Add(-i64::MAX));
    assert_eq!(a.value("k"), Some(Value::Int(i64::MAX)));
}

#[test]
fn change_must_fit_the_merge_type() {
    for (merge, change, code) in [
        (MergeType::LastWrite, Change::Add(1), "sync.change"),
        (MergeType::Counter, Change::Insert(vec![]), "sync.change"),
        (MergeType::Register, update(value!({"x": 1})), "sync.change"),
        (MergeType::Counter, Change::Put(value!("1")), "sync.type"),
        (MergeType::Set, Change::Put(value!(1)), "sync.type"),
        (MergeType::Map, Change::Put(value!([1])), "sync.type"),
    ] {
        assert_eq!(sites::<1>(merge)[0].refusal("k", change), code, "{merge:?}");
    }
}

#[test]
fn preconditions_are_checked_against_the_shown_entry() {
    let [mut a] = sites(MergeType::LastWrite);
    let mut code = |change, expect| {
        a.try_write(&Write::new("k", change).expecting(expect)).err().map(|error| error.code().to_owned())
    };
    assert_eq!(code(Change::Delete, Expect::Present).as_deref(), Some("sync.missing"));
    assert_eq!(code(Change::Put(value!(1)), Expect::Absent), None);
    assert_eq!(code(Change::Put(value!(2)), Expect::Absent).as_deref(), Some("sync.exists"));
    assert_eq!(code(Change::Delete, Expect::Present), None);
    assert_eq!(code(Change::Put(value!(3)), Expect::Absent), None);
}

#[test]
fn full_replica_refuses_writes_and_then_batches_until_entries_are_deleted() {
    let [mut a] = sites(MergeType::LastWrite);
    let mut limited = settings("b", MergeType::LastWrite);
    limited.max_bytes = 10_000;
    let mut b = Site::new(limited);
    b.put("own", text(10_000));
    assert_eq!(b.refusal("more", Change::Put(value!(1))), "sync.full");
    a.put("first", text(10_000));
    assert_eq!(b.pull_from(&a), 1);
    a.put("second", 1);
    assert_eq!(b.replica.admit("a", b.fetch(&a, 1000), b.now()).unwrap_err().code(), "sync.full");
    b.write("own", Change::Delete);
    assert_eq!(b.pull_from(&a), 1);
    b.write("first", Change::Delete);
    b.put("more", 1);
    assert!(b.replica.size().bytes < 2_000);
}
