//! Listing, cancelling, signalling and deleting runs, and resuming them after a restart.

use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, inputs, read_response};

fn ids(response: &Json) -> Vec<String> {
    response["runs"]
        .as_array()
        .unwrap()
        .iter()
        .map(|run| run["run_id"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_are_listed_newest_first_with_pages_and_filters() {
    let server = TestServer::new().await;
    let mut runs = Vec::new();
    for n in 0..5 {
        let (_, response) = server.post("/workflows/count/execute", &inputs(n)).await;
        runs.insert(0, response["run_id"].as_str().unwrap().to_owned());
    }
    server.post("/workflows/broken/execute", &json!({})).await;
    let (_, page) = server.get("/runs?workflow=count&limit=3").await;
    assert_eq!(ids(&page), runs[..3]);
    let (_, rest) =
        server.get(&format!("/runs?workflow=count&limit=3&before={}", page["next"].as_str().unwrap())).await;
    assert_eq!((ids(&rest), &rest["next"]), (runs[3..].to_vec(), &Json::Null));
    let (_, failed) = server.get("/runs?status=failed").await;
    assert_eq!(failed["runs"][0]["workflow_id"], "broken");
    for query in ["limit=0", "limit=1001", "limit=x", "status=odd", "before=odd", "colour=red"] {
        assert_eq!(
            server.get(&format!("/runs?{query}")).await.0,
            StatusCode::UNPROCESSABLE_ENTITY,
            "{query}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_and_suspended_runs_can_be_cancelled() {
    let server = TestServer::new().await;
    let running = server.start_run("hold").await;
    let suspended = server.start_run("wait").await;
    server.probe.wait_for_held(1).await;
    server.wait_for_status(&suspended, "suspended").await;
    for run in [running, suspended] {
        let (status, response) = server.post(&format!("/runs/{run}/cancel"), &json!({})).await;
        assert_eq!((status, &response["status"]), (StatusCode::OK, &json!("cancelled")), "{response}");
        let (status, response) = server.post(&format!("/runs/{run}/cancel"), &json!({})).await;
        assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("run.ended")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_run_reports_its_signal_and_resumes_on_it_after_a_restart() {
    let server = TestServer::new().await;
    let run = server.start_run("wait").await;
    let response = server.wait_for_status(&run, "suspended").await;
    assert_eq!(response["waits"]["signals"], json!(["go"]));
    let server = server.restarted(&[]).await;
    assert_eq!(server.get(&format!("/status/{run}")).await.1["status"], "suspended");
    let (status, _) =
        server.post(&format!("/runs/{run}/signal"), &json!({"name": "go", "value": [1, 2]})).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let response = server.wait_for_status(&run, "completed").await;
    assert_eq!(response["outputs"]["wait"]["signal_data"], json!([1, 2]));
    let (status, response) = server.post(&format!("/runs/{run}/signal"), &json!({"name": "go"})).await;
    assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("run.ended")));
}

#[tokio::test(flavor = "multi_thread")]
async fn unawaited_signals_are_buffered_up_to_a_limit_and_the_run_stays_suspended() {
    let server = TestServer::new().await;
    let run = server.start_run("wait").await;
    server.wait_for_status(&run, "suspended").await;
    let path = format!("/runs/{run}/signal");
    let large = json!({"name": "other", "value": "x".repeat(3 << 20)});
    for _ in 0..5 {
        assert_eq!(server.post(&path, &large).await.0, StatusCode::NO_CONTENT);
    }
    let (status, refused) = server.post(&path, &large).await;
    assert_eq!(
        (status, &refused["code"]),
        (StatusCode::TOO_MANY_REQUESTS, &json!("run.signals")),
        "{refused}"
    );
    assert_eq!(server.get(&format!("/status/{run}")).await.1["waits"]["signals"], json!(["go"]));
    let signal = json!({"name": "go", "value": 7});
    assert_eq!(server.post(&path, &signal).await.0, StatusCode::NO_CONTENT);
    assert_eq!(server.wait_for_status(&run, "completed").await["outputs"]["wait"]["signal_data"], 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn run_with_changed_node_versions_stays_suspended_and_can_be_cancelled() {
    let server = TestServer::new().await;
    let run = server.start_run("aging").await;
    server.wait_for_status(&run, "suspended").await;

    let server = server.restarted_with_version::<2>(&[]).await;
    let signal = server.post(&format!("/runs/{run}/signal"), &json!({"name": "go"})).await;
    assert_eq!((signal.0, &signal.1["code"]), (StatusCode::CONFLICT, &json!("run.versions")), "{}", signal.1);
    assert_eq!(server.get(&format!("/status/{run}")).await.1["status"], "suspended");

    let (status, response) = server.post(&format!("/runs/{run}/cancel"), &Json::Null).await;
    assert_eq!((status, &response["status"]), (StatusCode::OK, &json!("cancelled")), "{response}");
    let server = server.restarted(&[]).await;
    assert_eq!(server.get(&format!("/status/{run}")).await.1["status"], "cancelled", "also after a restart");
    let repeated = server.post(&format!("/runs/{run}/cancel"), &Json::Null).await;
    assert_eq!((repeated.0, &repeated.1["code"]), (StatusCode::CONFLICT, &json!("run.ended")));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_signals_resume_each_run_once() {
    let server = TestServer::new().await;
    let mut runs = Vec::new();
    for _ in 0..20 {
        runs.push(server.start_run("wait").await);
    }
    let signals = runs.iter().flat_map(|run| {
        let server = &server;
        (0..3).map(move |n| async move {
            let body = json!({"name": "go", "value": n});
            server.post(&format!("/runs/{run}/signal"), &body).await.0
        })
    });
    let statuses = futures_util::future::join_all(signals).await;
    for status in &statuses {
        assert!([StatusCode::NO_CONTENT, StatusCode::CONFLICT].contains(status), "{status}");
    }
    for run in &runs {
        server.wait_for_status(run, "completed").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_run_resumes_automatically() {
    let server = TestServer::new().await;
    let document = json!({
        "format": "1.0", "name": "later",
        "nodes": [{"id": "later", "type": "Delay", "config": {"seconds": 0.3, "data": "done"}}],
    });
    let (status, response) = server.post("/execute", &json!({"workflow": document})).await;
    assert_eq!((status, &response["status"]), (StatusCode::ACCEPTED, &json!("suspended")), "{response}");
    assert!(response["waits"]["until"].is_string());
    let response = server.wait_for_status(response["run_id"].as_str().unwrap(), "completed").await;
    assert_eq!(response["outputs"]["later"]["data"], "done");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_signal_leaves_the_timeout_of_a_run_unchanged() {
    let server = TestServer::with(&["runs.max_running=1", "runs.max_waiting=0"]).await;
    let document = json!({
        "format": "1.0", "name": "later",
        "nodes": [{"id": "later", "type": "SignalWait", "config": {"signal_name": "go", "timeout_s": 1.5, "on_timeout": "branch"}}],
    });
    let (_, response) = server.post("/execute", &json!({"workflow": document})).await;
    let run = response["run_id"].as_str().unwrap();
    server.start_run("hold").await;
    server.probe.wait_for_held(1).await;
    let (status, refused) = server.post(&format!("/runs/{run}/signal"), &json!({"name": "go"})).await;
    assert_eq!((status, &refused["code"]), (StatusCode::TOO_MANY_REQUESTS, &json!("runs.waiting")));
    server.probe.release(1);
    server.wait_for_status(run, "completed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ended_run_can_be_deleted_but_an_open_one_cannot() {
    let server = TestServer::new().await;
    let open = server.start_run("hold").await;
    let delete = |run: &str| server.request(Method::DELETE, &format!("/runs/{run}")).send();
    let (status, response) = read_response(delete(&open).await.unwrap()).await;
    assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("run.open")));
    server.probe.release(1);
    server.wait_for_status(&open, "completed").await;
    assert_eq!(delete(&open).await.unwrap().status(), StatusCode::NO_CONTENT);
    assert_eq!(server.get(&format!("/status/{open}")).await.0, StatusCode::NOT_FOUND);
    assert_eq!(server.get(&format!("/runs/{open}/history")).await.0, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_limits_the_number_of_runs_and_spares_open_ones() {
    let server = TestServer::with(&["journal.keep_runs=3"]).await;
    let open = server.start_run("wait").await;
    server.wait_for_status(&open, "suspended").await;
    for n in 0..6 {
        server.post("/workflows/count/execute", &inputs(n)).await;
    }
    let server = server.restarted(&["journal.keep_runs=3"]).await;
    let list = async || ids(&server.get("/runs").await.1);
    let runs = Wait::new("old runs are deleted").value(list, |runs| runs.len() <= 3).await;
    assert!(runs.len() == 3 && runs.contains(&open), "{runs:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn run_history_lists_its_journal_records_in_pages() {
    let server = TestServer::new().await;
    let (_, response) = server.post("/workflows/broken/execute", &json!({})).await;
    let path = format!("/runs/{}/history", response["run_id"].as_str().unwrap());
    let types = |response: &Json| -> Vec<String> {
        response["history"]
            .as_array()
            .unwrap()
            .iter()
            .map(|h| h["type"].as_str().unwrap().to_owned())
            .collect()
    };
    let (_, response) = server.get(&path).await;
    assert_eq!(
        (types(&response), &response["next"]),
        (vec!["begun".into(), "failed".into(), "ended".into()], &Json::Null)
    );
    let (_, page) = server.get(&format!("{path}?limit=2")).await;
    assert_eq!((types(&page).len(), &page["next"]), (2, &json!(2)));
    assert_eq!(types(&server.get(&format!("{path}?limit=2&from=2")).await.1), ["ended"]);
    assert!(types(&server.get(&format!("{path}?from={}", u64::MAX)).await.1).is_empty());
    for query in ["limit=0", "limit=1001", "from=x", "odd=1"] {
        assert_eq!(
            server.get(&format!("{path}?{query}")).await.0,
            StatusCode::UNPROCESSABLE_ENTITY,
            "{query}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_timestamps_are_the_same_on_all_routes_and_after_a_restart() {
    let server = TestServer::new().await;
    let (_, response) = server.post("/workflows/count/execute", &inputs(1)).await;
    let times = |response: &Json| ["began", "ended", "execution_time"].map(|time| response[time].clone());
    let run = response["run_id"].as_str().unwrap().to_owned();
    let first = times(&response);
    assert!(first.iter().all(|time| !time.is_null()), "{response}");
    assert_eq!(times(&server.get(&format!("/status/{run}")).await.1), first);
    assert_eq!(times(&server.get("/runs").await.1["runs"][0]), first);
    let server = server.restarted(&[]).await;
    assert_eq!(times(&server.get(&format!("/status/{run}")).await.1), first);
}
