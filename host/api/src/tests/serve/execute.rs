//! Executing workflows synchronously, asynchronously and as a stream, and idempotency keys.

use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, inputs, read_response};

#[tokio::test(flavor = "multi_thread")]
async fn sync_run_responds_when_it_has_ended() {
    let server = TestServer::new().await;
    let (status, response) = server.post("/workflows/count/execute", &inputs(7)).await;
    assert_eq!((status, &response["status"]), (StatusCode::OK, &json!("completed")));
    assert_eq!(
        (&response["outputs"]["count"]["out"], &response["workflow_id"]),
        (&json!(7), &json!("count"))
    );
    assert!(response["execution_time"].as_f64().unwrap() < 5.0, "{response}");
    let (_, stored) = server.get(&format!("/status/{}", response["run_id"].as_str().unwrap())).await;
    assert_eq!((&stored["outputs"], &stored["status"]), (&response["outputs"], &response["status"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn sync_run_lists_the_warnings_of_its_nodes() {
    let server = TestServer::new().await;
    let config = json!({"data": ["n/a", 31, "off"], "operator": ">", "value": 30});
    let workflow = json!({"format": "1.0", "nodes": {"hot": {"type": "Filter", "config": config}}});
    let (status, response) = server.post("/execute", &json!({"workflow": workflow})).await;
    assert_eq!(status, StatusCode::OK, "{response}");
    let warning = &response["warnings"][0];
    assert_eq!(
        json!([warning["node"], warning["code"], warning["count"]]),
        json!(["hot", "compare.value", 2])
    );
    assert_eq!(warning["message"], "`n/a` cannot be compared with `30`");
}

#[tokio::test(flavor = "multi_thread")]
async fn async_run_responds_immediately_and_can_be_queried_later() {
    let server = TestServer::new().await;
    let run = server.start_run("hold").await;
    assert_eq!(server.get(&format!("/workflows/hold/status/{run}")).await.1["status"], "running");
    server.probe.release(1);
    let response = server.wait_for_status(&run, "completed").await;
    assert_eq!(response["outputs"]["hold"]["out"], 1);
    let (status, _) = server.get(&format!("/workflows/count/status/{run}")).await;
    assert_eq!(status, StatusCode::NOT_FOUND, "the run belongs to another workflow");
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_sends_events_and_then_the_result() {
    let server = TestServer::new().await;
    let mut body = inputs("x");
    body["mode"] = json!("stream");
    let response = server.request(Method::POST, "/workflows/count/execute").json(&body).send().await.unwrap();
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    let text = response.text().await.unwrap();
    let names: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("event: ")).collect();
    assert_eq!(names, ["run.started", "node.started", "node.finished", "run.finished", "result"]);
    let last = text.lines().filter_map(|line| line.strip_prefix("data: ")).next_back().unwrap();
    let result: Json = serde_json::from_str(last).unwrap();
    assert_eq!(result["outputs"]["count"]["out"], "x");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_input_is_named_and_no_run_starts() {
    let server = TestServer::new().await;
    let (status, response) = server.post("/workflows/count/execute", &json!({})).await;
    assert_eq!((status, &response["code"]), (StatusCode::UNPROCESSABLE_ENTITY, &json!("input.missing")));
    assert_eq!(response["issues"][0]["node"], "count");
    let unknown = json!({"inputs": {"count": {"y": 1}}});
    let (status, response) = server.post("/workflows/count/execute", &unknown).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{response}");
    assert_eq!((server.probe.calls(), server.get("/runs").await.1["runs"].as_array().unwrap().len()), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_run_is_a_problem_whose_status_derives_from_the_error() {
    let server = TestServer::new().await;
    let (status, response) = server.post("/workflows/broken/execute", &json!({})).await;
    assert_eq!((status, &response["code"]), (StatusCode::INTERNAL_SERVER_ERROR, &json!("test.broken")));
    assert_eq!((&response["hint"], &response["run_status"]), (&json!("mend it"), &json!("failed")));
    assert_eq!(response["errors"][0]["node"], "broken");
    let run = response["run_id"].as_str().unwrap();
    let (_, stored) = server.get(&format!("/status/{run}")).await;
    assert_eq!((&stored["status"], &stored["errors"][0]["node"]), (&json!("failed"), &json!("broken")));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_run_outcome_has_its_http_status() {
    let server = TestServer::with(&["runs.timeout_s=1"]).await;
    let body = json!({});
    let (status, response) = server.post("/workflows/hold/execute", &body).await;
    assert_eq!(
        (status, &response["code"]),
        (StatusCode::GATEWAY_TIMEOUT, &json!("run.timeout")),
        "{response}"
    );

    let server = TestServer::new().await;
    let cancelled = async {
        server.probe.wait_for_held(1).await;
        let run =
            server.get("/runs?status=running").await.1["runs"][0]["run_id"].as_str().unwrap().to_owned();
        server.post(&format!("/runs/{run}/cancel"), &json!({})).await
    };
    let ((status, response), _) = tokio::join!(server.post("/workflows/hold/execute", &body), cancelled);
    assert_eq!((status.as_u16(), &response["run_status"]), (499, &json!("cancelled")), "{response}");

    let (status, response) = server.post("/workflows/wait/execute", &body).await;
    assert_eq!((status, &response["status"]), (StatusCode::ACCEPTED, &json!("suspended")), "{response}");

    server.host.shutdown().await;
    let (status, response) = server.post("/workflows/count/execute", &inputs(1)).await;
    assert_eq!(
        (status, &response["code"]),
        (StatusCode::SERVICE_UNAVAILABLE, &json!("host.stopping")),
        "{response}"
    );
    let ready = server.request(Method::GET, "/ready").send().await.unwrap();
    assert_eq!(ready.status(), StatusCode::SERVICE_UNAVAILABLE);
    let response: Json = ready.json().await.unwrap();
    assert_eq!(response, json!({"status": "stopping", "running": 0, "pending": 0, "suspended": 1}));
}

async fn execute_with_key(
    server: &TestServer,
    workflow: &str,
    key: &str,
    body: &Json,
) -> (StatusCode, Json, bool) {
    let post = server.request(Method::POST, &format!("/workflows/{workflow}/execute"));
    let response = post.header("idempotency-key", key).json(body).send().await.unwrap();
    let repeated = response.headers().contains_key("idempotency-replayed");
    let (status, json) = read_response(response).await;
    (status, json, repeated)
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_request_returns_the_first_run_even_after_a_restart() {
    let server = TestServer::new().await;
    let (_, first, repeated) = execute_with_key(&server, "count", "k1", &inputs(1)).await;
    assert!(!repeated);
    let (status, replay, repeated) = execute_with_key(&server, "count", "k1", &inputs(1)).await;
    assert_eq!((status, &replay["run_id"], repeated), (StatusCode::OK, &first["run_id"], true));
    let (status, response, _) = execute_with_key(&server, "count", "k1", &inputs(2)).await;
    assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("submit.key")));
    let (_, other, repeated) = execute_with_key(&server, "count", "k2", &inputs(2)).await;
    assert!(!repeated && other["run_id"] != first["run_id"]);
    assert_eq!(server.probe.calls(), 2);

    let server = server.restarted(&[]).await;
    let (status, replay, repeated) = execute_with_key(&server, "count", "k1", &inputs(1)).await;
    assert_eq!((status, &replay["run_id"], repeated), (StatusCode::OK, &first["run_id"], true));
    assert_eq!((&replay["outputs"], server.probe.calls()), (&first["outputs"], 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_run_is_returned_and_not_repeated() {
    let server = TestServer::new().await;
    let (status, first, _) = execute_with_key(&server, "broken", "k", &json!({})).await;
    let (replay_status, replay, repeated) = execute_with_key(&server, "broken", "k", &json!({})).await;
    assert_eq!((status, first["run_id"].clone()), (replay_status, replay["run_id"].clone()));
    assert!(repeated);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_with_one_key_start_one_run() {
    let server = TestServer::new().await;
    let body = inputs(3);
    let requests = (0..50).map(|_| execute_with_key(&server, "count", "same", &body));
    let responses = futures_util::future::join_all(requests).await;
    let runs: std::collections::HashSet<String> =
        responses.iter().map(|(_, response, _)| response["run_id"].to_string()).collect();
    assert_eq!((runs.len(), server.probe.calls()), (1, 1));
    assert_eq!(responses.iter().filter(|(_, _, repeated)| !repeated).count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn inline_document_is_run_but_not_registered() {
    let server = TestServer::new().await;
    let document = json!({
        "format": "1.0", "name": "once",
        "nodes": [{"id": "one", "type": "Expression", "config": {"expression": "item * 2"}}],
    });
    let (status, response) =
        server.post("/execute", &json!({"workflow": document, "inputs": {"item": 21}})).await;
    assert_eq!((status, &response["outputs"]["one"]["result"]), (StatusCode::OK, &json!(42)), "{response}");
    assert_eq!(response["version"], 0);
    assert_eq!(server.get("/workflows/once").await.0, StatusCode::NOT_FOUND);
    let (_, response) = server.get(&format!("/status/{}", response["run_id"].as_str().unwrap())).await;
    assert_eq!(response["outputs"]["one"]["result"], 42);
}

#[tokio::test(flavor = "multi_thread")]
async fn request_must_name_a_workflow_if_several_are_registered() {
    let server = TestServer::new().await;
    let (status, response) = server.post("/execute", &json!({"inputs": {}})).await;
    assert_eq!((status, &response["code"]), (StatusCode::NOT_FOUND, &json!("workflow.unnamed")));
    let (status, response) =
        server.post("/execute", &json!({"workflow": "count", "parameters": {"x": 1}})).await;
    assert_eq!((status, &response["outputs"]["count"]["out"]), (StatusCode::OK, &json!(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_journal_recent_runs_stay_in_memory() {
    let server = TestServer::with(&["journal.enabled=false"]).await;
    let (status, response) = server.post("/workflows/count/execute", &inputs(7)).await;
    assert_eq!(status, StatusCode::OK);
    let (_, stored) = server.get(&format!("/status/{}", response["run_id"].as_str().unwrap())).await;
    assert_eq!(stored["outputs"], response["outputs"]);
}
