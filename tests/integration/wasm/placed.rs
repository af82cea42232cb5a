//! `WebAssembly` as a node of a placed flow.

use kailash_test_support::wait::block_until;
use serde_json::{Value, json};

use crate::{
    http_client,
    wasm::{
        COUNT, assert_counted, command,
        harness::{Launcher, TestCluster},
        output_of,
        support::Folder,
    },
};

// The links between the hosts run on the test's executor, while the test itself blocks.
#[tokio::test(flavor = "multi_thread")]
async fn placed_node_fetches_its_artifact_and_moves_with_its_keyed_state() {
    let cluster = TestCluster::with(
        2,
        |_| Launcher::default(),
        &["placement.rebalance=false", "placement.report_cpu=false"],
    )
    .await;
    let folder = Folder::with("count.wat", COUNT);
    let attempt =
        |arguments: &[&str]| output_of(command(&folder, arguments).env("KAILASH_URL", &cluster.hosts[0].url));
    let kailash = |arguments: &[&str]| {
        let output = attempt(arguments);
        assert_eq!(output.code, 0, "{output:?}\n{}\n{}", cluster.hosts[0].log(), cluster.hosts[1].log());
        output
    };
    block_until("both hosts can take nodes", || attempt(&["place", "hosts"]).out.contains("edge-2"));

    // Only the first host has the artifact.
    let hash = kailash(&["artifact", "put", "count.wat"]).out.trim().to_owned();
    let link = |from: &str, to: &str| json!({"from": from, "to": to, "stream": "durable"});
    let document = json!({
        "format": "1.0",
        "name": "ticks",
        "nodes": {
            "clock": {"type": "Timer", "config": {"every": 0.02}},
            "key": {"type": "Expression", "config": {"expression": "{'tick': item.tick, 'key': item.tick % 3}"}},
            "count": {"type": "WebAssembly", "config": {"artifact": hash, "state": {"key": "key"}}},
            "log": {"type": "JSONLinesLog", "config": {"folder": folder.path("out")}},
        },
        "connections": [link("clock.ticks", "key.item"), link("key.result", "count.data"), link("count.result", "log.data")],
    });
    folder.write("ticks.json", document.to_string());
    let places = ["clock", "key", "count", "log"].map(|node| format!("--place={node}=edge-1"));
    kailash(&[&["flow", "deploy", "ticks.json"], &places.each_ref().map(String::as_str)[..]].concat());
    let logs_more = |count: usize| {
        let goal = folder.logged_count("out") + count;
        block_until("more items are logged", || folder.logged_count("out") >= goal);
    };
    logs_more(10);

    kailash(&["migrate", "ticks/count", "--to", "edge-2"]);
    logs_more(30);
    let url = format!("{}/flows/ticks", cluster.hosts[0].url);
    let flow: Value = http_client::new().get(url).send().await.unwrap().json().await.unwrap();
    let part = flow["parts"].as_array().unwrap().iter().find(|part| part["name"] == "count").unwrap();
    assert_eq!(part["host"], "edge-2", "{flow:#}");
    assert_counted(&folder.logged("out"), "tick", 3);
}
