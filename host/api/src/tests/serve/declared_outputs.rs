//! Workflows that declare their outputs: every response has these values and no others.

use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, read_response};

const EXECUTE: &str = "/workflows/quote/execute";

/// A value of an inner node that no response may contain.
const PRIVATE: &str = "private-margin";

fn quote() -> Json {
    json!({
        "format": "1.1", "name": "quote",
        "outputs": {
            "total": { "from": "price.result.total", "type": "integer", "description": "In euros." },
            "summary": "show.text",
        },
        "nodes": {
            "price": { "type": "Expression", "config": { "expression": format!("{{'total': item * 12, 'note': '{PRIVATE}'}}") } },
            "check": { "type": "Reject", "config": { "when": "item.total > 100", "message": "too expensive" } },
            "show": { "type": "Template", "config": { "template": "{{ item.total }} EUR" } },
        },
        "parameters": { "price": { "item": 3 } },
        "connections": [{ "from": "price.result", "to": "check.item" }, { "from": "check.result", "to": "show.item" }],
    })
}

async fn host() -> TestServer {
    let server = TestServer::new().await;
    let (status, response) = server.post("/workflows", &quote()).await;
    assert_eq!(status, StatusCode::CREATED, "{response}");
    server
}

fn assert_outputs(response: &Json, expected: &Json) {
    assert_eq!(&response["outputs"], expected, "{response}");
    assert!(!response.to_string().contains(PRIVATE), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_response_about_a_run_has_only_the_declared_outputs() {
    let server = host().await;
    let expected = json!({ "total": 36, "summary": "36 EUR" });
    let keyed = async |server: &TestServer| {
        let post = server.request(Method::POST, EXECUTE).header("idempotency-key", "k");
        read_response(post.json(&json!({})).send().await.unwrap()).await.1
    };
    let first = keyed(&server).await;
    assert_outputs(&first, &expected);
    assert_outputs(&server.post("/execute", &json!({ "workflow": quote() })).await.1, &expected);
    let run = server.start_run("quote").await;
    assert_outputs(&server.wait_for_status(&run, "completed").await, &expected);

    let stream = server.request(Method::POST, EXECUTE).json(&json!({ "mode": "stream" }));
    let events = stream.send().await.unwrap().text().await.unwrap();
    assert!(!events.contains(PRIVATE), "{events}");
    let result = events.lines().rev().find_map(|line| line.strip_prefix("data:")).unwrap();
    assert_outputs(&serde_json::from_str(result).unwrap(), &expected);

    // The run's own document decides, also after the workflow is deleted and the host restarts.
    let server = server.restarted(&[]).await;
    let replayed = keyed(&server).await;
    assert_eq!(replayed["run_id"], first["run_id"]);
    assert_outputs(&replayed, &expected);
    let deleted = server.request(Method::DELETE, "/workflows/quote").send().await.unwrap();
    assert_eq!(deleted.status(), StatusCode::NO_CONTENT);
    assert_outputs(&server.get(&format!("/runs/{run}")).await.1, &expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_run_has_only_the_declared_part_of_its_results() {
    let server = host().await;
    let expected = json!({ "total": 120, "summary": null });
    let (status, problem) = server.post(EXECUTE, &json!({ "inputs": { "price": { "item": 10 } } })).await;
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{problem}");
    assert_outputs(&problem, &expected);
    let run = problem["run_id"].as_str().unwrap();
    assert_outputs(&server.get(&format!("/runs/{run}")).await.1, &expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_declaration_returns_no_values() {
    let mut document = quote();
    document["outputs"] = json!({});
    let (_, response) = TestServer::new().await.post("/execute", &json!({ "workflow": document })).await;
    assert_outputs(&response, &json!({}));
}

#[tokio::test(flavor = "multi_thread")]
async fn schema_and_openapi_describe_the_same_outputs() {
    let server = host().await;
    let schema = server.get("/workflows/quote/schema").await.1;
    let outputs = &schema["$defs"]["outputs"];
    let expected = json!({
        "total": { "type": ["integer", "null"], "description": "In euros." }, "summary": { "type": "string" },
    });
    assert_eq!(outputs["properties"], expected, "{schema}");
    let openapi = server.get("/openapi.json").await.1;
    let completed = &openapi["paths"][EXECUTE]["post"]["responses"]["200"]["content"]["application/json"];
    assert_eq!(&completed["schema"]["allOf"][1]["properties"]["outputs"], outputs);
    assert!(server.get("/workflows/count/schema").await.1.get("$defs").is_none());
}
