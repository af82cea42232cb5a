//! Pages of entries, of conflicts and of changed keys.

use kailash_sync::{Change, Cursor, MergeType};

use crate::site::{Site, sites};

fn keys(site: &Site, prefix: &str, after: &str, limit: usize) -> Vec<String> {
    site.replica.list(prefix, after, limit).unwrap().iter().map(|entry| entry.key.to_string()).collect()
}

#[test]
fn list_pages_through_a_prefix_in_order_and_skips_deleted_entries() {
    let [mut a] = sites(MergeType::LastWrite);
    for key in ["p/3", "q", "p/1", "o", "p/", "p/2"] {
        a.put(key, 1);
    }
    a.write("p/1", Change::Delete);
    assert_eq!(keys(&a, "p/", "", 2), ["p/", "p/2"]);
    a.put("p/25", 1);
    assert_eq!(keys(&a, "p/", "p/2", 10), ["p/25", "p/3"]);
    assert_eq!(keys(&a, "", "p/3", 10), ["q"]);
    assert!(keys(&a, "p/", "p/3", 10).is_empty() && keys(&a, "", "", 0).is_empty());
}

#[test]
fn conflicts_are_paged_with_one_for_each_key() {
    let [mut a, mut b] = sites(MergeType::Map);
    for key in ["k3", "k1", "k2"] {
        a.put(key, kailash_core::value!({"x": 1, "y": 1}));
        b.put(key, kailash_core::value!({"x": 2, "y": 2}));
    }
    a.pull_from(&b);
    let page =
        |after| a.replica.conflicts(after, 2).unwrap().into_iter().map(|it| it.key).collect::<Vec<_>>();
    assert_eq!(page(""), ["k1", "k2"]);
    assert_eq!(page("k2"), ["k3"]);
}

#[test]
fn changed_keys_follow_local_and_remote_changes_across_a_restart() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    for key in ["x", "y", "z"] {
        a.put(key, 1);
    }
    let first = a.replica.changed_keys(Cursor::default(), 2);
    assert!(first.keys == ["x", "y"] && !first.is_last && !first.has_restarted);
    a.write("x", Change::Delete);
    b.put("remote", 1);
    a.pull_from(&b);
    a.compact();
    a.restart();
    let second = a.replica.changed_keys(first.cursor, 10);
    assert!(second.keys == ["z", "x", "remote"] && second.is_last && !second.has_restarted, "{second:?}");
    assert!(a.replica.changed_keys(second.cursor, 10).keys.is_empty());
}

#[test]
fn changed_keys_start_over_after_a_restore() {
    let [mut a] = sites(MergeType::LastWrite);
    a.put("kept", 1);
    let backup = a.records.clone();
    a.put("lost", 1);
    let cursor = a.replica.head();
    a.restore(backup);
    for key in ["x", "y"] {
        a.put(key, 1);
    }
    let page = a.replica.changed_keys(cursor, 10);
    assert!(page.keys == ["kept", "x", "y"] && page.has_restarted, "{page:?}");
}

#[test]
fn unreadable_conflict_hides_no_other() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    for key in ["k1", "k2"] {
        a.put(key, 1);
        b.put(key, 2);
    }
    a.pull_from(&b);
    // The record ends with its value, and MessagePack never uses this byte.
    a.records[0] = [a.records[0].split_last().unwrap().1, &[0xc1]].concat().into();
    a.restart();
    let conflicts = a.replica.conflict_entries("", "", 10);
    assert!(matches!(conflicts[..], [(_, Err(_)), (_, Ok(_))]), "{conflicts:?}");
}
