//! `EdgeMigration` and `EdgeAffinity` in workflow documents, on three hosts that run a placed flow.

mod affinity;
mod migration;

use std::{path::PathBuf, time::Duration};

use kailash_test_support::{folder::logged_items, free_address, wait::Wait};
use reqwest::Method;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::testing::{TestServer, listen};

/// Three hosts with the flow `ticks`: `clock` -> `count` -> `log`. All its nodes start on edge-1.
///
/// Edge-1 in Berlin and edge-2 in Paris are in the zone `gdpr` and have two licences each. Edge-3 in Tokyo has neither.
struct PlacedCluster {
    members: Vec<TestServer>,
    data: TempDir,
}

impl PlacedCluster {
    /// Starts the hosts, deploys the flow with additional rules for `clock` and `count`, and waits for its items.
    async fn start(clock_rules: Json, count_rules: Json) -> Self {
        let data = tempfile::tempdir().unwrap();
        let first = free_address();
        let mut members = Vec::new();
        for (id, latitude, longitude) in
            [("edge-1", 52.5, 13.4), ("edge-2", 48.9, 2.4), ("edge-3", 35.7, 139.7)]
        {
            let mut settings = vec![
                "placement.rebalance=false".to_owned(),
                "placement.report_cpu=false".to_owned(),
                format!("identity.location={{latitude={latitude}, longitude={longitude}}}"),
            ];
            if id == "edge-1" {
                settings.push(listen(&first));
            } else {
                settings.extend([listen(&free_address()), format!("cluster.join=[\"{first}\"]")]);
            }
            if id != "edge-3" {
                settings.extend(
                    ["identity.zones=[\"gdpr\"]", "identity.capacity={licences=2}"].map(str::to_owned),
                );
            }
            members.push(TestServer::member(&data, id, &settings).await);
        }
        let cluster = Self { members, data };
        let has_three_profiles = |outputs: &Json| {
            let hosts = outputs["hosts"].as_array().into_iter().flatten();
            hosts.filter(|host| host["location"].is_object() && host["unavailable"].is_null()).count() == 3
        };
        poll(async || cluster.affinity(json!({"operation": "list_hosts"})).await, has_three_profiles).await;
        cluster.deploy(clock_rules, count_rules).await;
        cluster.assert_serves("edge-1").await;
        cluster
    }

    async fn deploy(&self, clock_rules: Json, count_rules: Json) {
        let on_first = || json!({"prefer": ["edge-1"]});
        let document = json!({
            "format": "1.1", "name": "ticks",
            "nodes": {
                "clock": {"type": "Timer", "config": {"every": 0.02}},
                "count": {"type": "Counter"},
                "log": {"type": "JSONLinesLog", "config": {"folder": self.log_folder()}},
            },
            "connections": [
                {"from": "clock.ticks", "to": "count.data", "stream": "durable"},
                {"from": "count.counts", "to": "log.data", "stream": "durable"},
            ],
            "place": {
                "clock": merged(on_first(), clock_rules),
                "count": merged(on_first(), count_rules),
                "log": {"hosts": ["edge-1"], "standbys": 0},
            },
        });
        self.expect_success(Method::POST, "/workflows", &document).await;
        self.expect_success(Method::PUT, "/flows/ticks", &json!({})).await;
    }

    /// Sends a request to edge-1.
    async fn expect_success(&self, method: Method, path: &str, body: &Json) -> Json {
        self.members[0].succeed(method, path, body).await
    }

    /// Runs a document on edge-3, which has no workload of its own, and returns the response.
    async fn execute(&self, document: Json) -> Json {
        self.members[2].post("/execute", &json!({"workflow": document})).await.1
    }

    /// Runs a document with one node, and returns the outputs of that node.
    async fn run(&self, node_type: &str, config: Json) -> Json {
        let response = self.execute(document(node_type, &config)).await;
        assert_eq!(response["status"], "completed", "{config}: {response}");
        response["outputs"]["n"].clone()
    }

    /// Ignores the load, because the hosts share their machine with other tests.
    async fn affinity(&self, config: Json) -> Json {
        self.run("EdgeAffinity", merged(config, json!({"ignore_load": true}))).await
    }

    /// Checks that `count` runs on `host`, that new items reach the log, and that none was lost, doubled or reordered.
    async fn assert_serves(&self, host: &str) {
        let flow = async || self.expect_success(Method::GET, "/flows/ticks", &Json::Null).await;
        poll(flow, |flow| flow["hosts"]["count"] == host).await;
        let before = logged_items(&self.log_folder()).len();
        let mut items = Vec::new();
        let length = async || {
            items = logged_items(&self.log_folder());
            json!(items.len())
        };
        poll(length, |length| length.as_u64() > Some(before as u64 + 10)).await;
        let counts: Vec<_> = items.iter().map(|item| item["count"].as_u64().unwrap()).collect();
        assert_eq!(counts, (1..=items.len() as u64).collect::<Vec<_>>());
        // The timer skips ticks under load, so only their order is certain.
        assert!(items.is_sorted_by(|a, b| a["tick"].as_u64() < b["tick"].as_u64()), "{items:?}");
    }

    fn log_folder(&self) -> PathBuf {
        self.data.path().join("log")
    }

    /// Stops the flow before its folders are deleted.
    async fn stop(self) {
        self.expect_success(Method::POST, "/flows/ticks/stop", &json!({})).await;
    }
}

/// Returns a document with the one node `n`, which reports a refusal in its outputs.
fn document(node_type: &str, config: &Json) -> Json {
    let config = merged(config.clone(), json!({"fail_on_error": false}));
    json!({"format": "1.0", "nodes": {"n": {"type": node_type, "config": config}}})
}

fn merged(mut base: Json, extra: Json) -> Json {
    let Json::Object(extra) = extra else { panic!("{extra} is not a map") };
    base.as_object_mut().unwrap().extend(extra);
    base
}

/// Returns the first result of `read` that satisfies `condition`.
async fn poll(read: impl AsyncFnMut() -> Json, condition: impl Fn(&Json) -> bool) -> Json {
    Wait::new("a state of the cluster").within(Duration::from_secs(120)).value(read, condition).await
}
