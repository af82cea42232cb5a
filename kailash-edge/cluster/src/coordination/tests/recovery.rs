//! Tests of hosts that return with an empty disk, an older one or another address.

use std::sync::Arc;

use kailash_core::{
    log::{Disk, RESTORED_MARK},
    testing::SimulatedDisk,
};
use openraft::raft::VoteResponse;

use super::{
    TestCluster, TestHost,
    cluster::TOKEN,
    group::{get, put},
    status::wait_for_status,
};
use crate::coordination::{
    Consistency, Role, SurvivingMember,
    net::WireVoteRequest,
    raft::{RPC_TIMEOUT, Types, Vote},
};

/// Starts a stopped host with an empty disk, and joins it through the first host.
async fn join_with_empty_disk(cluster: &mut TestCluster, index: usize) {
    cluster.hosts[index].disk = SimulatedDisk::default();
    cluster.hosts[index].start(TOKEN).await;
    cluster.coordinator(index).join(&[cluster.hosts[0].address()], true).await.unwrap();
}

#[tokio::test]
async fn host_with_an_empty_disk_replaces_its_former_member() {
    let mut cluster = TestCluster::with_voters(3).await;
    cluster.hosts[1].crash().await;
    join_with_empty_disk(&mut cluster, 1).await;
    cluster.hosts[2].crash().await;
    cluster.coordinator(1).catch_up().await.unwrap();
    assert_eq!(cluster.coordinator(1).status().members.len(), 3);
}

#[tokio::test]
async fn leader_announces_its_own_new_address() {
    let mut cluster = TestCluster::with_voters(1).await;
    let mut learner = TestHost::new();
    learner.start(TOKEN).await;
    learner.coordinator().join(&[cluster.hosts[0].address()], false).await.unwrap();
    cluster.hosts[0].crash().await;
    let mut moved = TestHost::new();
    moved.disk = cluster.hosts[0].disk.clone();
    moved.start(TOKEN).await;
    moved.coordinator().join(&[learner.address()], true).await.unwrap();
    wait_for_status(learner.coordinator(), |status| {
        status.members.iter().any(|member| member.address == moved.address())
    })
    .await;
}

/// Returns a copy of the host's disk with the mark of a restore.
fn backup(host: &TestHost) -> SimulatedDisk {
    let disk = host.disk.after_power_loss(0);
    disk.create(RESTORED_MARK).unwrap();
    disk
}

#[tokio::test]
async fn restored_member_elects_no_leader_that_lacks_an_acknowledged_write() {
    let mut cluster = TestCluster::with_voters(3).await;
    for index in [1, 2] {
        cluster.coordinator(index).catch_up().await.unwrap();
    }
    let copy = backup(&cluster.hosts[1]);
    cluster.hosts[2].crash().await;
    cluster.coordinator(0).propose(put("order", "paid")).await.unwrap();
    cluster.hosts[0].crash().await;
    cluster.hosts[1].crash().await;
    cluster.hosts[1].disk = copy;
    cluster.hosts[1].start(TOKEN).await;
    cluster.hosts[2].start(TOKEN).await;

    let lagging = cluster.coordinator(2);
    let last = lagging.0.log.last_durable().await.unwrap();
    let request = WireVoteRequest::new(Vote::new(99, lagging.member()), last);
    let restored = lagging.0.peers.at(&cluster.hosts[1].address());
    let response = restored.call::<_, VoteResponse<Types>>("/vote", &request, RPC_TIMEOUT).await;
    assert_eq!(response.unwrap_err().code(), "coordinate.behind");

    cluster.hosts[0].start(TOKEN).await;
    wait_for_status(cluster.coordinator(1), |status| status.quorum).await;
    assert_eq!(get(cluster.coordinator(1), "order", Consistency::Linearizable).await, Some("paid".into()));
    assert!(cluster.hosts[1].disk.open(RESTORED_MARK).is_err());
}

#[tokio::test]
async fn cluster_of_restored_members_continues_from_the_newest_copy() {
    for size in [1, 3] {
        let mut cluster = TestCluster::with_voters(size).await;
        let mut copies = Vec::new();
        for (index, host) in cluster.hosts.iter().enumerate() {
            host.coordinator().propose(put("copy", index.to_string())).await.unwrap();
            host.coordinator().catch_up().await.unwrap();
            host.coordinator().0.log.last_durable().await.unwrap();
            copies.push(backup(host));
        }
        futures_util::future::join_all(cluster.hosts.iter_mut().map(TestHost::crash)).await;
        for (host, copy) in cluster.hosts.iter_mut().zip(copies) {
            host.disk = copy;
            host.start(TOKEN).await;
        }
        wait_for_status(cluster.coordinator(0), |status| status.quorum).await;
        let newest = (size - 1).to_string();
        assert_eq!(get(cluster.coordinator(0), "copy", Consistency::Linearizable).await, Some(newest.into()));
    }
}

#[tokio::test]
async fn copy_of_the_only_voter_catches_up_with_the_grown_cluster_or_stops() {
    let mut cluster = TestCluster::with_voters(1).await;
    cluster.coordinator(0).propose(put("order", "open")).await.unwrap();
    let marked = backup(&cluster.hosts[0]);
    let unmarked = cluster.hosts[0].disk.after_power_loss(0);
    for index in [1, 2] {
        cluster.hosts.push(TestHost::new());
        join_with_empty_disk(&mut cluster, index).await;
    }
    cluster.coordinator(0).propose(put("order", "paid")).await.unwrap();
    cluster.hosts[0].stop().await;
    cluster.hosts[0].disk = marked;
    cluster.hosts[0].start(TOKEN).await;
    wait_for_status(cluster.coordinator(0), |status| status.quorum).await;
    assert_eq!(get(cluster.coordinator(0), "order", Consistency::Linearizable).await, Some("paid".into()));

    futures_util::future::join_all(cluster.hosts.iter_mut().map(TestHost::crash)).await;
    cluster.hosts[0].disk = unmarked;
    cluster.hosts[0].start(TOKEN).await;
    cluster.coordinator(0).catch_up().await.unwrap();
    cluster.hosts[1].start(TOKEN).await;
    let seeds = [cluster.hosts[0].address()];
    tokio::select! {
        joined = cluster.coordinator(1).join(&seeds, true) => panic!("the copy still runs: {joined:?}"),
        _ = wait_for_status(cluster.coordinator(0), |status| status.role == Role::Stopped) => {}
    }
    assert_eq!(cluster.coordinator(0).catch_up().await.unwrap_err().code(), "coordinate.retired");
}

#[tokio::test]
async fn recovered_cluster_keeps_its_state_and_admits_lost_hosts_only_with_empty_disks() {
    let mut cluster = TestCluster::with_voters(2).await;
    let id = cluster.coordinator(0).cluster();
    cluster.coordinator(0).propose(put("order", "paid")).await.unwrap();
    futures_util::future::join_all(cluster.hosts.iter_mut().map(TestHost::crash)).await;
    let survivor = SurvivingMember::open(Arc::new(cluster.hosts[0].disk.clone())).await.unwrap().unwrap();
    assert_eq!(survivor.other_hosts().len(), 1);
    survivor.recover().await.unwrap();
    cluster.hosts[0].start(TOKEN).await;

    cluster.hosts[1].start(TOKEN).await;
    wait_for_status(cluster.coordinator(1), |status| status.role == Role::Stopped).await;
    assert_eq!(cluster.coordinator(1).catch_up().await.unwrap_err().code(), "coordinate.retired");
    cluster.hosts[1].crash().await;
    join_with_empty_disk(&mut cluster, 1).await;
    assert_eq!(get(cluster.coordinator(1), "order", Consistency::Linearizable).await, Some("paid".into()));
    assert_ne!(cluster.coordinator(1).cluster(), id, "the generations of collections belong to an id");
}

#[tokio::test]
async fn backup_of_the_only_voter_acknowledges_nothing_while_later_voters_are_down() {
    let mut cluster = TestCluster::with_voters(1).await;
    cluster.coordinator(0).propose(put("order", "open")).await.unwrap();
    let copy = backup(&cluster.hosts[0]);
    copy.open(RESTORED_MARK).unwrap().write(0, b"backup").unwrap();
    cluster.hosts.push(TestHost::new());
    join_with_empty_disk(&mut cluster, 1).await;
    cluster.coordinator(0).propose(put("order", "paid")).await.unwrap();
    futures_util::future::join_all(cluster.hosts.iter_mut().map(TestHost::crash)).await;
    cluster.hosts[0].disk = copy;
    cluster.hosts[0].start(TOKEN).await;
    let refusal = cluster.coordinator(0).propose(put("order", "lost")).await.unwrap_err();
    assert_eq!(refusal.code(), "coordinate.no_quorum");

    cluster.hosts[1].start(TOKEN).await;
    wait_for_status(cluster.coordinator(0), |status| status.quorum).await;
    assert_eq!(get(cluster.coordinator(0), "order", Consistency::Linearizable).await, Some("paid".into()));
}
