//! Tests of hosts that return with an empty disk, an older one or another address.

use kailash_core::testing::SimulatedDisk;

use super::{TestCluster, TestHost, cluster::TOKEN, status::wait_for_status};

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
