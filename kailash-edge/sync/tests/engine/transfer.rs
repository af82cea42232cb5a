//! What rounds send and store.

use kailash_core::{exec::BlobRef, value};
use kailash_sync::{Change, MergeType, Replica, SessionId, reference};

use crate::site::{Site, converge, settings, sites};

fn fill(site: &mut Site, entries: i64) {
    for index in 0..entries {
        site.put(&format!("{}{index:03}", site.host()), index);
    }
}

#[test]
fn pending_queue_holds_each_cell_once_in_the_order_of_its_last_change() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    for index in 0..1000 {
        a.put(["x", "y", "z"][index % 3], index as i64);
    }
    assert_eq!(a.pending_for(&b), ["y", "z", "x"]);
    assert_eq!(b.pull_from(&a), 3);
    assert_eq!((b.value("x"), a.pending_for(&b).len()), (Some(value!(999)), 0));
}

#[test]
fn transfer_resumes_after_a_crash_of_either_side_without_resending() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    fill(&mut a, 100);
    b.pull_cells(&a, 10);
    b.restart();
    b.pull_cells(&a, 10);
    a.restart();
    a.put("later", 1);
    b.pull_cells(&a, 10);
    for site in [&mut a, &mut b] {
        site.compact();
        site.restart();
    }
    assert_eq!(b.pull_from(&a), 71);
    assert_eq!(a.replica.digest(), b.replica.digest());
}

#[test]
fn writes_are_not_echoed_or_sent_again_by_another_peer() {
    let [mut a, mut b, mut c] = sites(MergeType::LastWrite);
    fill(&mut a, 50);
    assert_eq!((b.pull_from(&a), c.pull_from(&b)), (50, 50));
    a.restart();
    a.put("new", 1);
    assert_eq!((a.pull_from(&b), a.pull_from(&c), b.pull_from(&c), c.pull_from(&a)), (0, 0, 0, 1));
}

#[test]
fn idle_round_stores_nothing_and_is_no_news() {
    let [mut a, mut b, mut c] = sites(MergeType::LastWrite);
    fill(&mut a, 5);
    fill(&mut b, 5);
    converge([&mut a, &mut b, &mut c]);
    let stored = [a.records.len(), b.records.len(), c.records.len()];
    a.restart();
    converge([&mut a, &mut b, &mut c]);
    assert_eq!([a.records.len(), b.records.len(), c.records.len()], stored);
    assert!(!a.replica.has_news_for(&b.replica.pull("a")) && !b.replica.has_news_for(&a.replica.pull("b")));
}

#[test]
fn restored_sender_is_not_skipped_by_an_old_cursor() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    a.put("kept", 1);
    let backup = a.records.clone();
    fill(&mut a, 20);
    b.pull_from(&a);
    a.restore(backup);
    a.put("new", 1);
    assert_eq!((b.pull_from(&a), a.pull_from(&b)), (1, 20));
    assert_eq!(a.replica.digest(), b.replica.digest());
}

#[test]
fn batch_for_an_earlier_session_is_ignored() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    fill(&mut a, 2);
    b.pull_cells(&a, 1);
    let rest = b.fetch(&a, 1000);
    b.restore(Vec::new());
    assert!(b.replica.admit("a", rest, b.now()).unwrap().is_none());
    assert_eq!(b.pull_from(&a), 2);
}

#[test]
fn delayed_batch_does_not_move_the_cursor_back() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    fill(&mut a, 10);
    let delayed = b.fetch(&a, 1);
    b.pull_cells(&a, 6);
    b.receive("a", delayed);
    assert_eq!(b.pull_from(&a), 4);
}

#[test]
fn another_merge_type_is_refused_by_a_peer_and_by_stored_records() {
    let [mut a] = sites(MergeType::LastWrite);
    let [_, b] = sites(MergeType::Counter);
    a.put("k", 1);
    assert_eq!(a.replica.reply(&b.replica.pull("a"), a.now()).unwrap_err().code(), "sync.merge");
    let log = a.records.clone();
    a.compact();
    for records in [log, a.records] {
        let opened = Replica::open(settings("a", MergeType::Counter), SessionId(1), records);
        assert_eq!(opened.err().unwrap().code(), "sync.merge");
    }
}

#[test]
fn references_to_artifacts_are_listed_until_they_are_replaced() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    let artifact = BlobRef::of(b"large", "text/plain");
    a.put("k", reference(&artifact));
    b.put("k", "small");
    assert!(b.fetch(&a, 1000).references().eq([artifact.clone()]));
    a.pull_from(&b);
    assert!(a.replica.references().eq([artifact]));
    a.write("k", Change::Delete);
    assert_eq!(a.replica.references().count(), 0);
}
