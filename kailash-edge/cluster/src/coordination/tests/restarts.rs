//! Tests of hosts that restart at the same address, with or without their disk.

use std::time::Duration;

use kailash_core::{Value, testing::SimulatedDisk};
use tokio::time::{sleep, timeout};

use super::{TestCluster, cluster::TOKEN};
use crate::coordination::{
    Consistency, OwnerOutcome, StateRequest, StateResponse,
    state::{Command, CommandResponse, Encoded, Expect},
};

/// The timeout for events that must occur.
const TIMEOUT: Duration = Duration::from_secs(30);

fn one() -> Encoded {
    Encoded::of(&Value::Int(1)).unwrap()
}

fn put() -> Command {
    Command::Put { key: "k".into(), value: one(), expect: Expect::Any, ttl: None, fence: None }
}

async fn restart_without_disk(cluster: &mut TestCluster, index: usize, token: &str) {
    cluster.hosts[index].crash().await;
    cluster.hosts[index].disk = SimulatedDisk::default();
    cluster.hosts[index].start(token).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_host_joins_its_cluster_after_losing_its_disk() {
    let mut cluster = TestCluster::with_voters(3).await;
    cluster.coordinator(0).propose(put()).await.unwrap();
    restart_without_disk(&mut cluster, 0, TOKEN).await;
    let first = cluster.coordinator(0);
    first.found_unless_invited(TIMEOUT).await.unwrap();
    assert_eq!(first.cluster(), None, "the host has not founded a cluster");
    let joined = first.join(&first.inviters(), true).await.unwrap();
    assert_eq!(Some(joined), cluster.coordinator(1).cluster());
    assert!(first.get("k", Consistency::Linearizable).await.unwrap().value.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_with_another_token_is_ignored() {
    let mut cluster = TestCluster::with_voters(2).await;
    restart_without_disk(&mut cluster, 1, "another token").await;
    let dialed = cluster.hosts[0].dial_count();
    let outsider = cluster.coordinator(1);
    while cluster.hosts[0].dial_count() < dialed + 3 {
        sleep(Duration::from_millis(20)).await;
    }
    outsider.found_unless_invited(Duration::from_millis(100)).await.unwrap();
    assert!(outsider.inviters().is_empty());
    outsider.propose(put()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn second_cluster_rejects_requests_once_the_first_reaches_it() {
    let mut cluster = TestCluster::with_voters(3).await;
    restart_without_disk(&mut cluster, 0, TOKEN).await;
    // As if the others had been down while it waited.
    cluster.coordinator(0).found().await.unwrap();
    let refusal = timeout(TIMEOUT, async {
        loop {
            match cluster.coordinator(0).catch_up().await {
                Ok(()) => sleep(Duration::from_millis(20)).await,
                Err(error) => return error,
            }
        }
    });
    assert_eq!(refusal.await.unwrap().code(), "coordinate.second_cluster");
    assert_eq!(cluster.coordinator(0).propose(put()).await.unwrap_err().code(), "coordinate.second_cluster");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_reaches_the_next_leader_if_another_host_has_the_address_of_the_last() {
    for case in ["another member", "another cluster", "another token"] {
        let mut cluster = TestCluster::with_voters(3).await;
        let leader = cluster.leader().await;
        let follower = cluster.coordinator((leader + 1) % 3).clone();
        let token = if case == "another token" { case } else { TOKEN };
        restart_without_disk(&mut cluster, leader, token).await;
        match case {
            "another member" => cluster.coordinator(leader).0.peers.set_cluster(follower.cluster().unwrap()),
            _ => drop(cluster.coordinator(leader).found().await.unwrap()),
        }
        follower.propose(put()).await.unwrap_or_else(|error| panic!("{case}: {error}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owner_of_a_state_serves_other_hosts_right_after_its_restart() {
    let mut cluster = TestCluster::with_voters(3).await;
    let leader = cluster.leader().await;
    let owner = (leader + 1) % 3;
    let increment = || StateRequest::Increment { key: "n".into(), by: one() };
    cluster.coordinator(owner).call_owner("door", increment()).await.unwrap();
    cluster.hosts[owner].crash().await;
    cluster.hosts[owner].start(TOKEN).await;
    let served = cluster.coordinator(leader).call_owner("door", increment()).await.unwrap();
    let OwnerOutcome::Served { by, told: StateResponse::Changed(CommandResponse::Written { version, .. }) } =
        served
    else {
        panic!("{served:?}");
    };
    assert_eq!((by, version), (cluster.coordinator(owner).host(), 2));
}
