//! A host under load: many submissions, clients that disconnect, and a shutdown.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use kailash_core::{RunStatus, exec::Priority, workflow::Params};
use kailash_host_runs::runs::Request;
use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::json;
use tokio::{io::AsyncWriteExt, net::TcpStream};

use crate::testing::{TestServer, inputs, wait_until};

/// Returns how many runs a test submits, a multiple of 20. `tests/soak` sets 10,000.
fn run_count() -> usize {
    std::env::var("KAILASH_LOAD_RUNS").map_or(1000, |count| count.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn many_concurrent_submissions_are_all_accepted_and_complete() {
    let submits = run_count();
    let server = TestServer::with(&[
        "http.max_requests=20000",
        "http.max_connections=20000",
        "http.head_timeout_s=120",
    ])
    .await;
    let started = Instant::now();
    let mut body = inputs(1);
    body["mode"] = json!("async");
    // Each client sends 20 requests, one after the other.
    let clients = (0..submits / 20).map(|_| {
        let server = &server;
        let body = &body;
        async move {
            let mut accepted = 0;
            for _ in 0..20 {
                let (status, response) = server.post("/workflows/count/execute", body).await;
                assert_eq!(status, StatusCode::ACCEPTED, "{response}");
                accepted += 1;
            }
            accepted
        }
    });
    let accepted: usize = futures_util::future::join_all(clients).await.into_iter().sum();
    assert_eq!(accepted, submits);
    wait_until(|| server.host.runs.count(RunStatus::Completed) == submits).await;
    println!("{submits} runs were accepted and completed in {:?}", started.elapsed());
    assert_eq!(server.probe.calls(), submits, "each ran once");
}

#[tokio::test(flavor = "multi_thread")]
async fn many_pending_runs_survive_a_restart() {
    let runs = run_count();
    let settings = ["runs.max_running=4", "runs.slow_start_s=0"];
    let server = TestServer::with(&settings).await;
    let workflow = server.host.workflows.newest("count").unwrap().workflow;
    let hold = server.host.workflows.newest("hold").unwrap().workflow;
    let submit = async |workflow: &kailash_core::Workflow, params: Params| {
        let request = Request {
            workflow: workflow.clone(),
            version: 1,
            params,
            priority: Priority::Normal,
            key: None,
            listened: false,
            parent: None,
        };
        server.host.runs.submit(request).await.unwrap()
    };
    let mut holding = Vec::new();
    let mut waiting = Vec::new();
    for _ in 0..4 {
        holding.push(submit(&hold, Params::new()).await);
    }
    server.probe.wait_for_held(4).await;
    let mut params = Params::new();
    params.set_everywhere("x", 1);
    for _ in 0..runs {
        waiting.push(submit(&workflow, params.clone()).await);
    }
    for submitted in &waiting {
        submitted.recorded().await.unwrap();
    }
    assert_eq!(server.host.runs.count(RunStatus::Pending), runs);
    server.probe.release(4);
    drop((holding, waiting));
    let server = server.restarted(&settings).await;
    let started = Instant::now();
    wait_until(|| server.host.runs.count(RunStatus::Completed) == runs + 4).await;
    println!("the rest of {runs} runs ended {:?} after the restart", started.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn client_disconnect_loses_no_run() {
    let server = TestServer::new().await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        let head =
            "POST /workflows/hold/execute HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n";
        stream.write_all(format!("{head}content-length: 2\r\n\r\n{{}}").as_bytes()).await.unwrap();
        clients.push(stream);
    }
    server.probe.wait_for_held(20).await;
    drop(clients);
    server.probe.release(20);
    wait_until(|| server.host.runs.count(RunStatus::Completed) == 20).await;
    assert_eq!(server.get("/health").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_under_load_completes_or_suspends_every_accepted_run() {
    let server = TestServer::with(&["host.drain_s=1", "runs.max_running=8"]).await;
    let accepted = std::sync::Mutex::new(Vec::new());
    let submits = async {
        for n in 0_u64.. {
            let path = ["hold", "count", "wait"][usize::try_from(n % 3).unwrap()];
            let mut body = inputs(n);
            if path != "count" {
                body = json!({});
            }
            body["mode"] = json!("async");
            let post = server.request(Method::POST, &format!("/workflows/{path}/execute")).json(&body);
            let Ok(response) = post.send().await else { break };
            if response.status() != StatusCode::ACCEPTED {
                assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
                break;
            }
            let json: serde_json::Value = response.json().await.unwrap();
            accepted.lock().unwrap().push(json["run_id"].as_str().unwrap().to_owned());
        }
    };
    let stopping = async {
        wait_until(|| accepted.lock().unwrap().len() > 100).await;
        server.host.shutdown().await;
    };
    // Release the held nodes while the host drains.
    let releasing = async {
        wait_until(|| server.host.runs.is_draining()).await;
        tokio::time::sleep(Duration::from_millis(1500)).await;
        server.probe.release(1000);
    };
    tokio::join!(submits, stopping, releasing);
    assert_eq!(server.host.runs.count(RunStatus::Running) + server.host.runs.count(RunStatus::Pending), 0);
    let accepted = accepted.into_inner().unwrap();
    let server = server.restarted(&[]).await;
    server.probe.release(10_000);
    let mut outcomes: HashMap<String, usize> = HashMap::new();
    for run in &accepted {
        let wait = Wait::new("the run completes or suspends").every_ms(10);
        let mut response = server.get(&format!("/status/{run}")).await.1;
        while !["completed", "suspended"].contains(&response["status"].as_str().unwrap())
            || response["waits"]["until"].is_string()
        {
            assert_ne!(response["status"], "failed", "{response}");
            wait.pause(&response).await;
            response = server.get(&format!("/status/{run}")).await.1;
        }
        *outcomes.entry(format!("{} {}", response["workflow_id"], response["status"])).or_default() += 1;
    }
    println!("{} runs accepted: {outcomes:?}", accepted.len());
    assert!(accepted.len() > 20, "only {} runs were accepted", accepted.len());
    assert!(
        outcomes.keys().all(|outcome| !outcome.contains("wait") || outcome.contains("suspended")),
        "{outcomes:?}"
    );
}
