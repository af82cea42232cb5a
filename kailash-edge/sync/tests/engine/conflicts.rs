//! How conflicts are reported and settled.

use kailash_core::value;
use kailash_sync::{Change, MergeType, Resolution};

use crate::site::{Site, converge, resolve, sites, update};

/// Returns three converged sites, of which `a` has written 1 and `b`, later, 2.
fn in_conflict() -> [Site; 3] {
    let [mut a, mut b, mut c] = sites(MergeType::LastWrite);
    a.put("k", 1);
    b.put("k", 2);
    converge([&mut a, &mut b, &mut c]);
    [a, b, c]
}

#[test]
fn conflict_is_the_same_on_all_replicas() {
    let [a, b, c] = in_conflict();
    let conflict = c.conflict("k").unwrap();
    let versions: Vec<_> = conflict.versions.iter().map(|it| (&*it.host, &it.value, it.is_shown)).collect();
    assert_eq!(versions, [("a", &value!(1), false), ("b", &value!(2), true)]);
    assert_eq!((a.conflict("k"), b.conflict("k")), (Some(conflict.clone()), Some(conflict)));
    assert!(a.replica.get("k").unwrap().unwrap().has_conflict);
    assert_eq!(a.replica.size().conflicts, 1);
}

#[test]
fn equal_concurrent_values_are_no_conflict() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    a.put("k", 1);
    b.put("k", 1);
    converge([&mut a, &mut b]);
    assert_eq!(a.conflict("k"), None);
}

#[test]
fn conflict_survives_ordinary_writes_until_it_is_resolved() {
    let [mut a, mut b, mut c] = in_conflict();
    b.put("k", 3);
    c.pull_from(&b);
    c.write("k", Change::Delete);
    assert_eq!(c.rivals("k"), [value!(1), value!(null)]);
    c.put("k", 4);
    c.compact();
    c.restart();
    converge([&mut a, &mut b, &mut c]);
    assert_eq!((b.value("k"), b.rivals("k")), (Some(value!(4)), vec![value!(1), value!(4)]));
    b.write("k", resolve(Resolution::Keep("a".into())));
    converge([&mut a, &mut b, &mut c]);
    assert_eq!((c.value("k"), c.conflict("k"), c.replica.size().conflicts), (Some(value!(1)), None, 0));
}

#[test]
fn resolution_writes_the_value_that_it_names() {
    let id = in_conflict()[0].conflict("k").unwrap().versions[0].id.clone();
    for (with, expected) in [
        (Resolution::Current, Some(value!(2))),
        (Resolution::Keep(id), Some(value!(1))),
        (Resolution::Value(value!(7)), Some(value!(7))),
        (Resolution::Delete, None),
    ] {
        let [mut a, _, mut c] = in_conflict();
        assert_eq!(c.refusal("k", resolve(Resolution::Keep("c".into()))), "sync.version");
        c.write("k", resolve(with.clone()));
        a.pull_from(&c);
        assert_eq!(a.value("k"), expected);
        assert_eq!(a.refusal("k", resolve(with)), "sync.no_conflict");
    }
}

#[test]
fn stale_conflict_id_is_refused() {
    let [mut a, mut b, _] = in_conflict();
    let settle = |site: &Site| Change::Resolve {
        with: Resolution::Current,
        conflict: site.conflict("k").map(|it| it.id),
    };
    let stale = settle(&a);
    b.put("k", 3);
    a.pull_from(&b);
    assert_eq!(a.refusal("k", stale), "sync.conflict_changed");
    a.write("k", settle(&a));
    assert_eq!((a.value("k"), a.conflict("k")), (Some(value!(3)), None));
}

#[test]
fn concurrent_resolutions_that_differ_are_a_new_conflict() {
    let [mut a, mut b, _] = in_conflict();
    a.write("k", resolve(Resolution::Value(value!(10))));
    b.write("k", resolve(Resolution::Value(value!(20))));
    converge([&mut a, &mut b]);
    assert_eq!(a.rivals("k"), [value!(10), value!(20)]);
}

#[test]
fn restored_host_is_in_conflict_with_the_write_that_it_forgot() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    a.put("k", 1);
    let backup = a.records.clone();
    a.put("k", 2);
    b.pull_from(&a);
    a.restore(backup);
    a.now_millis += 1;
    a.put("k", 3);
    converge([&mut a, &mut b]);
    assert_eq!(a.rivals("k"), [value!(2), value!(3)]);
    assert_eq!(a.refusal("k", resolve(Resolution::Keep("a".into()))), "sync.version");
}

#[test]
fn map_conflict_names_its_members_and_merges_the_others() {
    let [mut a, mut b] = sites(MergeType::Map);
    a.write("k", update(value!({"price": 1, "size": 8})));
    b.write("k", update(value!({"name": "bolt", "price": 2})));
    converge([&mut a, &mut b]);
    assert_eq!(a.conflict("k").unwrap().fields, ["price"]);
    let priced = |price: i64| value!({"name": "bolt", "price": price, "size": 8});
    assert_eq!((a.value("k"), a.rivals("k")), (Some(priced(2)), vec![priced(1), priced(2)]));
    b.write("k", resolve(Resolution::Keep("a".into())));
    assert_eq!((b.value("k"), b.conflict("k")), (Some(priced(1)), None));
}

#[test]
fn map_deletion_wins_and_keeps_a_concurrent_update_as_a_conflict() {
    let [mut a, mut b] = sites(MergeType::Map);
    a.put("k", value!({"name": "bolt", "price": 1}));
    b.pull_from(&a);
    a.write("k", Change::Delete);
    b.write("k", update(value!({"price": 2})));
    converge([&mut a, &mut b]);
    assert_eq!((b.value("k"), b.rivals("k")), (None, vec![value!(null), value!({"price": 2})]));
    a.write("k", resolve(Resolution::Keep("b".into())));
    assert_eq!((a.value("k"), a.conflict("k")), (Some(value!({"price": 2})), None));
}

#[test]
fn map_deletion_still_shows_the_member_that_had_lost_a_conflict() {
    let [mut a, mut b] = sites(MergeType::Map);
    a.put("k", value!({"price": 1}));
    b.put("k", value!({"price": 2}));
    b.pull_from(&a);
    b.write("k", Change::Delete);
    assert_eq!((b.value("k"), b.rivals("k")), (None, vec![value!({"price": 1}), value!(null)]));
}

#[test]
fn map_deletion_in_mid_round_hides_no_member_that_arrives_later() {
    for arrived in 0..3 {
        let [mut a, mut b] = sites(MergeType::Map);
        a.put("k", value!({"x": 1, "y": 2}));
        b.pull_cells(&a, arrived);
        b.write("k", Change::Delete);
        converge([&mut a, &mut b]);
        assert_eq!(a.rivals("k"), [value!({"x": 1, "y": 2}), value!(null)], "after {arrived} cells");
    }
}
