//! Tests of FlowMason pipelines as workflows of a host.

use reqwest::StatusCode;
use serde_json::{Value as Json, json};

use crate::testing::TestServer;

fn echo(name: &str, template: &str) -> Json {
    let stage =
        json!({"id": "echo", "component_type": "variable_set", "config": {"name": "x", "value": template}});
    json!({"name": name, "stages": [stage]})
}

#[tokio::test]
async fn pipelines_are_registered_from_the_folder_and_by_request() {
    let folder = tempfile::tempdir().unwrap();
    let mut base = echo("base", "hello {{input.echo}}");
    base["abstract"] = json!(true);
    for (name, pipeline) in [("base", base), ("child", json!({"name": "child", "extends": "base"}))] {
        std::fs::write(folder.path().join(format!("{name}.pipeline.json")), pipeline.to_string()).unwrap();
    }
    let server = TestServer::with(&[&format!("workflows.folder={}", folder.path().display())]).await;
    let (status, body) = server.post("/workflows/child/execute", &json!({"inputs": {"echo": "Ada"}})).await;
    assert_eq!(
        (status, &body["outputs"]["output"]["value"]),
        (StatusCode::OK, &json!("hello Ada")),
        "{body}"
    );

    let (status, body) = server.post("/workflows", &echo("curious", "{{env.PATH}}")).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    let (status, body) = server.post("/workflows/curious/execute", &json!({})).await;
    assert!(!status.is_success() && body.to_string().contains("pipeline.template.env"), "{body}");
}
