//! Tests of journals in the cluster: the `RunLog` and `BlobStore` contracts, and the single-driver rule.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::{
    RunId,
    exec::{BlobRef, BlobStore, RunLog, TAKEN_OVER},
    testing::{blob_store, run_log},
};

use super::TestCluster;
use crate::coordination::{Consistency, Journals, RunOwner, host_lifecycle::driver_lease};

const MAX_BYTES: u64 = 64 << 20;

/// Opens the journals on the leader and on a follower.
async fn leader_and_follower(cluster: &TestCluster) -> [Journals; 2] {
    let leader = cluster.leader().await;
    [leader, leader + 1]
        .map(|at| Journals::new(cluster.coordinator(at % cluster.hosts.len()).clone(), MAX_BYTES))
}

async fn delete_all(journals: &Journals) {
    for run in journals.runs(None, 100).await.unwrap() {
        journals.prune(run).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_journals_pass_the_run_log_checks() {
    for count in [1, 3] {
        let cluster = TestCluster::with_voters(count).await;
        for journals in leader_and_follower(&cluster).await {
            for (name, check) in run_log::CHECKS {
                println!("{count} members: {name}");
                check(Arc::new(journals.clone())).await;
                delete_all(&journals).await;
                journals.catch_up().await.unwrap();
                assert_eq!(journals.bytes().unwrap(), 0, "{name}");
            }
            journals.release_lease().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_blobs_pass_the_blob_store_checks() {
    for count in [1, 3] {
        let cluster = TestCluster::with_voters(count).await;
        for journals in leader_and_follower(&cluster).await {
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
            journals.release_lease().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn host_declared_dead_cannot_write_to_its_former_runs() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let crashed = (leader + 1) % 3;
    let successor = (leader + 2) % 3;
    let run = RunId::from_u128(1);
    let record = |text: &'static str| vec![Bytes::from_static(text.as_bytes())];
    let first = Journals::new(cluster.coordinator(crashed).clone(), MAX_BYTES);
    first.append(run, 0, record("begun")).await.unwrap();
    let value = first.put(&run.to_string(), vec![7; 600 << 10].into(), "x").await.unwrap();
    assert_eq!(first.status(run).unwrap().unwrap().driver, RunOwner::Here);
    let second = Journals::new(cluster.coordinator(successor).clone(), MAX_BYTES);
    second.catch_up().await.unwrap();
    assert!(matches!(second.status(run).unwrap().unwrap().driver, RunOwner::Elsewhere(_)));
    assert_eq!(second.drive(run, 1, false).await.unwrap_err().code(), TAKEN_OVER);
    let started = std::time::Instant::now();
    cluster.hosts[crashed].crash().await;
    // The lease expires because the host is unreachable.
    while second.status(run).unwrap().unwrap().driver != RunOwner::Gone {
        assert!(started.elapsed().as_secs() < 30, "the lease does not expire");
        second.changed().await.unwrap();
    }
    println!("declared dead after {:?}", started.elapsed());
    assert!(started.elapsed().as_secs_f64() > 3.0, "the lease expired too early");
    second.drive(run, 1, false).await.unwrap();
    second.append(run, 1, record("done")).await.unwrap();
    assert_eq!(second.get(&value).await.unwrap(), vec![7; 600 << 10]);
    cluster.hosts[crashed].start(super::cluster::TOKEN).await;
    let restarted = Journals::new(cluster.coordinator(crashed).clone(), MAX_BYTES);
    restarted.catch_up().await.unwrap();
    let late = restarted.append(run, 2, record("late")).await.unwrap_err();
    assert_eq!(late.code(), TAKEN_OVER);
    // After a restart, a host does not own the runs that it started before.
    let own_run = RunId::from_u128(2);
    restarted.append(own_run, 0, record("begun")).await.unwrap();
    let later = Journals::new(cluster.coordinator(crashed).clone(), MAX_BYTES);
    later.append(RunId::from_u128(3), 0, record("begun")).await.unwrap();
    assert_eq!(restarted.append(own_run, 1, record("late")).await.unwrap_err().code(), TAKEN_OVER);
    assert_eq!(later.status(own_run).unwrap().unwrap().driver, RunOwner::Gone);
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_host_keeps_a_lease_that_it_has_not_applied_yet() {
    let cluster = TestCluster::with_voters(3).await;
    let at = cluster.leader().await;
    let leading = cluster.coordinator(at);
    let following = cluster.coordinator((at + 1) % 3);
    let journals = Journals::new(following.clone(), MAX_BYTES);
    let lease = driver_lease(following.member());
    let granted = async || leading.holder(&lease, Consistency::StaleOk).await.unwrap().value.unwrap();
    for _ in 0..10 {
        journals.discard_lease();
        journals.ensure_lease().await.unwrap();
        let first_grant = granted().await;
        journals.ensure_lease().await.unwrap();
        assert_eq!(granted().await, first_grant);
    }
    // The leader does not store its journals in the cluster.
    Journals::wait_until_leading_drivers(leading).await.unwrap();
}

#[tokio::test]
async fn oversized_blob_is_rejected_and_orphans_are_removed() {
    let cluster = TestCluster::with_voters(1).await;
    let journals = Journals::new(cluster.coordinator(0).clone(), MAX_BYTES);
    let error = journals.put("run", vec![0; (16 << 20) + 1].into(), "x").await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("journal.value", kailash_core::Retry::Never));
    let run = RunId::from_u128(1);
    assert_eq!(journals.reserve(run, "key", "payload").await.unwrap(), (run, "payload".into()));
    let blob: BlobRef = journals.put(&run.to_string(), vec![1; 1000].into(), "x").await.unwrap();
    journals.remove_orphans().await.unwrap();
    journals.get(&blob).await.unwrap();
    assert!(journals.status(run).unwrap().is_some(), "the run may still start");
    // Simulates a restart, after which the run can no longer start.
    let later = Journals::new(cluster.coordinator(0).clone(), MAX_BYTES);
    later.put("another", Bytes::from_static(b"x"), "x").await.unwrap();
    later.remove_orphans().await.unwrap();
    assert_eq!(later.status(run).unwrap(), None);
    assert_eq!(later.get(&blob).await.unwrap_err().code(), "blob.missing");
    assert_eq!(later.bytes().unwrap(), 1);
}

#[tokio::test]
async fn run_does_not_start_if_its_blobs_were_stored_under_an_ended_lease() {
    let cluster = TestCluster::with_voters(1).await;
    let journals = Journals::new(cluster.coordinator(0).clone(), MAX_BYTES);
    let run = RunId::from_u128(1);
    let record = vec![Bytes::from_static(b"begun")];
    journals.put(&run.to_string(), vec![1; 1000].into(), "x").await.unwrap();
    // The host pauses, and another host removes the orphans.
    journals.discard_lease();
    let error = journals.append(run, 0, record.clone()).await.unwrap_err();
    assert_eq!((error.code(), error.retry()), ("journal.lapsed", kailash_core::Retry::Never));
    let next = RunId::from_u128(2);
    journals.put(&next.to_string(), vec![1; 1000].into(), "x").await.unwrap();
    journals.append(next, 0, record).await.unwrap();
    assert!(journals.status(run).unwrap().is_none());
}
