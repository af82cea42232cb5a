//! The placed flow gets other nodes and links while it runs, and while hosts die.

use reqwest::Method;
use serde_json::{Value as Json, json};

use super::scenario::{FLOW, FlowScenario, spread_over_hosts};

/// Returns the document in which the filter `plausible` comes before the counter, and that is called `tally`.
fn with_filter(scenario: &FlowScenario, version: u64) -> Json {
    let mut document = scenario.document(version, 2_500);
    let nodes = document["nodes"].as_object_mut().unwrap();
    let mut counter = nodes.remove("count").unwrap();
    counter["flow"] = json!({ "former_id": "count" });
    nodes.insert("tally".into(), counter);
    nodes.insert("plausible".into(), json!({ "type": "Filter", "config": { "condition": "tick > 0" } }));

    let links = document["connections"].as_array_mut().unwrap();
    links[1]["to"] = json!("plausible.data");
    links[2]["from"] = json!("tally.counts");
    links
        .push(json!({ "from": "plausible.filtered_data", "to": "tally.data", "stream": links[1]["stream"] }));
    document
}

/// Registers `document` at `host`, and deploys it there without any rules.
async fn change(scenario: &FlowScenario, host: usize, document: &Json) -> Result<Json, Json> {
    let name = document["name"].as_str().unwrap();
    scenario.request(host, Method::PUT, &format!("/workflows/{name}"), Some(document)).await.unwrap();
    scenario.request(host, Method::PUT, &format!("/flows/{name}"), Some(&json!({ "place": {} }))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn change_and_its_undoing_keep_the_counts_and_repeat_nothing() {
    let (scenario, before) = FlowScenario::on_three_hosts().await;

    let mut by_tick = with_filter(&scenario, 2);
    by_tick["nodes"]["tally"]["config"]["key"] = json!("tick");
    let refusal = change(&scenario, 0, &by_tick).await.unwrap_err();
    assert!(refusal.to_string().contains("state_version"), "{refusal}");

    change(&scenario, 0, &with_filter(&scenario, 2)).await.unwrap();
    let after = scenario.settle().await;
    assert_eq!(scenario.server.history().version(), 2);
    assert_eq!(after["tally"].host, before["count"].host);

    let mut renamed = with_filter(&scenario, 2);
    renamed["format"] = json!("2.0");
    renamed["name"] = json!("beats");
    renamed["former_name"] = json!(FLOW);
    change(&scenario, 1, &renamed).await.unwrap();
    scenario.wait_for_new_tick().await;
    let former = scenario.request(1, Method::GET, &format!("/flows/{FLOW}"), None).await;
    assert_eq!(former.unwrap_err()["code"], "flow.unknown");

    scenario.deploy(&scenario.document(3, 2_500), &spread_over_hosts()).await;
    scenario.settle().await;
    assert_eq!(scenario.server.history().version(), 3);
    assert_eq!(scenario.repeats(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn change_completes_with_the_waiting_items_although_the_host_that_has_begun_it_dies() {
    let (mut scenario, before) = FlowScenario::on_three_hosts().await;
    let victim = before["effect"].owner();
    let responses = std::sync::Arc::clone(&scenario.server.responses).write_owned().await;
    let is_full = async || {
        let flow = scenario.request(0, Method::GET, &format!("/flows/{FLOW}"), None).await.ok()?;
        flow["nodes"]
            .as_array()?
            .iter()
            .find(|node| node["node"] == "effect" && node["waiting"] == 8)
            .map(drop)
    };
    scenario.wait_until("the link to the effect is full", is_full).await;

    // The effect is in a call, so the change waits for it after the source has stopped.
    let document = with_filter(&scenario, 2);
    tokio::select! {
        answer = change(&scenario, victim, &document) => panic!("the change has not waited: {answer:?}"),
        _ = scenario.wait_for_parts("the source has stopped", |parts| parts["clock"].version.is_none()) => {}
    }
    scenario.cluster.hosts[victim].kill().await;
    drop(responses);

    scenario.wait_for_parts("the new version counts", |parts| parts.contains_key("tally")).await;
    scenario.wait_for_failover().await;
    assert_eq!(scenario.server.history().version(), 2);
    assert_eq!(scenario.repeats(), 1, "only the interrupted call is repeated, with its idempotency key");
}
