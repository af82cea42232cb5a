//! A key without `manage` can never set code, nor set closed inputs under other names.

use kailash_test_support::host::HostProcess;
use serde_json::{Value, json};

use super::{RecordingServer, assert_denied, outputs, single_node, start_host};
use crate::cli::{site, support::Folder};

/// Starts a host with these workflows and switches to a key that can only execute and read. Also returns the `manage`
/// key.
async fn host_with_execute_key(workflows: &[(&str, Value)]) -> (HostProcess, Option<String>) {
    let mut host = start_host("");
    host.key = Some(host.add_key("operator", "read,execute,manage"));
    for (name, document) in workflows {
        let (status, response) = host.register(name, document).await;
        assert_eq!(status, 201, "{response}");
    }
    let manager = host.key.clone();
    host.key = Some(host.add_key("shop", "read,execute"));
    (host, manager)
}

fn update() -> Value {
    json!({"type": "EdgeStateMachine", "config": {"state_id": "s", "operation": "update", "key": "k"}})
}

#[tokio::test]
async fn code_never_comes_from_an_execute_key() {
    let direct = json!({"format": "1.0", "nodes": {"n": update()}});
    let mut saga_step = update();
    saga_step["inputs"] = json!({"update_fn": "inputs.f"});
    let workflows = [
        ("batch", single_node("SDKBatchProcessor", &json!({"data_items": [1]}))),
        (
            "declared",
            json!({"format": "1.1", "inputs": {"f": {"type": "string", "to": "n.update_fn"}}, "nodes": {"n": update()}}),
        ),
        ("nested", single_node("Workflow", &json!({"workflow": direct}))),
        ("saga", single_node("SagaCoordinator", &json!({"steps": [{"id": "a", "action": saga_step}]}))),
        (
            "connected",
            json!({"format": "1.0", "nodes": {
            "t": {"type": "Template", "config": {"template": "{{ item }}"}}, "n": update(),
        }, "connections": [{"from": "t.text", "to": "n.update_fn"}]}),
        ),
        ("direct", direct),
    ];
    let (mut host, manager) = host_with_execute_key(&workflows).await;
    let code = json!({"processing_code": "result = [7]"});
    for (name, inputs) in [
        ("direct", json!({"n": {"update_fn": "1"}})),
        ("direct", json!({"update_fn": "1"})),
        ("batch", code.clone()),
        ("declared", json!({"f": "1"})),
        ("nested", json!({"n_update_fn": "1"})),
        ("saga", json!({"f": "1"})),
        ("connected", json!({"item": "1"})),
    ] {
        assert_denied(host.execute(name, inputs).await, "param.closed", "code");
    }
    assert_eq!(outputs(host.execute("batch", json!({"batch_size": 1})).await)["results"], json!([1]));
    host.key = manager;
    assert_eq!(outputs(host.execute("batch", code).await)["results"], json!([7]));
}

#[tokio::test]
async fn unescaped_url_is_refused_when_new_and_a_finding_when_stored() {
    let open = json!({"format": "1.0", "name": "w", "nodes": {
        "link": {"type": "Template", "config": {"template": "http://127.0.0.1/{{ id }}"}},
        "get": {"type": "HTTPRequest"},
    }, "connections": [{"from": "link.text", "to": "get.url"}]});
    let (status, problem) = start_host("").register("w", &open).await;
    assert_eq!(status, 422, "{problem}");
    assert_eq!(problem["code"], "template.url");

    let folder = Folder::with("w.json", open.to_string());
    let run = folder.kailash(&["run", "w.json", "--param", "link.id=7"]);
    assert_eq!(run.code, 2, "{run:?}");
    assert!(run.err.contains("template.url"), "{run:?}");

    let host = site::start(&folder, &["--workflows", "."]);
    let findings = host.get("/security").await.to_string();
    assert!(findings.contains("workflow.unescaped"), "{findings}");
}

#[tokio::test]
async fn a_signal_of_an_execute_key_never_becomes_code() {
    let waiting = json!({"format": "1.0", "nodes": {
        "wait": {"type": "SignalWait", "config": {"signal_name": "go"}}, "n": update(),
    }, "connections": [{"from": "wait.signal_data", "to": "n.update_fn"}]});
    let (mut host, mut manager) = host_with_execute_key(&[("w", waiting.clone())]).await;
    assert!(host.get("/security").await.to_string().contains("workflow.code"));
    for workflow in [json!("w"), waiting] {
        std::mem::swap(&mut host.key, &mut manager);
        let (_, started) = host.post("/execute", &json!({"workflow": workflow, "mode": "async"})).await;
        std::mem::swap(&mut host.key, &mut manager);
        let path = format!("/runs/{}/signal", started["run_id"].as_str().unwrap());
        assert_denied(
            host.post(&path, &json!({"name": "go", "value": "1"})).await,
            "param.closed",
            "n.update_fn",
        );
    }
}

#[tokio::test]
async fn a_closed_input_stays_closed_under_the_name_of_the_sdk() {
    let switch =
        json!({"node_type": "SwitchNode", "config": {"input_data": 1, "operator": "==", "value": 1}});
    let (mut host, manager) =
        host_with_execute_key(&[("w", json!({"nodes": {"n": switch}, "connections": []}))]).await;
    for inputs in [json!({"n": {"data": 2}}), json!({"data": 2})] {
        assert_denied(host.execute("w", inputs).await, "param.closed", "input_data");
    }
    host.key = manager;
    assert_eq!(outputs(host.execute("w", json!({"data": 2})).await)["false_output"], 2);
}

#[tokio::test]
async fn a_literal_secret_closes_the_url_of_its_node() {
    let server = RecordingServer::start();
    let (host, _) =
        host_with_execute_key(&[("w", single_node("HTTPRequest", &json!({"headers": {"X-API-Key": "k"}})))])
            .await;
    assert_denied(host.execute("w", json!({"url": server.url("/")})).await, "param.closed", "secret");
    assert_eq!(server.heads(), [""; 0]);
}
