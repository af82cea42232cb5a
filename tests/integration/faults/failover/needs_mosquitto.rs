//! An MQTT source takes its session along when it moves to another host.

use std::{collections::BTreeSet, fs};

use kailash_test_support::site::{mosquitto, mosquitto_pub};
use serde_json::{Value as Json, json};

use super::scenario::{FLOW, FlowParts, FlowScenario, SETTINGS, host_name};
use crate::faults::harness::{Launcher, TestCluster};

/// Waits until the source runs on `host`, and has a standby that could take over.
async fn wait_for_source_on(scenario: &FlowScenario, host: usize) {
    let is_settled = |parts: &FlowParts| {
        parts.get("read").is_some_and(|part| {
            part.host == Some(host_name(host)) && part.standbys.values().any(|state| state == "in_sync")
        })
    };
    scenario.wait_for_parts("the source has its host and a standby", is_settled).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn session_follows_its_source_through_a_migration_and_a_failover() {
    let (broker, address) = mosquitto();
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log.jsonl");
    let source = json!({"broker": format!("mqtt://{address}"), "topics": "doors"});
    let nodes = json!({
        "read": {"type": "MQTTSubscribe", "config": source},
        "log": {"type": "JSONLinesWriter", "from": "read", "config": {"file_path": log, "append": true}},
    });
    let wait_for_message = async |scenario: &FlowScenario, payload: &str| {
        let has_payload =
            |line: &str| serde_json::from_str::<Json>(line).is_ok_and(|row| row["payload"] == payload);
        let is_logged = async || fs::read_to_string(&log).ok()?.lines().any(has_payload).then_some(());
        scenario.wait_until(&format!("`{payload}` is logged"), is_logged).await;
    };

    // The retained message shows that the source has subscribed.
    mosquitto_pub(&address, "doors", "retained", &["--retain"]);
    let mut scenario =
        FlowScenario::new(TestCluster::with(3, |_| Launcher::default(), &SETTINGS).await, 1).await;
    let place = json!({"read": {"prefer": [host_name(0)]}, "log": {"prefer": [host_name(2)]}});
    scenario.deploy(&json!({"format": "2.0", "name": FLOW, "nodes": nodes}), &place).await;
    wait_for_message(&scenario, "retained").await;
    wait_for_source_on(&scenario, 0).await;

    let plan = scenario.plan("read", (0, 1), None).await;
    scenario.command(0, &plan, "execute").await.unwrap();
    mosquitto_pub(&address, "doors", "during the move", &[]);
    assert_eq!(scenario.wait_for_end(&plan).await["phase"], "completed");
    wait_for_message(&scenario, "during the move").await;
    wait_for_source_on(&scenario, 1).await;

    // No host runs the source until the lease of this one has expired.
    scenario.cluster.hosts[1].kill().await;
    mosquitto_pub(&address, "doors", "without a host", &[]);
    wait_for_message(&scenario, "without a host").await;

    let broker_log = broker.log();
    let connections = broker_log.lines().filter(|line| line.contains("New client connected"));
    let ids: Vec<&str> =
        connections.flat_map(str::split_whitespace).filter(|word| word.starts_with("kailash-")).collect();
    assert!(ids.len() >= 3, "{broker_log}");
    assert_eq!(BTreeSet::from_iter(ids).len(), 1, "{broker_log}");
}
