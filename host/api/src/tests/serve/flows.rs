//! Flows that a host supervises: deploying, monitoring, stopping and restarting them, also across a restart of the
//! host.

use std::sync::Arc;

use kailash_host_base::recovery;
use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::{
    testing::{TestServer, read_response},
    tests::serve::metrics::{metrics, value},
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

/// Registers a workflow and deploys it as a flow.
async fn deploy(server: &TestServer, workflow: &Json) {
    let (status, response) = server.post("/workflows", workflow).await;
    assert_eq!(status, StatusCode::CREATED, "{response}");
    let path = format!("/flows/{}", workflow["name"].as_str().unwrap());
    let (status, flow) =
        read_response(server.request(Method::PUT, &path).json(&json!({})).send().await.unwrap()).await;
    assert_eq!(status, StatusCode::OK, "{flow}");
}

/// Waits until the node `log` has received more than `count` items.
async fn wait_for_items(server: &TestServer, count: u64) -> Json {
    let get = async || {
        let (status, flow) = server.get("/flows/ticking").await;
        assert_eq!(status, StatusCode::OK, "{flow}");
        flow
    };
    Wait::new("more items").value(get, |flow| flow["nodes"][1]["taken"].as_u64() > Some(count)).await
}

/// The ticks that were written.
fn ticks(folder: &std::path::Path) -> Vec<u64> {
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let text: String = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    text.lines().map(|line| serde_json::from_str::<Json>(line).unwrap()["tick"].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn deployed_flow_runs_until_it_is_stopped_and_resumes_with_the_host() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let server = TestServer::new().await;
    let (status, response) = server.post("/workflows", &ticking(log.to_str().unwrap())).await;
    assert_eq!(status, StatusCode::CREATED, "{response}");
    let put = |server: &TestServer, name: &str| {
        server.request(Method::PUT, &format!("/flows/{name}")).json(&json!({}))
    };
    let (status, flow) = read_response(put(&server, "ticking").send().await.unwrap()).await;
    assert_eq!((status, &flow["version"]), (StatusCode::OK, &json!(1)), "{flow}");
    let flow = wait_for_items(&server, 5).await;
    assert_eq!((&flow["status"], &flow["restarts"]), (&json!("running"), &json!(0)));

    let server = server.restarted(&[]).await;
    wait_for_items(&server, 5).await;
    let (status, flow) = server.post("/flows/ticking/stop", &json!({})).await;
    assert_eq!((status, &flow["status"]), (StatusCode::OK, &json!("stopped")), "{flow}");
    let written = ticks(&log);
    assert!(written.len() > 10, "{written:?}");
    assert_eq!(
        written,
        (1..=written.len() as u64).collect::<Vec<_>>(),
        "each tick is logged once, also across a restart"
    );

    let server = server.restarted(&[]).await;
    let (_, response) = server.get("/flows").await;
    assert_eq!(response["flows"][0]["status"], "stopped", "a stopped flow stays stopped");
    server.post("/flows/ticking/restart", &json!({})).await;
    wait_for_items(&server, 2).await;
    let deleted = server.request(Method::DELETE, "/flows/ticking").send().await.unwrap();
    assert_eq!(deleted.status(), StatusCode::NO_CONTENT);
    let (status, response) = server.get("/flows/ticking").await;
    assert_eq!((status, &response["code"]), (StatusCode::NOT_FOUND, &json!("flow.unknown")));
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_without_streams_is_not_deployed_and_a_failed_flow_is_restarted() {
    let server = TestServer::new().await;
    let (status, response) =
        read_response(server.request(Method::PUT, "/flows/none").json(&json!({})).send().await.unwrap())
            .await;
    assert_eq!((status, &response["code"]), (StatusCode::NOT_FOUND, &json!("workflow.unknown")));
    let document = |name: &str, from: Json| {
        json!({
            "format": "1.0", "name": name,
            "nodes": [from, {"id": "last", "type": "Aggregate", "config": {"metrics": {"n": {"op": "count"}}}}],
            "connections": [{"from": "read.data", "to": "last.data", "stream": true}],
        })
    };
    let missing = json!({"id": "read", "type": "JSONLinesReader", "config": {"file_path": "/no/such.jsonl"}});
    server.post("/workflows", &document("fails", missing)).await;
    let sum = json!({
        "format": "1.0", "name": "sum", "nodes": [{"id": "one", "type": "Expression", "config": {"expression": "1"}}],
    });
    server.post("/workflows", &sum).await;
    let (status, response) =
        read_response(server.request(Method::PUT, "/flows/sum").json(&json!({})).send().await.unwrap()).await;
    assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("flow.unfit")), "{response}");
    let (status, _) =
        read_response(server.request(Method::PUT, "/flows/fails").json(&json!({})).send().await.unwrap())
            .await;
    assert_eq!(status, StatusCode::OK);
    let get = async || server.get("/flows/fails").await.1;
    let flow =
        Wait::new("a restart").every_ms(10).value(get, |flow| flow["restarts"].as_u64() > Some(0)).await;
    assert!(flow["notes"].to_string().contains("such.jsonl"), "{flow}");
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_activity_is_in_the_metrics_of_its_host() {
    let folder = tempfile::tempdir().unwrap();
    let server = TestServer::new().await;
    deploy(&server, &ticking(folder.path().join("log").to_str().unwrap())).await;
    wait_for_items(&server, 5).await;
    let text = metrics(&server).await;
    for line in [
        r#"kailash_flow_up{flow="ticking"} 1"#,
        r#"kailash_flow_restarts_total{flow="ticking"} 0"#,
        r#"kailash_flow_items_total{flow="ticking",node="log",what="missed"} 0"#,
        r#"kailash_flow_items_total{flow="ticking",node="log",what="failed"} 0"#,
        "kailash_flow_nodes_left_out 0",
    ] {
        assert!(text.lines().any(|sample| sample == line), "{line} in\n{text}");
    }
    for labels in [r#"node="tick",what="given""#, r#"node="log",what="taken""#] {
        assert!(
            value(&text, &format!(r#"kailash_flow_items_total{{flow="ticking",{labels}}}"#)) > 5.0,
            "{text}"
        );
    }
    // The series must exist; its value does not matter.
    value(&text, r#"kailash_flow_waiting{flow="ticking",node="log"}"#);
    let age = |quantile: &str| {
        let labels = format!(r#"flow="ticking",node="log",quantile="{quantile}""#);
        value(&text, &format!("kailash_flow_item_age_seconds{{{labels}}}"))
    };
    assert!(age("0.99") > 0.0 && age("0.5") <= age("0.99"), "{text}");

    server.post("/flows/ticking/stop", &json!({})).await;
    let text = metrics(&server).await;
    assert!(text.contains("kailash_flow_up{flow=\"ticking\"} 0\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_counters_continue_across_restarts_after_a_failure() {
    let server = TestServer::new().await;
    let workflow = json!({
        "format": "1.0", "name": "fails", "on_failure": "fail_fast",
        "nodes": [
            {"id": "tick", "type": "Timer", "config": {"every": 0.01}},
            {"id": "wrong", "type": "Expression", "config": {"expression": "nothing.there"}},
        ],
        "connections": [{"from": "tick.ticks", "to": "wrong.item", "stream": true}],
    });
    deploy(&server, &workflow).await;
    let restarts = r#"kailash_flow_restarts_total{flow="fails"}"#;
    let scrape = async || metrics(&server).await;
    let text = Wait::new("two restarts").every_ms(10).value(scrape, |text| value(text, restarts) > 1.0).await;
    // Each start fails on the first item.
    let failed = r#"kailash_flow_items_total{flow="fails",node="wrong",what="failed"}"#;
    assert!(value(&text, failed) >= value(&text, restarts), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn oldest_versions_beyond_a_hundred_are_evicted_unless_a_flow_uses_them() {
    let ticks = tempfile::tempdir().unwrap();
    let documents = tempfile::tempdir().unwrap();
    let version = |number: u32| ticking(&ticks.path().join(number.to_string()).display().to_string());
    let server = TestServer::new().await;
    deploy(&server, &version(1)).await;
    assert_eq!(server.post("/flows/ticking/stop", &json!({})).await.0, StatusCode::OK);
    for number in 2..=101 {
        assert_eq!(server.post("/workflows", &version(number)).await.0, StatusCode::CREATED, "{number}");
    }
    std::fs::write(documents.path().join("ticking.json"), version(102).to_string()).unwrap();
    let server = server.restarted(&[&format!("workflows.folder={}", documents.path().display())]).await;
    let numbers: Vec<u32> =
        server.host.workflows.versions("ticking").unwrap().iter().map(|entry| entry.number).collect();
    assert_eq!(numbers, [1].into_iter().chain(4..=102).collect::<Vec<_>>());
    assert_eq!(server.host.config.host.data.join("workflows/ticking").read_dir().unwrap().count(), 100);
    assert_eq!(server.host.unusable_files(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn flow_continues_from_a_backup_of_its_running_host_and_deletes_no_line() {
    let [data, backup, restored, log] = [(); 4].map(|()| Arc::new(tempfile::tempdir().unwrap()));
    let server = TestServer::with_data::<1>(Arc::clone(&data), &[]).await;
    deploy(&server, &ticking(log.path().to_str().unwrap())).await;
    wait_for_items(&server, 5).await;
    recovery::backup(data.path(), backup.path()).await.unwrap();
    let emitted = wait_for_items(&server, 0).await["nodes"][0]["given"].as_u64().unwrap();
    wait_for_items(&server, emitted + 5).await;
    server.post("/flows/ticking/stop", &json!({})).await;
    let file = log.path().join("00000001.jsonl");
    let before = std::fs::read_to_string(&file).unwrap();

    recovery::restore(backup.path(), restored.path()).unwrap();
    let server = TestServer::with_data::<1>(restored, &[]).await;
    wait_for_items(&server, emitted).await;
    server.post("/flows/ticking/stop", &json!({})).await;
    let mut files = std::fs::read_dir(log.path()).unwrap().map(|entry| entry.unwrap().path());
    let cut = files.find(|path| *path != file).expect("the later lines are set aside");
    let after = [&file, &cut].map(|path| std::fs::read_to_string(path).unwrap()).concat();
    assert!(before.lines().all(|line| after.contains(line)));
    std::fs::remove_file(cut).unwrap();
    let written = ticks(log.path());
    assert_eq!(written, (1..=written.len() as u64).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_flow_that_adds_waits_for_a_restart_if_its_host_has_peers() {
    let [data, backup] = [(); 2].map(|()| Arc::new(tempfile::tempdir().unwrap()));
    let server = TestServer::with_data::<1>(Arc::clone(&data), &["journal.place=host"]).await;
    let mut adding = ticking("");
    let config = json!({"action": "add", "collection": "stock", "key": "bolt", "data": 1});
    adding["nodes"][1] = json!({"id": "add", "type": "EdgeData", "config": config});
    adding["connections"][0]["to"] = "add.after".into();
    deploy(&server, &adding).await;
    recovery::backup(data.path(), backup.path()).await.unwrap();

    let settings = ["journal.place=host", "cluster.listen=127.0.0.1:0", "cluster.bootstrap_wait_ms=0"];
    for (settings, is_stopped) in [(&settings[..1], false), (&settings[..], true)] {
        let restored = Arc::new(tempfile::tempdir().unwrap());
        recovery::restore(backup.path(), restored.path()).unwrap();
        let server = TestServer::with_data::<1>(restored, settings).await;
        assert_eq!(server.get("/flows/ticking").await.1["status"] == "stopped", is_stopped);
        server.post("/flows/ticking/restart", &json!({})).await;
        wait_for_items(&server.restarted(settings).await, 0).await;
    }
}
