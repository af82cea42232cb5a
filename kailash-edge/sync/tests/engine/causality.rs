//! Causal tokens, and the size of the causal metadata.

use kailash_core::value;
use kailash_sync::{Change, MergeType};

use crate::site::{converge, sites};

#[test]
fn causal_read_is_refused_while_its_cause_is_in_transit() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    a.put("cause", 1);
    let effect = a.put("effect", 1).dot.into();
    a.put("cause", 2);
    b.pull_cells(&a, 1);
    assert_eq!((b.value("effect"), b.value("cause")), (Some(value!(1)), None));
    assert!(b.causal_token("effect").is_none() && !b.replica.has(&effect));
    b.pull_from(&a);
    assert_eq!(b.causal_token("effect"), Some(effect));
}

#[test]
fn merged_writes_survive_a_restart_if_the_last_batch_was_empty() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    let token = a.put("first", 1).dot.into();
    b.put("second", 2);
    a.pull_from(&b);
    b.pull_cells(&a, 1);
    assert!(!b.replica.has(&token));
    assert_eq!(b.pull_from(&a), 0);
    b.restart();
    assert!(b.replica.has(&token));
}

#[test]
fn write_that_changes_no_cell_is_news_for_peers_and_for_theirs() {
    let [mut a, mut b, mut c] = sites(MergeType::Counter);
    a.write("k", Change::Add(1));
    converge([&mut a, &mut b, &mut c]);
    let dot = a.write("absent", Change::Delete).dot;
    assert!(a.replica.has_news_for(&b.replica.pull("a")));
    b.pull_from(&a);
    assert!(a.replica.is_acknowledged(dot, &b.replica.pull("a")));
    assert!(b.replica.has_news_for(&c.replica.pull("b")));
}

#[test]
fn causal_reads_recover_once_an_entry_from_a_lost_round_is_deleted() {
    for merge in [MergeType::LastWrite, MergeType::Counter] {
        let [mut lost, mut b] = sites(merge);
        lost.put("k", 1);
        lost.put("other", 1);
        b.pull_cells(&lost, 1);
        assert_eq!(b.causal_token("k"), None);
        b.write("k", Change::Delete);
        b.put("k", 2);
        assert!(b.causal_token("k").is_some(), "{merge:?}");
    }
}

#[test]
fn vectors_and_cells_do_not_grow_over_500_restarts() {
    let [mut a, mut b] = sites(MergeType::LastWrite);
    let mut sizes = Vec::new();
    for round in 0..500 {
        let (writer, reader) = if round % 2 == 0 { (&mut a, &mut b) } else { (&mut b, &mut a) };
        writer.compact();
        writer.restart();
        writer.put("k", 1000 + round);
        assert_eq!(reader.pull_from(writer), 1);
        if round == 20 || round == 499 {
            // The numbers in a cursor take a few bytes more as they grow.
            let pull_bytes = a.replica.pull("b").encode().unwrap().len();
            sizes.push((a.replica.merged().to_string().len(), a.replica.size(), pull_bytes));
        }
    }
    assert_eq!((sizes[0].0, sizes[0].1), (sizes[1].0, sizes[1].1));
    assert!(sizes[1].2 < sizes[0].2 + 16, "{sizes:?}");
    // The cell names one write of each host.
    a.put("k", 0);
    let reply = a.replica.reply(&b.replica.pull("a"), a.now()).unwrap();
    assert!(reply.len() < 400, "{} bytes", reply.len());
    assert_eq!(a.conflict("k"), None);
}
