//! A signal that is repeated with its idempotency key counts once, in every state of the run and on every member.

use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::testing::{TestServer, read_response, start_three_with};

/// Returns the nodes `first` and `second`, which wait for the signal `go` in turn.
fn two_waits() -> Json {
    json!({
        "first": {"type": "SignalWait", "config": {"signal_name": "go"}},
        "second": {"type": "SignalWait", "after": "first", "config": {"signal_name": "go"}},
    })
}

async fn start(server: &TestServer, nodes: Json) -> String {
    let body = json!({"workflow": {"format": "2.0", "name": "batches", "nodes": nodes}, "mode": "async"});
    server.succeed(Method::POST, "/execute", &body).await["run_id"].as_str().unwrap().to_owned()
}

async fn try_signal(server: &TestServer, run: &str, key: &str, value: &str) -> (StatusCode, Json) {
    let request = server.request(Method::POST, &format!("/runs/{run}/signal")).header("idempotency-key", key);
    read_response(request.json(&json!({"name": "go", "value": value})).send().await.unwrap()).await
}

/// Sends `value` with itself as the key.
async fn signal(server: &TestServer, run: &str, value: &str) {
    let (status, problem) = try_signal(server, run, value, value).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{problem}");
}

fn answers(status: &Json) -> [&Json; 2] {
    ["first", "second"].map(|node| &status["outputs"][node]["signal_data"])
}

#[tokio::test(flavor = "multi_thread")]
async fn repeat_counts_once_after_a_restart_and_after_the_end() {
    let server = TestServer::new().await;
    let run = start(&server, two_waits()).await;
    signal(&server, &run, "17").await;
    signal(&server, &run, "17").await;

    let server = server.restarted(&[]).await;
    signal(&server, &run, "17").await;
    assert_eq!(try_signal(&server, &run, "17", "other").await.1["code"], "signal.key");
    signal(&server, &run, "18").await;

    assert_eq!(answers(&server.wait_for_status(&run, "completed").await), ["17", "18"]);
    signal(&server, &run, "18").await;
    assert_eq!(try_signal(&server, &run, "19", "19").await.1["code"], "run.ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_of_a_buffered_signal_holds_when_the_run_has_resumed() {
    let server = TestServer::new().await;
    let mut nodes = two_waits();
    nodes["open"] = json!({"type": "SignalWait", "config": {"signal_name": "open"}});
    nodes["hold"] = json!({"type": "Hold", "after": "open"});
    nodes["first"]["after"] = json!("hold");
    let run = start(&server, nodes).await;
    server.wait_for_status(&run, "suspended").await;
    signal(&server, &run, "17").await;
    signal(&server, &run, "17").await;

    server.succeed(Method::POST, &format!("/runs/{run}/signal"), &json!({"name": "open"})).await;
    server.probe.wait_for_held(1).await;
    signal(&server, &run, "17").await;
    assert_eq!(try_signal(&server, &run, "17", "other").await.1["code"], "signal.key");
    signal(&server, &run, "18").await;
    server.probe.release(1);

    assert_eq!(answers(&server.wait_for_status(&run, "completed").await), ["17", "18"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeat_through_another_member_counts_once() {
    let data = TempDir::new().unwrap();
    let hosts = start_three_with(&data, &["journal.place=cluster"]).await;
    // This server does not respond, so the second run stays with its driver, to which the others forward.
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let mut busy = two_waits();
    busy["busy"] = json!({"type": "HTTPRequest", "config": {"url": url}});
    busy["end"] =
        json!({"type": "Reject", "after": "second", "config": {"when": "true", "message": "enough"}});

    for (nodes, open, ended) in [(two_waits(), "suspended", "completed"), (busy, "running", "failed")] {
        let run = start(&hosts[0], nodes).await;
        for host in hosts.iter().rev() {
            host.wait_for_status(&run, open).await;
            signal(host, &run, "17").await;
        }
        signal(&hosts[1], &run, "18").await;

        assert_eq!(answers(&hosts[2].wait_for_status(&run, ended).await), ["17", "18"]);
    }
}
