//! Membership changes while clients are active and other members fail (C12).

use serde_json::Value as Json;

use super::harness::{Launcher, LinkFault, TestCluster, Workload};
use crate::http_client;

fn voters(status: &Json) -> usize {
    status["members"]
        .as_array()
        .map_or(0, |members| members.iter().filter(|member| member["voter"] == true).count())
}

async fn remove(cluster: &TestCluster, index: usize, via: usize) {
    let url = format!("{}/cluster/members/{}", cluster.hosts[via].url, cluster.hosts[index].name);
    let response = http_client::new().delete(url).send().await.unwrap();
    assert_eq!(response.status(), 204, "{}", response.text().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_added_replaced_and_removed_while_others_fail() {
    let mut cluster = TestCluster::new(3).await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    clients.wait_for_responses(100).await;
    // A fourth host joins. The leader dies permanently and is removed.
    let fourth = cluster.add(Launcher::default(), &[]).await;
    let leader = cluster.leader().await;
    cluster.hosts[leader].kill().await;
    println!("a write {:?} after the leader of four was killed", clients.time_to_next_write().await);
    remove(&cluster, leader, fourth).await;
    clients.wait_for_responses(100).await;
    // A host joins while a link is cut.
    let leader = cluster.leader().await;
    let other = (0..3).find(|index| *index != leader && cluster.hosts[*index].has_child()).unwrap();
    cluster.links.set(LinkFault::CUT, [(leader, other), (other, leader)]);
    let fifth = cluster.add(Launcher::default(), &[]).await;
    clients.wait_for_responses(50).await;
    assert!(cluster.links.heal() > 0, "the partition blocked traffic");
    cluster.converge().await;
    // A learner joins: it replicates all data but does not count towards a majority.
    let learner = cluster.add(Launcher::default(), &["cluster.voter=false"]).await;
    let (status, _) =
        cluster.hosts[learner].wait_for_status("a learner", |status| status["role"] == "learner").await;
    assert_eq!(voters(&status), 4, "{status}");
    clients.wait_for_responses(50).await;
    // The leader is removed while it leads, and stops.
    let leader = cluster.leader().await;
    remove(&cluster, leader, leader).await;
    println!("first write {:?} after the leader was removed", clients.time_to_next_write().await);
    cluster.hosts[leader].kill().await;
    clients.wait_for_responses(50).await;
    let (status, _) = cluster.hosts[fifth]
        .wait_for_status("four members", |status| {
            status["members"].as_array().is_some_and(|members| members.len() == 4)
        })
        .await;
    assert_eq!(status["quorum"], true);
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_host_joins_again_after_losing_its_disk() {
    let mut cluster = TestCluster::new(3).await;
    let has_three_voters = |status: &Json| voters(status) == 3 && status["quorum"] == true;
    let (before, _) = cluster.hosts[0].wait_for_status("three voters", has_three_voters).await;
    cluster.converge().await;
    let clients = Workload::start(cluster.hosts.iter().map(|host| host.url.clone()), 6);
    clients.wait_for_responses(50).await;
    cluster.hosts[0].kill().await;
    std::fs::remove_dir_all(&cluster.hosts[0].data).unwrap();
    cluster.restore_bootstrap_wait();
    cluster.start(0);
    let (after, _) = cluster.hosts[0].wait_for_status("a majority", |status| status["quorum"] == true).await;
    assert_eq!(after["cluster"], before["cluster"]);
    assert_ne!(after["member"], before["member"]);
    let lost = before["member"].as_str().unwrap();
    let is_replaced = |status: &Json| voters(status) == 3 && !status["members"].to_string().contains(lost);
    cluster.hosts[0].wait_for_status("three voters without the lost member", is_replaced).await;
    clients.wait_for_responses(50).await;
    println!("{} operations, linearizable", clients.check().await);
    cluster.converged_entries().await;
}
