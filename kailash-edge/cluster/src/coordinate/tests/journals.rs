//! Journals in the group keep the rules of their ports, and those of one driver at a time.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::{
    RunId,
    exec::{BlobRef, BlobStore, RunLog, TAKEN_OVER},
    testing::{blob_store, run_log},
};

use super::Cluster;
use crate::coordinate::{Consistency, Driver, Journals, presence::driver};

const MOST: u64 = 64 << 20;

/// The journals as each of some hosts reaches them: the one that leads and one that follows.
async fn members(cluster: &Cluster) -> [Journals; 2] {
    let leader = cluster.leader().await;
    [leader, leader + 1].map(|at| Journals::new(cluster.coordinator(at % cluster.hosts.len()).clone(), MOST))
}

async fn forget_all(journals: &Journals) {
    for run in journals.runs(None, 100).await.unwrap() {
        journals.prune(run).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn journals_of_the_cluster_keep_the_rules_of_run_logs() {
    for count in [1, 3] {
        let cluster = Cluster::of(count).await;
        for journals in members(&cluster).await {
            for (name, check) in run_log::CHECKS {
                println!("{count} members: {name}");
                check(Arc::new(journals.clone())).await;
                forget_all(&journals).await;
                journals.catch_up().await.unwrap();
                assert_eq!(journals.bytes().unwrap(), 0, "{name}");
            }
            journals.stand_down().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_values_of_the_cluster_keep_the_rules_of_blob_stores() {
    for count in [1, 3] {
        let cluster = Cluster::of(count).await;
        for journals in members(&cluster).await {
            for (name, check) in blob_store::CHECKS {
                println!("{count} members: {name}");
                check(Arc::new(journals.clone())).await;
                for holder in (0..8)
                    .map(|n| format!("run-{n}"))
                    .chain(["run", "one", "two", "next", "run-10"].map(Into::into))
                {
                    journals.release(&holder).await.unwrap();
                }
                journals.catch_up().await.unwrap();
                assert_eq!(journals.bytes().unwrap(), 0, "{name}");
            }
            journals.stand_down().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_was_taken_for_gone_writes_nothing_more_to_runs_that_it_drove() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let (gone, heir) = ((leader + 1) % 3, (leader + 2) % 3);
    let (run, record) = (RunId::from_u128(1), |text: &'static str| vec![Bytes::from_static(text.as_bytes())]);
    let first = Journals::new(cluster.coordinator(gone).clone(), MOST);
    first.append(run, 0, record("begun")).await.unwrap();
    let value = first.put(&run.to_string(), vec![7; 600 << 10].into(), "x").await.unwrap();
    assert_eq!(first.standing(run).unwrap().unwrap().driver, Driver::Here);
    let second = Journals::new(cluster.coordinator(heir).clone(), MOST);
    second.catch_up().await.unwrap();
    assert!(matches!(second.standing(run).unwrap().unwrap().driver, Driver::Elsewhere(_)));
    assert_eq!(second.drive(run, 1, false).await.unwrap_err().code(), TAKEN_OVER);
    let began = std::time::Instant::now();
    cluster.hosts[gone].cut_short().await;
    // Its lease lapses because nobody hears it.
    while second.standing(run).unwrap().unwrap().driver != Driver::Gone {
        assert!(began.elapsed().as_secs() < 30, "its lease does not lapse");
        second.changed().await.unwrap();
    }
    println!("taken for gone after {:?}", began.elapsed());
    assert!(began.elapsed().as_secs_f64() > 3.0, "not at once");
    second.drive(run, 1, false).await.unwrap();
    second.append(run, 1, record("done")).await.unwrap();
    assert_eq!(second.get(&value).await.unwrap(), vec![7; 600 << 10]);
    cluster.hosts[gone].start(super::cluster::TOKEN).await;
    let again = Journals::new(cluster.coordinator(gone).clone(), MOST);
    again.catch_up().await.unwrap();
    let late = again.append(run, 2, record("late")).await.unwrap_err();
    assert_eq!(late.code(), TAKEN_OVER);
    // In another life of its process it drives what it began before as little as others do.
    let mine = RunId::from_u128(2);
    again.append(mine, 0, record("begun")).await.unwrap();
    let later = Journals::new(cluster.coordinator(gone).clone(), MOST);
    later.append(RunId::from_u128(3), 0, record("begun")).await.unwrap();
    assert_eq!(again.append(mine, 1, record("late")).await.unwrap_err().code(), TAKEN_OVER);
    assert_eq!(later.standing(mine).unwrap().unwrap().driver, Driver::Gone);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_has_not_heard_of_its_own_lease_yet_keeps_it() {
    let cluster = Cluster::of(3).await;
    let at = cluster.leader().await;
    let (leading, following) = (cluster.coordinator(at), cluster.coordinator((at + 1) % 3));
    let (journals, lease) = (Journals::new(following.clone(), MOST), driver(following.member()));
    let granted = async || leading.holder(&lease, Consistency::StaleOk).await.unwrap().value.unwrap();
    for _ in 0..10 {
        journals.let_go();
        journals.stand().await.unwrap();
        let taken = granted().await;
        journals.stand().await.unwrap();
        assert_eq!(granted().await, taken);
    }
    // The one that leads keeps its journals elsewhere.
    Journals::lead_of_others(leading).await.unwrap();
}

#[tokio::test]
async fn a_value_that_is_too_large_is_refused_and_what_nobody_needs_is_tidied_up() {
    let cluster = Cluster::of(1).await;
    let journals = Journals::new(cluster.coordinator(0).clone(), MOST);
    let refused = journals.put("run", vec![0; (16 << 20) + 1].into(), "x").await.unwrap_err();
    assert_eq!((refused.code(), refused.retry()), ("journal.value", kailash_core::Retry::Never));
    let run = RunId::from_u128(1);
    assert_eq!(journals.reserve(run, "key", "payload").await.unwrap(), (run, "payload".into()));
    let blob: BlobRef = journals.put(&run.to_string(), vec![1; 1000].into(), "x").await.unwrap();
    journals.tidy().await.unwrap();
    journals.get(&blob).await.unwrap();
    assert!(journals.standing(run).unwrap().is_some(), "it may still begin");
    // Another life of the process: the run will not begin any more.
    let later = Journals::new(cluster.coordinator(0).clone(), MOST);
    later.put("another", Bytes::from_static(b"x"), "x").await.unwrap();
    later.tidy().await.unwrap();
    assert_eq!(later.standing(run).unwrap(), None);
    assert_eq!(later.get(&blob).await.unwrap_err().code(), "blob.missing");
    assert_eq!(later.bytes().unwrap(), 1);
}

#[tokio::test]
async fn a_run_does_not_begin_whose_large_values_were_put_under_a_lease_that_is_over() {
    let cluster = Cluster::of(1).await;
    let journals = Journals::new(cluster.coordinator(0).clone(), MOST);
    let (run, record) = (RunId::from_u128(1), vec![Bytes::from_static(b"begun")]);
    journals.put(&run.to_string(), vec![1; 1000].into(), "x").await.unwrap();
    // The host stands still, and another one tidies up.
    journals.let_go();
    let refused = journals.append(run, 0, record.clone()).await.unwrap_err();
    assert_eq!((refused.code(), refused.retry()), ("journal.lapsed", kailash_core::Retry::Never));
    let next = RunId::from_u128(2);
    journals.put(&next.to_string(), vec![1; 1000].into(), "x").await.unwrap();
    journals.append(next, 0, record).await.unwrap();
    assert!(journals.standing(run).unwrap().is_none());
}
