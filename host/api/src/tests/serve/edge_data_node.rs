//! `EdgeData` in documents, on three hosts. Edge-1 and edge-2 are in the zone `gdpr`, and edge-3 is not.

use std::time::Duration;

use kailash_test_support::{free_address, wait::Wait};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::testing::{TestServer, listen};

const HOSTS: [&str; 3] = ["edge-1", "edge-2", "edge-3"];

#[tokio::test(flavor = "multi_thread")]
async fn edge_data_documents_share_entries_between_three_hosts() {
    let data = tempfile::tempdir().unwrap();
    let sites = start(&data).await;
    each_consistency_reads_the_write_of_another_host(&sites).await;
    replicate_and_sync_add_to_the_replication_factor(&sites).await;
    zoned_entries_stay_in_their_zone(&sites).await;
    sdk_document_writes_and_reads(&sites).await;
    site_works_without_a_majority(sites).await;
}

async fn start(data: &TempDir) -> [DataSite; 3] {
    let first = free_address();
    let zone = || "identity.zones=[\"gdpr\"]".to_owned();
    let join = || format!("cluster.join=[\"{first}\"]");
    let sites = [
        DataSite(TestServer::member(data, HOSTS[0], &[listen(&first), zone()]).await),
        DataSite(TestServer::member(data, HOSTS[1], &[listen(&free_address()), join(), zone()]).await),
        DataSite(TestServer::member(data, HOSTS[2], &[listen(&free_address()), join()]).await),
    ];
    // Each host that writes becomes a replica, also if the machine is too busy for the placer to choose it.
    let write = json!({"action": "write", "key": "ready", "data": true, "wait_for_replicas": 2});
    for site in &sites {
        site.outputs(&write).await;
    }
    for site in &sites {
        site.poll(&write, |outputs| outputs["replication_status"]["completed"] == 2).await;
    }
    sites
}

struct DataSite(TestServer);

impl DataSite {
    async fn execute(&self, document: Json) -> Json {
        self.0.post("/execute", &json!({"workflow": document})).await.1
    }

    /// Runs a document with one node, and returns the outputs of that node, also those that report a failure.
    async fn outputs(&self, config: &Json) -> Json {
        let mut config = config.clone();
        config["fail_on_error"] = json!(false);
        let response = self
            .execute(json!({"format": "1.0", "nodes": {"n": {"type": "EdgeData", "config": config}}}))
            .await;
        assert_eq!(response["status"], "completed", "{config}: {response}");
        response["outputs"]["n"].clone()
    }

    /// Runs an action that must succeed. Its timeout allows for a busy machine.
    async fn run(&self, mut config: Json) -> Json {
        config["timeout_ms"] = json!(60_000);
        let outputs = self.outputs(&config).await;
        assert_eq!(outputs["success"], true, "{config}: {outputs}");
        outputs
    }

    /// Repeats an action until its outputs satisfy `condition`.
    async fn poll(&self, config: &Json, condition: impl Fn(&Json) -> bool) -> Json {
        let outputs = async || self.outputs(config).await;
        Wait::new(&config.to_string()).within(Duration::from_secs(120)).value(outputs, condition).await
    }
}

#[track_caller]
fn assert_outputs(outputs: &Json, expected: &Json) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&outputs[name], value, "`{name}` in {outputs}");
    }
}

async fn each_consistency_reads_the_write_of_another_host([first, second, third]: &[DataSite; 3]) {
    let write = |consistency: &str| json!({"action": "write", "key": consistency, "data": {"n": 1}, "consistency": consistency});
    let expected = json!({"data": {"n": 1}, "version": 1, "written_by": "edge-1", "edge": "edge-3"});

    first.run(write("eventual")).await;
    assert_outputs(
        &third.poll(&json!({"key": "eventual"}), |outputs| outputs["success"] == true).await,
        &expected,
    );

    let token = &first.run(write("causal")).await["token"];
    assert_outputs(
        &third.run(json!({"key": "causal", "consistency": "causal", "token": token})).await,
        &expected,
    );

    first.run(write("bounded_staleness")).await;
    let bounded =
        json!({"key": "bounded_staleness", "consistency": "bounded_staleness", "staleness_threshold_ms": 0});
    assert_outputs(&third.run(bounded).await, &expected);

    assert_outputs(
        &first.run(write("strong")).await,
        &json!({"collection": "default.strong", "consistency": "strong"}),
    );
    let strong = json!({"key": "strong", "consistency": "strong"});
    assert_outputs(&third.run(strong.clone()).await, &expected);
    second.run(json!({"action": "update", "key": "strong", "data": {"m": 2}, "consistency": "strong"})).await;
    assert_outputs(&first.run(strong).await, &json!({"data": {"n": 1, "m": 2}, "version": 2}));
}

async fn replicate_and_sync_add_to_the_replication_factor([first, second, third]: &[DataSite; 3]) {
    let write = json!({
        "action": "write", "key": "single", "data": 1, "replication_factor": 1, "preferred_locations": ["edge-1"],
    });
    // The placer skips a busy host, which then has a replica only because it writes.
    let written = first.run(write).await;
    let status = &written["replication_status"];
    let others: u64 =
        ["pending", "completed", "failed"].iter().map(|name| status[name].as_u64().unwrap()).sum();
    assert!(others <= 1, "{written}");
    let read = json!({"key": "single", "consistency": "causal", "token": written["token"]});
    assert_eq!(third.run(read.clone()).await["data"], 1);

    let replicated =
        first.run(json!({"action": "replicate", "key": "single", "target_edges": &HOSTS[1..]})).await;
    let results = json!({"edge-2": true, "edge-3": true});
    assert_outputs(&replicated, &json!({"source_edge": "edge-1", "replication_results": results}));
    assert_outputs(&third.run(read).await, &json!({"data": 1, "edge": "edge-3"}));

    let synced = second.run(json!({"action": "sync", "keys": ["single", "absent"]})).await;
    assert_outputs(
        &synced["sync_results"]["single"],
        &json!({"status": "synced", "winner_edge": "edge-1", "winner_version": 1, "synced_edges": ["edge-1", "edge-3"]}),
    );
    assert_eq!(synced["sync_results"]["absent"], json!({"status": "not_found"}));
}

async fn zoned_entries_stay_in_their_zone([first, second, third]: &[DataSite; 3]) {
    let write = json!({"action": "write", "key": "patient", "data": "Ada", "compliance_zones": ["gdpr"]});
    assert_eq!(first.run(write.clone()).await["collection"], "default.gdpr");
    let read = json!({"key": "patient"});
    second.poll(&read, |outputs| outputs["data"] == "Ada").await;
    for config in [write, read] {
        let refused = third.outputs(&config).await;
        assert_outputs(&refused, &json!({"success": false, "code": "data.zone", "data": null}));
        assert!(refused["error"].as_str().unwrap().contains("not in the zone `gdpr`"), "{refused}");
    }
    let replicate =
        json!({"action": "replicate", "key": "patient", "target_edges": &HOSTS[1..], "timeout_ms": 60_000});
    let results = json!({"edge-2": true, "edge-3": false});
    let expected = json!({"success": false, "code": "data.zone", "replication_results": results});
    assert_outputs(&first.outputs(&replicate).await, &expected);
    assert_eq!(third.run(json!({"key": "eventual"})).await["data"], json!({"n": 1}));
}

/// The SDK writes the default of each parameter into its documents.
async fn sdk_document_writes_and_reads([.., third]: &[DataSite; 3]) {
    let node = |id: &str, action: &str, mut config: Json| {
        config["action"] = json!(action);
        config["consistency"] = json!("eventual");
        config["replication_factor"] = json!(3);
        config["staleness_threshold_ms"] = json!(5000);
        config["conflict_resolution"] = json!("last_write_wins");
        json!({"node_id": id, "node_type": "EdgeDataNode", "config": config, "position": [0.0, 100.0]})
    };
    let write = json!({"key": "sensor", "data": {"celsius": 21.5}, "enable_migration": true, "edge_strategy": "balanced"});
    let document = json!({
        "workflow_id": "sensor", "name": "sensor",
        "nodes": {"write": node("write", "write", write), "read": node("read", "read", json!({}))},
        "connections": [{"source_node": "write", "source_output": "key", "target_node": "read", "target_input": "key"}],
    });
    let response = third.execute(document).await;
    let expected =
        json!({"success": true, "key": "sensor", "data": {"celsius": 21.5}, "version": 1, "edge": "edge-3"});
    assert_outputs(&response["outputs"]["read"], &expected);
    assert!(response["outputs"]["read"]["latency_ms"].is_number(), "{response}");
}

async fn site_works_without_a_majority([first, second, third]: [DataSite; 3]) {
    let mut add = json!({"action": "add", "collection": "stock", "key": "bolts", "data": 1});
    first.run(add.clone()).await;
    first.run(json!({"action": "replicate", "collection": "stock", "target_edges": HOSTS})).await;
    for site in [third, second] {
        site.0.stop_host().await;
    }

    let written = first.run(json!({"action": "write", "key": "eventual", "data": 2})).await;
    assert_eq!(written["replication_status"]["completed"], 0, "{written}");
    assert_outputs(&first.run(json!({"key": "eventual"})).await, &json!({"data": 2, "version": 2}));
    assert_eq!(first.run(json!({"key": "strong"})).await["version"], 2);
    let bounded = json!({"key": "eventual", "consistency": "bounded_staleness", "staleness_threshold_ms": 0, "timeout_ms": 100});
    assert_outputs(&first.outputs(&bounded).await, &json!({"success": false, "code": "data.behind"}));
    let synced = first.outputs(&json!({"action": "sync", "keys": ["eventual"], "timeout_ms": 100})).await;
    assert_eq!(synced["success"], false, "{synced}");
    assert_outputs(&synced["sync_results"]["eventual"], &json!({"status": "failed", "synced_edges": []}));

    // The first attempt times out while it waits for the offline replicas, after it has counted.
    add["wait_for_replicas"] = json!(2);
    let node = json!({"type": "EdgeData", "config": add, "timeout_ms": 300, "retry": {"max_attempts": 3, "delay_ms": 1}});
    let response = first.execute(json!({"format": "1.0", "nodes": {"n": node}})).await;
    assert!(response.to_string().contains("edge_data.in_doubt"), "{response}");
    let read = json!({"collection": "stock", "key": "bolts"});
    assert_eq!(first.poll(&read, |outputs| outputs["data"] != 1).await["data"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn write_with_too_few_replicas_fails_unless_its_warning_is_read() {
    let site = DataSite(TestServer::new().await);
    let config =
        json!({"action": "write", "key": "k", "data": 1, "wait_for_replicas": 1, "timeout_ms": 1000});
    let nodes = json!({"n": {"type": "EdgeData", "config": config}});
    let reading = |output: &str| json!({"format": "2.0", "nodes": nodes, "outputs": {"read": output}});

    let failed = site.execute(reading("n.version")).await;
    assert!(failed.to_string().contains("edge.failed"), "{failed}");

    let accepted = site.execute(reading("n.warning")).await;
    assert_eq!(accepted["status"], "completed", "{accepted}");
}
