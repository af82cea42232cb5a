//! The cluster rejects hosts with a wrong token, hosts of another cluster, and oversized proposals.

use serde_json::{Value as Json, json};

use super::harness::{Launcher, TestCluster};
use crate::http_client;

/// Writes a token to a file and returns the setting that refers to it.
fn token(root: &std::path::Path, name: &str, token: &str) -> String {
    let file = root.join(format!("{name}.token"));
    std::fs::write(&file, token).unwrap();
    format!("identity.cluster_token=file:{}", file.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn host_with_a_wrong_token_or_of_another_cluster_is_rejected() {
    let secrets = tempfile::tempdir().unwrap();
    let right = token(secrets.path(), "right", "the token of this cluster");
    let wrong = token(secrets.path(), "wrong", "guessed, and wrongly");
    let mut cluster = TestCluster::with(1, |_| Launcher::default(), &[&right]).await;
    let foreign = cluster.prepare(Launcher::default(), &[&wrong]).await;
    cluster.start(foreign);
    let log = cluster.hosts[foreign].wait_for_log("does not belong to the cluster").await;
    assert!(!log.contains("guessed") && !log.contains("the token"), "no secret is logged: {log}");
    // A host that has already bootstrapped another cluster.
    let mut other = TestCluster::with(1, |_| Launcher::default(), &[&right]).await;
    other.hosts[0].terminate().await;
    let moved = cluster.prepare(Launcher::default(), &[&right]).await;
    std::fs::rename(other.hosts[0].data.join("cluster"), cluster.hosts[moved].data.join("cluster")).unwrap();
    cluster.start(moved);
    cluster.hosts[moved].wait_for_log("does not belong to the cluster").await;
    let (status, _) = cluster.hosts[0].wait_for_status("a majority", |status| status["quorum"] == true).await;
    assert_eq!(status["members"].as_array().unwrap().len(), 1, "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_and_unknown_operations_are_rejected_without_data_loss() {
    let mut cluster = TestCluster::new(1).await;
    let http = http_client::new();
    let url = cluster.hosts[0].url.clone();
    let put = |key: &str, value: Json| {
        http.put(format!("{url}/cluster/map/{key}")).json(&json!({ "value": value })).send()
    };
    put("small", json!(1)).await.unwrap().error_for_status().unwrap();
    let refused = put("large", json!("x".repeat(2 << 20))).await.unwrap();
    assert_eq!(refused.status(), 413);
    let problem: Json = refused.json().await.unwrap();
    assert_eq!(problem["code"], "coordinate.too_large", "{problem}");
    for node in [
        json!({ "type": "EdgeCoordinationNode", "config": { "operation": "conquer", "coordination_group": "g" } }),
        json!({ "type": "EdgeStateMachine", "config": { "operation": "guess", "state_id": "s" } }),
    ] {
        let run = json!({ "workflow": { "nodes": { "n": node } } });
        let refused = http.post(format!("{url}/execute")).json(&run).send().await.unwrap();
        assert!(refused.status().is_client_error(), "{}", refused.text().await.unwrap());
    }
    assert_eq!(cluster.converged_entries().await.len(), 1);
}
