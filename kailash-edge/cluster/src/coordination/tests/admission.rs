//! Tests of the attributes that a cluster requires of its members.

use std::collections::BTreeSet;

use super::{TestCluster, TestHost, cluster::TOKEN};

#[tokio::test]
async fn host_outside_a_required_zone_receives_no_entry() {
    let cluster = TestCluster::with_voters(1).await;
    cluster.coordinator(0).require_zone("GDPR").await.unwrap();
    cluster.coordinator(0).require_collectors().await.unwrap();
    let seeds = [cluster.hosts[0].address()];
    let mut host = TestHost::new();
    host.start(TOKEN).await;
    assert_eq!(host.coordinator().join(&seeds, false).await.unwrap_err().code(), "coordinate.ineligible");
    assert_eq!(host.coordinator().metrics().last_log_index, None);

    host.crash().await;
    host.zones.push("gdpr".into());
    host.start(TOKEN).await;
    host.coordinator().join(&seeds, false).await.unwrap();
}

#[tokio::test]
async fn member_counts_as_a_collector_only_once_it_declares_so() {
    let cluster = TestCluster::with_voters(2).await;
    let replicas = BTreeSet::from([cluster.coordinator(0).host()]);
    let member = cluster.coordinator(1);
    member.catch_up().await.unwrap();
    assert!(!member.has_only_collectors(&replicas).await.unwrap());
    member.declare_collector().await.unwrap();
    assert!(member.has_only_collectors(&replicas).await.unwrap());
}

#[tokio::test]
async fn requirement_waits_for_an_admission_in_progress() {
    let cluster = TestCluster::with_voters(1).await;
    let leader = cluster.coordinator(0);
    let admission = leader.begin_admission(&leader.local_member()).await.unwrap();
    let mut requirement = std::pin::pin!(leader.require_zone("gdpr"));
    let later_write = async {
        leader.declare_collector().await.unwrap();
        leader.catch_up().await.unwrap();
    };
    tokio::select! {
        biased;
        _ = &mut requirement => panic!("the requirement has overtaken the admission"),
        () = later_write => drop(admission),
    }
    requirement.await.unwrap();
}
