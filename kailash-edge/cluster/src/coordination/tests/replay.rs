//! Tests of stale reads on a member that starts again without a majority.

use kailash_core::{Value, log::Disk};

use super::{
    TestCluster,
    cluster::TOKEN,
    group::{get, put},
};
use crate::coordination::{Consistency::StaleOk, state::Command};

/// Returns three killed members. The second one has served the entry `recipe` and the lease `press`.
async fn killed_cluster() -> TestCluster {
    let mut cluster = TestCluster::with_voters(3).await;
    let member = cluster.coordinator(1);
    member.propose(put("recipe", 7)).await.unwrap();
    member
        .propose(Command::Acquire { lease: "press".into(), holder: "ada".into(), ttl: 600_000 })
        .await
        .unwrap();
    member.catch_up().await.unwrap();

    for index in [1, 2, 0] {
        cluster.hosts[index].crash().await;
    }
    cluster
}

#[tokio::test]
async fn restarted_member_serves_its_entries_without_a_majority() {
    let mut cluster = killed_cluster().await;

    cluster.hosts[1].start(TOKEN).await;

    let member = cluster.coordinator(1);
    assert_eq!(get(member, "recipe", StaleOk).await, Some(Value::Int(7)));
    assert_eq!(get(member, "other", StaleOk).await, None);
    assert_eq!(member.list("rec", "", 10, StaleOk).await.unwrap().value.len(), 1);
    assert!(member.holder("press", StaleOk).await.unwrap().value.is_some());
}

#[tokio::test]
async fn member_that_has_lost_its_commit_mark_denies_nothing_until_it_reaches_a_majority() {
    let mut cluster = killed_cluster().await;
    cluster.hosts[1].disk.remove("committed").unwrap();

    cluster.hosts[1].start(TOKEN).await;

    let member = cluster.coordinator(1);
    assert_eq!(member.get("recipe", StaleOk).await.unwrap_err().code(), "coordinate.behind");
    assert_eq!(member.list("", "", 10, StaleOk).await.unwrap_err().code(), "coordinate.behind");
    assert_eq!(member.holder("press", StaleOk).await.unwrap_err().code(), "coordinate.behind");
    assert_eq!(member.leases("", "", 10, StaleOk).await.unwrap_err().code(), "coordinate.behind");

    cluster.hosts[0].start(TOKEN).await;
    cluster.leader().await;
    cluster.coordinator(1).catch_up().await.unwrap();
    assert_eq!(get(cluster.coordinator(1), "recipe", StaleOk).await, Some(Value::Int(7)));
    assert_eq!(get(cluster.coordinator(1), "other", StaleOk).await, None);
}
