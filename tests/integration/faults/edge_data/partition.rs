//! A host that is cut off from the others, and restarts in that state.

use reqwest::Method;
use serde_json::{Value as Json, json};

use super::scenario::{DataScenario, HOSTS, refusal, send, succeeds, versions};
use crate::faults::harness::TestCluster;

const MINORITY: usize = 2;

/// Checks that the minority refuses each read whose guarantee needs the others. `token` is of a write on their side.
async fn assert_guarantees_are_refused(scenario: &DataScenario, token: &Json) {
    let read = |entry: &str| scenario.entry(MINORITY, Method::GET, entry).query(&[("timeout_ms", "200")]);
    let stale = read("products/bolt?consistency=bounded_staleness&max_staleness_ms=1");
    let causal = read("products/bolt?consistency=causal").query(&[("token", token.as_str().unwrap())]);
    let (.., (status, problem)) = tokio::join!(
        refusal(stale, 503, "data.behind"),
        refusal(causal, 503, "data.behind"),
        refusal(read("products/bolt?consistency=strong"), 503, "data.behind"),
        send(read("invoices/1?consistency=strong")),
    );
    let code = problem["code"].as_str().unwrap_or_default();
    assert!(code.starts_with("coordinate."), "a strong entry needs a majority: {status} {problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_host_restarts_works_alone_and_converges_after_healing() {
    let mut scenario = DataScenario::new(TestCluster::new(3).await).await;
    scenario.define("products", json!({})).await;
    scenario.define("stock", json!({ "merge": "counter" })).await;
    scenario.define("invoices", json!({ "strong": true })).await;
    scenario.put(0, "products/bolt", json!("original")).await;
    scenario.patch(0, "stock/bolt", json!({ "add": 100 })).await;
    scenario.put(0, "invoices/1", json!("open")).await;
    scenario.converge(&["products", "stock"]).await;
    for entry in ["products/bolt", "invoices/1"] {
        scenario.read(MINORITY, &format!("{entry}?consistency=strong")).await;
    }

    scenario.isolate(MINORITY);
    let foreign = scenario.put(0, "products/bolt", json!("majority")).await;
    scenario.patch(1, "stock/bolt", json!({ "add": -10 })).await;
    let own = scenario.put(MINORITY, "products/bolt", json!("minority")).await;
    assert_eq!(own["replication"]["completed"], 0, "{own}");
    scenario.patch(MINORITY, "stock/bolt", json!({ "add": -1 })).await;
    // The last round is old enough for one bound, and recent enough for the other.
    let bounded = "products/bolt?consistency=bounded_staleness&timeout_ms=200&max_staleness_ms";
    refusal(scenario.entry(MINORITY, Method::GET, &format!("{bounded}=1")), 503, "data.behind").await;
    assert_eq!(scenario.read(MINORITY, &format!("{bounded}=600000")).await["value"], "minority");

    scenario.restart(MINORITY).await;
    scenario.wait_for(MINORITY, "/cluster", |status| status["quorum"] == false).await;
    assert_eq!(scenario.read(MINORITY, "stock/bolt").await["value"], 99);
    let causal = |host, token: &Json| {
        let request = scenario.entry(host, Method::GET, "products/bolt?consistency=causal");
        succeeds(request.query(&[("token", token.as_str().unwrap())]))
    };
    assert_eq!(causal(MINORITY, &own["token"]).await["value"], "minority");
    scenario.patch(MINORITY, "stock/bolt", json!({ "add": -2 })).await;
    let create = scenario.request(MINORITY, Method::PUT, "/data/visitors");
    succeeds(create.json(&json!({ "merge": "set" }))).await;
    scenario.patch(MINORITY, "visitors/today", json!({ "insert": ["ada"] })).await;
    assert_guarantees_are_refused(&scenario, &foreign["token"]).await;
    // Nothing has reached the majority, which still takes strong writes.
    scenario
        .wait_for(0, "/data/invoices/entries/1?consistency=strong", |entry| entry["value"] == "open")
        .await;
    scenario.put(0, "invoices/1", json!("paid")).await;
    scenario.wait_for(0, "/data/stock/entries/bolt", |entry| entry["value"] == 90).await;
    refusal(scenario.request(0, Method::GET, "/data/visitors"), 404, "data.unknown").await;

    scenario.heal().await;
    for host in HOSTS {
        scenario.wait_for(host, "/data/visitors", |status| status["size"]["keys"] == 1).await;
    }
    scenario.converge(&["products", "stock", "visitors"]).await;
    for host in HOSTS {
        assert_eq!(scenario.read(host, "stock/bolt").await["value"], 87);
        assert_eq!(scenario.read(host, "visitors/today").await["value"], json!(["ada"]));
        assert_eq!(scenario.read(host, "invoices/1?consistency=strong").await["value"], "paid");
        let entry = causal(host, &foreign["token"]).await;
        assert_eq!(versions(&entry["conflict"]), json!([["edge-1", "majority"], ["edge-3", "minority"]]));
    }

    let resolve = scenario.request(1, Method::POST, "/data/products/conflicts/bolt");
    succeeds(resolve.json(&json!({ "keep": "edge-1" }))).await;
    scenario.converge(&["products"]).await;
    let entry = scenario.read(MINORITY, "products/bolt?consistency=strong").await;
    assert_eq!((&entry["value"], &entry["has_conflict"]), (&json!("majority"), &json!(false)));
}
