//! Flows that the host keeps running: deployed, watched, stopped, started again, also by a new start of the host.

use std::time::Duration;

use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::{
    metrics::{metrics, value},
    support::{Served, read},
};

fn ticking(folder: &str) -> Json {
    json!({
        "format": "1.0", "name": "ticking",
        "nodes": [
            {"id": "tick", "type": "Timer", "config": {"every": 0.01}},
            {"id": "log", "type": "JSONLinesLog", "config": {"folder": folder}},
        ],
        "connections": [{"from": "tick.ticks", "to": "log.data", "stream": "durable"}],
    })
}

/// Has the host keep a workflow running.
async fn deploy(served: &Served, workflow: &Json) {
    let (status, told) = served.post("/workflows", workflow).await;
    assert_eq!(status, StatusCode::CREATED, "{told}");
    let path = format!("/flows/{}", workflow["name"].as_str().unwrap());
    let (status, flow) =
        read(served.request(Method::PUT, &path).json(&json!({})).send().await.unwrap()).await;
    assert_eq!(status, StatusCode::OK, "{flow}");
}

/// Waits until the node `log` has taken more than `count` items.
async fn taken_more_than(served: &Served, count: u64) -> Json {
    for _ in 0..1000 {
        let (status, flow) = served.get("/flows/ticking").await;
        assert_eq!(status, StatusCode::OK, "{flow}");
        if flow["nodes"][1]["taken"].as_u64().is_some_and(|taken| taken > count) {
            return flow;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the flow stands still");
}

/// The ticks that were written.
fn ticks(folder: &std::path::Path) -> Vec<u64> {
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let text: String = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    text.lines().map(|line| serde_json::from_str::<Json>(line).unwrap()["tick"].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployed_flow_runs_until_it_is_stopped_and_goes_on_with_the_host() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let served = Served::new().await;
    let (status, told) = served.post("/workflows", &ticking(log.to_str().unwrap())).await;
    assert_eq!(status, StatusCode::CREATED, "{told}");
    let put =
        |served: &Served, name: &str| served.request(Method::PUT, &format!("/flows/{name}")).json(&json!({}));
    let (status, flow) = read(put(&served, "ticking").send().await.unwrap()).await;
    assert_eq!((status, &flow["version"]), (StatusCode::OK, &json!(1)), "{flow}");
    let flow = taken_more_than(&served, 5).await;
    assert_eq!((&flow["status"], &flow["restarts"]), (&json!("running"), &json!(0)));

    let served = served.restarted(&[]).await;
    taken_more_than(&served, 5).await;
    let (status, flow) = served.post("/flows/ticking/stop", &json!({})).await;
    assert_eq!((status, &flow["status"]), (StatusCode::OK, &json!("stopped")), "{flow}");
    let written = ticks(&log);
    assert!(written.len() > 10, "{written:?}");
    assert_eq!(
        written,
        (1..=written.len() as u64).collect::<Vec<_>>(),
        "each tick once, also over a new start"
    );

    let served = served.restarted(&[]).await;
    let (_, told) = served.get("/flows").await;
    assert_eq!(told["flows"][0]["status"], "stopped", "who was stopped stays so");
    served.post("/flows/ticking/restart", &json!({})).await;
    taken_more_than(&served, 2).await;
    let gone = served.request(Method::DELETE, "/flows/ticking").send().await.unwrap();
    assert_eq!(gone.status(), StatusCode::NO_CONTENT);
    let (status, told) = served.get("/flows/ticking").await;
    assert_eq!((status, &told["code"]), (StatusCode::NOT_FOUND, &json!("flow.unknown")));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_flow_is_not_deployed_and_one_that_fails_is_tried_again() {
    let served = Served::new().await;
    let (status, told) =
        read(served.request(Method::PUT, "/flows/none").json(&json!({})).send().await.unwrap()).await;
    assert_eq!((status, &told["code"]), (StatusCode::NOT_FOUND, &json!("workflow.unknown")));
    let document = |name: &str, from: Json| {
        json!({
            "format": "1.0", "name": name,
            "nodes": [from, {"id": "last", "type": "Aggregate", "config": {"metrics": {"n": {"op": "count"}}}}],
            "connections": [{"from": "read.data", "to": "last.data", "stream": true}],
        })
    };
    let missing = json!({"id": "read", "type": "JSONLinesReader", "config": {"file_path": "/no/such.jsonl"}});
    served.post("/workflows", &document("fails", missing)).await;
    let sum = json!({
        "format": "1.0", "name": "sum", "nodes": [{"id": "one", "type": "Expression", "config": {"expression": "1"}}],
    });
    served.post("/workflows", &sum).await;
    let (status, told) =
        read(served.request(Method::PUT, "/flows/sum").json(&json!({})).send().await.unwrap()).await;
    assert_eq!((status, &told["code"]), (StatusCode::CONFLICT, &json!("flow.unfit")), "{told}");
    let (status, _) =
        read(served.request(Method::PUT, "/flows/fails").json(&json!({})).send().await.unwrap()).await;
    assert_eq!(status, StatusCode::OK);
    for _ in 0..1000 {
        let (_, flow) = served.get("/flows/fails").await;
        if flow["restarts"].as_u64() > Some(0) {
            assert!(flow["notes"].to_string().contains("such.jsonl"), "{flow}");
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("nobody tried again");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_flow_does_is_in_the_metrics_of_its_host() {
    let folder = tempfile::tempdir().unwrap();
    let served = Served::new().await;
    deploy(&served, &ticking(folder.path().join("log").to_str().unwrap())).await;
    taken_more_than(&served, 5).await;
    let text = metrics(&served).await;
    for line in [
        r#"kailash_flow_up{flow="ticking"} 1"#,
        r#"kailash_flow_restarts_total{flow="ticking"} 0"#,
        r#"kailash_flow_items_total{flow="ticking",node="log",what="missed"} 0"#,
        r#"kailash_flow_items_total{flow="ticking",node="log",what="failed"} 0"#,
        "kailash_flow_nodes_left_out 0",
    ] {
        assert!(text.lines().any(|told| told == line), "{line} in\n{text}");
    }
    for moved in [r#"node="tick",what="given""#, r#"node="log",what="taken""#] {
        assert!(
            value(&text, &format!(r#"kailash_flow_items_total{{flow="ticking",{moved}}}"#)) > 5.0,
            "{text}"
        );
    }
    // It is there, whatever it says.
    value(&text, r#"kailash_flow_waiting{flow="ticking",node="log"}"#);
    let age = |quantile: &str| {
        let labels = format!(r#"flow="ticking",node="log",quantile="{quantile}""#);
        value(&text, &format!("kailash_flow_item_age_seconds{{{labels}}}"))
    };
    assert!(age("0.99") > 0.0 && age("0.5") <= age("0.99"), "{text}");

    served.post("/flows/ticking/stop", &json!({})).await;
    let text = metrics(&served).await;
    assert!(text.contains("kailash_flow_up{flow=\"ticking\"} 0\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_counters_of_a_flow_go_on_when_it_is_started_again_after_a_failure() {
    let served = Served::new().await;
    let workflow = json!({
        "format": "1.0", "name": "fails", "on_failure": "fail_fast",
        "nodes": [
            {"id": "tick", "type": "Timer", "config": {"every": 0.01}},
            {"id": "wrong", "type": "Expression", "config": {"expression": "nothing.there"}},
        ],
        "connections": [{"from": "tick.ticks", "to": "wrong.item", "stream": true}],
    });
    deploy(&served, &workflow).await;
    for _ in 0..1000 {
        let text = metrics(&served).await;
        let restarts = value(&text, r#"kailash_flow_restarts_total{flow="fails"}"#);
        if restarts > 1.0 {
            // Each start ends with the first item.
            let failed = r#"kailash_flow_items_total{flow="fails",node="wrong",what="failed"}"#;
            assert!(value(&text, failed) >= restarts, "{text}");
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("nobody tried again");
}

#[tokio::test(flavor = "multi_thread")]
async fn beyond_a_hundred_versions_the_oldest_give_way_except_that_of_a_flow() {
    let (ticks, documents) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let version = |number: u32| ticking(&ticks.path().join(number.to_string()).display().to_string());
    let served = Served::new().await;
    deploy(&served, &version(1)).await;
    assert_eq!(served.post("/flows/ticking/stop", &json!({})).await.0, StatusCode::OK);
    for number in 2..=101 {
        assert_eq!(served.post("/workflows", &version(number)).await.0, StatusCode::CREATED, "{number}");
    }
    std::fs::write(documents.path().join("ticking.json"), version(102).to_string()).unwrap();
    let served = served.restarted(&[&format!("workflows.folder={}", documents.path().display())]).await;
    let numbers: Vec<u32> =
        served.host.workflows.versions("ticking").unwrap().iter().map(|one| one.number).collect();
    assert_eq!(numbers, [1].into_iter().chain(4..=102).collect::<Vec<_>>());
    assert_eq!(served.host.config.host.data.join("workflows/ticking").read_dir().unwrap().count(), 100);
    assert_eq!(served.host.unusable_files(), 0);
}
