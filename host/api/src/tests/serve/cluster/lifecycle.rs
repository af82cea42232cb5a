//! The lifecycle states of hosts, as the other members see them.

use std::time::{Duration, Instant};

use kailash_test_support::{free_address, wait::Wait};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, has_lifecycle, listen, start_three, stop};

#[tokio::test(flavor = "multi_thread")]
async fn stopping_host_is_seen_as_draining_and_then_terminated() {
    let data = tempfile::tempdir().unwrap();
    let mut members = start_three(&data).await;
    for host in ["edge-1", "edge-2", "edge-3"] {
        members[1].wait_for_cluster(has_lifecycle(host, "active")).await;
    }
    let host = members.remove(2).shutdown().await;
    members[0].wait_for_cluster(has_lifecycle("edge-3", "draining")).await;
    stop(host).await;
    members[0].wait_for_cluster(has_lifecycle("edge-3", "terminated")).await;
    let restarted = TestServer::member(&data, "edge-3", &[listen(&free_address())]).await;
    members[0].wait_for_cluster(has_lifecycle("edge-3", "active")).await;
    drop(restarted);
}

/// Waits until the leader has an alert about `host`, or has none if `is_expected` is false. Returns the alert.
async fn wait_for_alert(members: &[TestServer], host: &str, is_expected: bool) -> Json {
    let wait = Wait::new(if is_expected { "an alert" } else { "the end of an alert" });
    loop {
        for member in members {
            if member.cluster_get("").await.1["role"] != "leader" {
                continue;
            }
            let path = member.url("/monitor/alerts?active=true&severity=critical");
            let body: Json = member.client.get(path).send().await.unwrap().json().await.unwrap();
            let alerts = body["alerts"].as_array().unwrap();
            let alert = alerts.iter().find(|alert| alert["edge_node"] == host);
            if alert.is_some() == is_expected {
                return alert.cloned().unwrap_or_default();
            }
        }
        wait.pause(&host).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_raises_an_alert_for_an_unreachable_host_until_it_returns() {
    let data = tempfile::tempdir().unwrap();
    let mut members = start_three(&data).await;
    members[1].wait_for_cluster(has_lifecycle("edge-3", "active")).await;
    wait_for_alert(&members, "edge-3", false).await;
    members.remove(2).stop_host().await;
    let raised = wait_for_alert(&members, "edge-3", true).await;
    assert_eq!((&raised["metric_type"], &raised["current_value"]), (&json!("availability"), &json!(0.0)));
    members.push(TestServer::member(&data, "edge-3", &[listen(&free_address())]).await);
    wait_for_alert(&members, "edge-3", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_a_host_stops_and_starts_without_waiting_for_one() {
    let data = tempfile::tempdir().unwrap();
    let first = free_address();
    let member = TestServer::member(&data, "edge-1", &[listen(&first)]).await;
    let join = format!("cluster.join=[\"{first}\"]");
    let other = TestServer::member(&data, "edge-2", &[listen(&free_address()), join]).await;
    member.wait_for_cluster(has_lifecycle("edge-2", "active")).await;
    other.stop_host().await;
    member.wait_for_cluster(|status| status["quorum"] == false).await;
    let started = Instant::now();
    member.stop_host().await;
    let restarted = TestServer::member(&data, "edge-1", &[listen(&first)]).await;
    let elapsed = started.elapsed();
    assert!(elapsed < Duration::from_secs(4), "the host waited for a majority: {elapsed:?}");
    assert!(has_lifecycle("edge-1", "active")(&restarted.wait_for_cluster(|_| true).await));
}
