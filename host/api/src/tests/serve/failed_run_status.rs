//! The HTTP status of a failed run under both values of `http.failed_run_status`.

use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, read_response};

const AS_500: &[&str] = &["http.failed_run_status=500"];

/// Returns a request that executes a workflow of one node.
fn request_for(node: &Json) -> Json {
    json!({ "workflow": { "format": "1.0", "name": "one", "nodes": { "one": node } } })
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_is_missing_on_the_server_is_a_404_by_default_and_a_500_with_the_setting() {
    let folder = tempfile::tempdir().unwrap();
    let request =
        request_for(&json!({ "type": "CSVReader", "config": { "file_path": folder.path().join("no.csv") } }));
    let execute = async |server: &TestServer| {
        let post = server.request(Method::POST, "/execute").header("idempotency-key", "k");
        read_response(post.json(&request).send().await.unwrap()).await
    };
    let server = TestServer::new().await;
    let (status, first) = execute(&server).await;
    assert_eq!(status, StatusCode::NOT_FOUND, "{first}");

    // The status is chosen for each response, so it also applies to the replay of an earlier run.
    let (status, replayed) = execute(&server.restarted(AS_500).await).await;
    assert_eq!((status, &replayed["run_id"]), (StatusCode::INTERNAL_SERVER_ERROR, &first["run_id"]));
    let (status, fresh) = execute(&TestServer::with(AS_500).await).await;
    assert_eq!(status, StatusCode::INTERNAL_SERVER_ERROR);
    for problem in [first, replayed, fresh] {
        assert_eq!([&problem["kind"], &problem["code"]], ["missing", "io.not_found"], "{problem}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_input_is_a_422_under_both_settings_and_from_a_nested_workflow() {
    let reject = json!({ "type": "Reject", "config": { "item": 0, "when": "item < 1", "message": "{{ item }} is too few" } });
    let nested = json!({ "type": "Workflow", "config": request_for(&reject) });
    for settings in [&[][..], AS_500] {
        let server = TestServer::with(settings).await;
        for node in [&reject, &nested] {
            let (status, problem) = server.post("/execute", &request_for(node)).await;
            assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
            let fields = [&problem["code"], &problem["detail"], &problem["retry"], &problem["run_status"]];
            assert_eq!(fields, ["input.rejected", "0 is too few", "never", "failed"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_requests_keep_their_status() {
    let server = TestServer::with(AS_500).await;
    assert_eq!(server.post("/workflows/nothing/execute", &json!({})).await.0, StatusCode::NOT_FOUND);
    let (status, problem) = server.post("/workflows/count/execute", &json!({})).await;
    assert_eq!((status, &problem["code"]), (StatusCode::UNPROCESSABLE_ENTITY, &json!("input.missing")));
}

#[tokio::test(flavor = "multi_thread")]
async fn timeout_of_a_node_is_a_500_and_that_of_the_run_a_504() {
    let server = TestServer::with(AS_500).await;
    let (status, problem) =
        server.post("/execute", &request_for(&json!({ "type": "Hold", "timeout_ms": 20 }))).await;
    assert_eq!(
        (status, &problem["kind"]),
        (StatusCode::INTERNAL_SERVER_ERROR, &json!("timeout")),
        "{problem}"
    );
    let mut request = request_for(&json!({ "type": "Hold" }));
    request["workflow"]["timeout_ms"] = json!(20);
    let (status, problem) = server.post("/execute", &request).await;
    assert_eq!((status, &problem["code"]), (StatusCode::GATEWAY_TIMEOUT, &json!("run.timeout")), "{problem}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_run_is_a_500_for_the_caller_that_waits() {
    let server = TestServer::with(AS_500).await;
    let empty = json!({});
    let cancel = async {
        server.probe.wait_for_held(1).await;
        let runs = server.get("/runs?workflow=hold").await.1;
        server.post(&format!("/runs/{}/cancel", runs["runs"][0]["run_id"].as_str().unwrap()), &empty).await.0
    };
    let ((status, problem), cancelled) = tokio::join!(server.post("/workflows/hold/execute", &empty), cancel);
    assert_eq!((status, cancelled), (StatusCode::INTERNAL_SERVER_ERROR, StatusCode::OK), "{problem}");
    assert_eq!([&problem["kind"], &problem["run_status"]], ["cancelled", "cancelled"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn openapi_lists_the_statuses_of_the_setting() {
    for (settings, has_499, schema_of_404) in [(&[][..], true, "RunProblem"), (AS_500, false, "Problem")] {
        let openapi = TestServer::with(settings).await.get("/openapi.json").await.1;
        let responses = &openapi["paths"]["/execute"]["post"]["responses"];
        assert_eq!(responses.get("499").is_some(), has_499);
        let schema = &responses["404"]["content"]["application/problem+json"]["schema"]["$ref"];
        assert_eq!(schema.as_str().unwrap(), format!("#/components/schemas/{schema_of_404}"));
    }
}
