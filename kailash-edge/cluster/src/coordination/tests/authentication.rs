//! Tests that a cluster rejects peers with a wrong token, cluster or member id, and members with damaged state.

use std::sync::Arc;

use kailash_core::exec::SystemClock;

use super::{TestCluster, TestHost};
use crate::coordination::{
    Coordinator,
    net::{ClusterId, ClusterKey, LocalIdentity, PeerRequest, Peers, plain_dial},
};

fn local(token: &str, cluster: Option<ClusterId>) -> LocalIdentity {
    LocalIdentity { cluster, member: 5, host: "stranger".into(), key: ClusterKey::of(token) }
}

#[tokio::test]
async fn peer_with_a_wrong_token_is_rejected() {
    let cluster = TestCluster::with_voters(1).await;
    let outsider = Peers::new(local("guessed", None), plain_dial());
    let peer = outsider.at(&cluster.hosts[0].address());
    let error =
        peer.forward(&PeerRequest::ReadIndex, None, std::time::Duration::from_secs(5)).await.unwrap_err();
    assert_eq!(error.code(), "peer.token");
    let mut host = TestHost::new();
    host.start("guessed").await;
    let error = host.coordinator().join(&[cluster.hosts[0].address()], true).await.unwrap_err();
    assert_eq!(error.code(), "peer.token");
    assert_eq!(cluster.coordinator(0).metrics().membership_config.membership().nodes().count(), 1);
}

#[tokio::test]
async fn host_of_another_cluster_is_rejected() {
    let one = TestCluster::with_voters(1).await;
    let other = TestCluster::with_voters(1).await;
    let error = one.coordinator(0).join(&[other.hosts[0].address()], true).await.unwrap_err();
    assert_eq!(error.code(), "peer.cluster");
}

#[tokio::test]
async fn connection_fails_if_another_member_has_the_address() {
    let cluster = TestCluster::with_voters(1).await;
    let peers = cluster.coordinator(0).0.peers.clone();
    peers.set_address(2, &cluster.hosts[0].address());
    let error = peers.member(2).cluster().await.unwrap_err();
    assert_eq!(error.code(), "peer.other");
}

#[tokio::test]
async fn member_with_a_damaged_vote_does_not_start() {
    let mut cluster = TestCluster::with_voters(1).await;
    cluster.hosts[0].stop().await;
    let disk = cluster.hosts[0].disk.clone();
    let vote = kailash_core::log::Disk::list(&disk)
        .unwrap()
        .into_iter()
        .find(|name| name.starts_with("vote"))
        .unwrap();
    disk.damage(&vote, |bytes| bytes[18] ^= 1).unwrap();
    let clock = Arc::new(SystemClock::default());
    let opened =
        Coordinator::open(Arc::new(disk), crate::coordination::Settings::default(), plain_dial(), clock)
            .await;
    assert_eq!(opened.err().unwrap().code(), "sealed.damaged");
}
