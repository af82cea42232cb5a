//! The program with an OPC UA server.

use std::process::Command;

use kailash_test_support::{
    free_address,
    site::{mosquitto, python_server},
};
use serde_json::{Value, json};

use super::{Folder, append, probe::probe, recipe, sources::logging_flow, start, wait_for};

#[test]
fn probed_node_runs_and_the_recipe_publishes_what_a_flow_has_written() {
    let address = free_address();
    let _oven = python_server("opcua", &[&address]);
    let folder = Folder::new();
    let output = probe(&folder, &["opcua", &address, "--security", "none", "--count", "5"]);
    assert!(output.err.contains("230.1") && output.err.contains("there are more"), "{output:?}");
    let results = folder.kailash(&["run", "probed.yaml", "--json"]).json();
    assert_eq!(results["results"]["machine"]["readings"].as_array().map(Vec::len), Some(5), "{results}");

    let (_broker, broker) = mosquitto();
    let variables = [format!("server={address}"), format!("broker=mqtt://{broker}")];
    let bridge = recipe("oven");
    let flow = start(&bridge, &["--var", &variables[0], "--var", &variables[1], "--var", "security=none"]);
    let read = json!({"type": "JSONLinesReader", "config": {"file_path": "in.jsonl", "follow": true}});
    let config =
        json!({"address": address, "security": "none", "variables": {"setpoint": "ns=2;s=Setpoint"}});
    let nodes = json!({"read": read, "write": {"type": "OPCUAWrite", "from": "read", "config": config}});
    folder.write("flow.yaml", json!({"format": "2.0", "nodes": nodes}).to_string());
    append(&folder, "in.jsonl", "{\"setpoint\": 170}\n{\"setpoint\": \"hot\"}\n{\"setpoint\": 180.5}\n");
    let _writer = start(&folder, &[]);
    wait_for(&flow, "the broker has the last setpoint", || {
        let url = format!("mqtt://{broker}/plant/oven/setpoint");
        let retained =
            Command::new("mosquitto_sub").args(["-L", &url, "-C", "1", "-W", "1"]).output().unwrap();
        serde_json::from_slice::<Value>(&retained.stdout).is_ok_and(|reading| reading["value"] == 180.5)
    });
}

#[test]
fn each_gap_in_the_changes_is_marked_when_the_server_is_killed_or_cut_off() {
    let address = free_address();
    let config = json!({
        "address": address, "security": "none", "variables": {"count": "nsu=urn:example:oven;s=Count"},
        "every": "10ms", "queue_size": 100_000, "timeout": "2s",
    });
    let folder = logging_flow(&json!({"type": "OPCUARead", "config": config}));
    let counts = || Vec::from_iter(folder.logged("out").iter().map(|reading| reading["value"].as_u64()));
    let is_bad = || counts().last() == Some(&None);
    let is_counting = || counts().iter().rev().take_while(|count| count.is_some()).count() >= 100;

    let mut oven = python_server("opcua", &[&address]);
    let mut flow = start(&folder, &[]);
    wait_for(&flow, "changes are logged", is_counting);
    oven.signal("-STOP");
    wait_for(&flow, "the silence is noticed", || is_bad() && flow.log().contains("does not answer"));
    oven.signal("-CONT");
    wait_for(&flow, "the server answers again", is_counting);
    oven.kill_and_wait();
    wait_for(&flow, "the kill is noticed", is_bad);
    let _oven = python_server("opcua", &[&address]);
    wait_for(&flow, "the server is back", is_counting);
    flow.kill_and_wait();
    let before = counts();
    for pair in before.windows(2) {
        assert!(
            pair[0].zip(pair[1]).map_or(pair[0] != pair[1], |(count, next)| next == count + 1),
            "{pair:?}"
        );
    }

    wait_for(&start(&folder, &[]), "the flow continues", || counts().len() >= before.len() + 100);
    assert!(
        counts()[before.len() - 1..]
            .windows(2)
            .all(|pair| pair[0].zip(pair[1]).is_none_or(|(count, next)| next > count))
    );
}
