//! Tests of membership changes that overlap, repeat or lose their leader.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use kailash_test_support::wait::Wait;

use super::{TestCluster, TestHost, cluster::TOKEN, group::put};
use crate::coordination::{
    Coordinator,
    raft::{MemberId, Membership},
};

fn voter_sets(member: &Coordinator) -> Vec<BTreeSet<MemberId>> {
    member.metrics().membership_config.membership().get_joint_config().clone()
}

/// Commits the first half of a change to the voters `new`, and kills the leader before the second.
async fn lose_leader_within_change(cluster: &mut TestCluster, leader: usize, new: &BTreeSet<MemberId>) {
    let member = cluster.coordinator(leader).clone();
    let _change_in_progress = member.0.membership_change.lock().await;
    let old = member.metrics().membership_config;
    let nodes = old.nodes().map(|(id, node)| (*id, node.clone())).collect::<BTreeMap<_, _>>();
    let joint = Membership::new(vec![old.voter_ids().collect(), new.clone()], nodes).unwrap();
    member.0.raft.append_membership(joint, openraft::EntryPayload::Blank, []).await.unwrap();

    cluster.hosts[leader].crash().await;
}

async fn wait_for_voters(member: &Coordinator, voters: &BTreeSet<MemberId>) {
    Wait::new("the new voters alone").until(async || voter_sets(member) == [voters.clone()]).await;
}

#[tokio::test]
async fn next_leader_completes_a_promotion() {
    let mut cluster = TestCluster::with_voters(3).await;
    let mut learner = TestHost::new();
    learner.start(TOKEN).await;
    learner.coordinator().join(&[cluster.hosts[0].address()], false).await.unwrap();
    cluster.hosts.push(learner);
    let voters = (0..4).map(|index| cluster.coordinator(index).member()).collect();
    let leader = cluster.leader().await;

    lose_leader_within_change(&mut cluster, leader, &voters).await;

    wait_for_voters(cluster.coordinator(3), &voters).await;
}

#[tokio::test]
async fn next_leader_completes_a_removal() {
    let mut cluster = TestCluster::with_voters(4).await;
    let leader = cluster.leader().await;
    let others: Vec<usize> = (0..4).filter(|index| *index != leader).collect();
    let voters = others.iter().map(|index| cluster.coordinator(*index).member()).collect();

    lose_leader_within_change(&mut cluster, leader, &voters).await;

    for index in &others {
        wait_for_voters(cluster.coordinator(*index), &voters).await;
        assert_eq!(cluster.coordinator(*index).status().members.len(), 3);
    }
    // Two members are a majority of the new voters, but not of the old ones.
    cluster.hosts[others[0]].crash().await;
    cluster.leader().await;
    cluster.coordinator(others[1]).propose(put("order", "paid")).await.unwrap();
}

#[tokio::test]
async fn overlapping_joins_succeed_at_their_first_attempt() {
    let cluster = TestCluster::with_voters(1).await;
    let leader = cluster.coordinator(0);
    let mut hosts = [TestHost::new(), TestHost::new(), TestHost::new()];
    for host in &mut hosts {
        host.start(TOKEN).await;
        host.coordinator().0.peers.set_cluster(leader.cluster().unwrap());
    }

    let members = hosts.iter().map(TestHost::coordinator);
    let joins = members.map(|member| leader.add_member(member.member(), member.local_member(), true));
    for joined in join_all(joins).await {
        joined.unwrap();
    }

    assert_eq!(voter_sets(leader).len(), 1);
    assert_eq!(voter_sets(leader)[0].len(), 4);
}

#[tokio::test]
async fn repeated_join_changes_no_membership() {
    let cluster = TestCluster::with_voters(2).await;
    let leader = cluster.coordinator(cluster.leader().await);
    let before = leader.metrics().membership_config;

    cluster.coordinator(1).join(&[cluster.hosts[0].address()], true).await.unwrap();

    assert_eq!(leader.metrics().membership_config, before);
}
