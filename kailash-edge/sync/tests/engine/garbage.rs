//! The collection of tombstones and of the shares of counters.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kailash_core::{exec::SystemClock, value};
use kailash_sync::{Batch, Change, MemoryStorage, MergeType, Pull, Store, Write};

use crate::site::{Site, YEAR_MILLIS, converge, settings, without_field};

/// Returns sites that collect any amount of garbage.
fn sites<const N: usize>(merge: MergeType) -> [Site; N] {
    std::array::from_fn(|index| {
        let mut settings = settings(["a", "b", "c"][index], merge);
        settings.min_garbage = 1;
        Site::new(settings)
    })
}

/// Collects all that `site` may, and returns the number of keys that remain.
fn collect(site: &mut Site, peers: &[&str]) -> usize {
    while let Some(record) = site.garbage_step(peers) {
        site.commit(Some(record));
    }
    site.replica.size().keys
}

fn collect_together(a: &mut Site, b: &mut Site) {
    for _ in 0..2 {
        converge([&mut *a, &mut *b]);
        collect(a, &["b"]);
        collect(b, &["a"]);
    }
}

#[test]
fn tombstone_goes_once_the_peer_has_it_and_its_key_counts_on() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    a.put("k", 1);
    converge([&mut a, &mut b]);
    a.write("k", Change::Delete);
    assert_eq!(collect(&mut a, &["b"]), 1);
    converge([&mut a, &mut b]);
    assert_eq!(collect(&mut a, &["b"]), 0);
    a.compact();
    a.restart();
    assert_eq!(a.put("k", 2).version, 3);
    assert_eq!(b.pull_from(&a), 1);
    assert_eq!(a.replica.get("k").unwrap(), b.replica.get("k").unwrap());
}

#[test]
fn conflict_with_a_deletion_outlasts_a_collection() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    b.put("contested", 1);
    for key in ["contested", "other"] {
        a.write(key, Change::Delete);
    }
    collect_together(&mut a, &mut b);
    for site in [a, b] {
        assert_eq!((site.replica.size().keys, site.rivals("contested").len()), (1, 2));
    }
}

#[test]
fn absent_replica_copies_again_and_keeps_its_own_writes() {
    let [mut a, mut b] = sites(MergeType::Map);
    for key in ["kept", "shrunk", "deleted"] {
        a.put(key, value!({"x": 1, "y": 1}));
    }
    converge([&mut a, &mut b]);
    a.put("shrunk", value!({"x": 1}));
    a.write("deleted", Change::Delete);
    b.put("own", value!({}));
    a.now_millis += YEAR_MILLIS;
    let just_started = a.replica.collect(&["b".into()].into(), Duration::ZERO, a.now());
    assert!(just_started.is_none());
    assert_eq!(collect(&mut a, &["b"]), 2);

    b.pull_cells(&a, 2);
    b.restart();
    converge([&mut a, &mut b]);
    let values = ["kept", "shrunk", "deleted", "own"].map(|key| b.value(key).unwrap_or_default());
    assert_eq!(values, [value!({"x": 1, "y": 1}), value!({"x": 1}), value!(null), value!({})]);
}

#[test]
fn counter_keeps_its_size_across_restarts_and_its_sum_across_a_restore() {
    let [mut a, mut b] = sites(MergeType::Counter);
    let mut backups = Vec::new();
    for _ in 0..6 {
        for site in [&mut a, &mut b] {
            site.restart();
            site.write("k", Change::Add(1));
        }
        collect_together(&mut a, &mut b);
        backups.push((a.records.clone(), a.replica.size()));
    }
    assert_eq!(backups[5].1, backups[3].1);
    a.restore(backups.remove(1).0);
    // This deletes the four additions in the backup, which the peer has only as parts of folds.
    a.write("k", Change::Delete);
    a.write("k", Change::Add(100));
    collect_together(&mut a, &mut b);
    assert_eq!([a.value("k"), b.value("k")], [Some(value!(108)), Some(value!(108))]);
}

#[test]
fn additions_that_return_from_a_second_backup_count_once() {
    for has_peer in [true, false] {
        let [mut a, mut b] = sites(MergeType::Counter);
        let backups = [1, 10].map(|amount| {
            a.write("k", Change::Add(amount));
            a.records.clone()
        });
        for backup in backups {
            a.restore(backup);
            a.commit(a.replica.start_line());
            for _ in 0..2 {
                a.write("k", Change::Add(100));
                a.restart();
            }
            if !has_peer {
                collect(&mut a, &[]);
            }
            collect_together(&mut a, &mut b);
        }
        assert_eq!([a.value("k"), b.value("k")], [Some(value!(411)), Some(value!(411))]);
    }
}

#[test]
fn two_replicas_from_one_backup_do_not_both_fold_its_shares() {
    let [mut a, mut b] = sites(MergeType::Counter);
    a.write("k", Change::Add(100));
    b.restore(a.records.clone());
    a.restart();
    for site in [&mut a, &mut b] {
        site.write("k", Change::Add(1));
        site.restart();
    }
    collect_together(&mut a, &mut b);
    assert_eq!(a.value("k"), Some(value!(102)));
}

#[test]
fn earlier_release_prevents_a_collection_and_is_refused_after_one() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    a.write("k", Change::Delete);
    converge([&mut a, &mut b]);
    let batch = b.replica.reply(&a.replica.pull("b"), b.now()).unwrap();
    a.receive("b", Batch::decode(without_field(&batch, "collects")).unwrap());
    a.restart();
    a.now_millis += YEAR_MILLIS;
    assert_eq!(collect(&mut a, &["b"]), 1);
    let pull = Pull::decode(without_field(&b.replica.pull("a").encode().unwrap(), "floor")).unwrap();
    assert!(a.has_first_format() && a.replica.reply(&pull, a.now()).is_ok());

    collect_together(&mut a, &mut b);
    b.compact();
    assert!(!a.has_first_format() && !b.has_first_format());
    assert_eq!(a.replica.reply(&pull, a.now()).unwrap_err().code(), "format.newer");
}

#[test]
fn solitary_replica_keeps_the_first_format_until_it_has_a_peer() {
    let [mut a, mut b] = sites(MergeType::Counter);
    a.write("k", Change::Add(1));
    let size = a.replica.size();
    let backup = a.records.clone();
    for change in [Change::Add(2), Change::Delete, Change::Add(4), Change::Add(8)] {
        a.restart();
        a.write("k", change);
        collect(&mut a, &[]);
    }
    assert!(a.has_first_format() && a.replica.size() == size);
    converge([&mut a, &mut b]);
    assert!(!a.has_first_format());
    a.restore(backup);
    converge([&mut a, &mut b]);
    assert_eq!(a.value("k"), Some(value!(12)));
}

#[test]
fn reader_learns_of_a_collected_deletion_or_starts_over() {
    let [mut a] = sites(MergeType::LastWrite);
    for key in ["x", "y", "z"] {
        a.put(key, 1);
    }
    let cursor = a.replica.head();
    a.write("x", Change::Delete);
    assert_eq!(collect(&mut a, &[]), 2);
    let page = a.replica.changed_keys(cursor, 10);
    assert!(page.keys == ["x"] && !page.has_restarted, "{page:?}");
    a.compact();
    a.restart();
    let first = a.replica.changed_keys(cursor, 1);
    assert!(first.keys == ["y"] && first.has_restarted, "{first:?}");
    let second = a.replica.changed_keys(first.cursor, 1);
    assert!(second.keys == ["z"] && !second.has_restarted, "{second:?}");
}

#[tokio::test]
async fn store_does_not_fill_up_with_keys_that_come_and_go() {
    let mut settings = settings("a", MergeType::LastWrite);
    settings.max_bytes = 50_000;
    let store = Store::open(settings, MemoryStorage::default(), Arc::new(SystemClock::default())).unwrap();
    store.collect_among(Some(BTreeSet::new()));
    for round in 0..10 {
        for change in [Change::Put(value!(1)), Change::Delete] {
            let writes = (0..100).map(|index| Write::new(format!("{round}/{index}"), change.clone()));
            assert!(store.write_all(writes.collect()).await.unwrap().iter().all(Result::is_ok));
        }
    }
}
