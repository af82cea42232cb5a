//! What a key without `manage` can never set: code, and closed inputs under other names.

use serde_json::{Value, json};

use super::{Host, Server, denied, one, outputs};

/// A host with these workflows, which is asked with a key that only executes and reads.
async fn executing(config: &str, workflows: &[(&str, Value)]) -> (Host, Option<String>) {
    let mut host = Host::with(config);
    host.use_key("operator", "read,execute,manage");
    for (name, document) in workflows {
        let (status, answer) = host.register(name, document).await;
        assert_eq!(status, 201, "{answer}");
    }
    let manager = host.key.clone();
    host.use_key("shop", "read,execute");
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
        ("batch", one("SDKBatchProcessor", &json!({"data_items": [1]}))),
        (
            "declared",
            json!({"format": "1.1", "inputs": {"f": {"type": "string", "to": "n.update_fn"}}, "nodes": {"n": update()}}),
        ),
        ("nested", one("Workflow", &json!({"workflow": direct}))),
        ("saga", one("SagaCoordinator", &json!({"steps": [{"id": "a", "action": saga_step}]}))),
        (
            "connected",
            json!({"format": "1.0", "nodes": {
            "t": {"type": "Template", "config": {"template": "{{ item }}"}}, "n": update(),
        }, "connections": [{"from": "t.text", "to": "n.update_fn"}]}),
        ),
        ("direct", direct),
    ];
    for config in ["", "[http]\nexecute_overrides_config = true"] {
        let (mut host, manager) = executing(config, &workflows).await;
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
            denied(host.execute(name, inputs).await, "param.closed", "code");
        }
        assert_eq!(outputs(host.execute("batch", json!({"batch_size": 1})).await)["results"], json!([1]));
        host.key = manager;
        assert_eq!(outputs(host.execute("batch", code).await)["results"], json!([7]));
    }
}

#[tokio::test]
async fn a_signal_of_an_execute_key_never_becomes_code() {
    let waiting = json!({"format": "1.0", "nodes": {
        "wait": {"type": "SignalWait", "config": {"signal_name": "go"}}, "n": update(),
    }, "connections": [{"from": "wait.signal_data", "to": "n.update_fn"}]});
    let (mut host, mut manager) = executing("", &[("w", waiting.clone())]).await;
    assert!(host.get("/security").await.to_string().contains("workflow.code"));
    for workflow in [json!("w"), waiting] {
        std::mem::swap(&mut host.key, &mut manager);
        let (_, begun) = host.post("/execute", &json!({"workflow": workflow, "mode": "async"})).await;
        std::mem::swap(&mut host.key, &mut manager);
        let path = format!("/runs/{}/signal", begun["run_id"].as_str().unwrap());
        denied(host.post(&path, &json!({"name": "go", "value": "1"})).await, "param.closed", "n.update_fn");
    }
}

#[tokio::test]
async fn a_closed_input_stays_closed_under_the_name_of_the_sdk() {
    let switch =
        json!({"node_type": "SwitchNode", "config": {"input_data": 1, "operator": "==", "value": 1}});
    let (mut host, manager) =
        executing("", &[("w", json!({"nodes": {"n": switch}, "connections": []}))]).await;
    for inputs in [json!({"n": {"data": 2}}), json!({"data": 2})] {
        denied(host.execute("w", inputs).await, "param.closed", "input_data");
    }
    host.key = manager;
    assert_eq!(outputs(host.execute("w", json!({"data": 2})).await)["false_output"], 2);
}

#[tokio::test]
async fn a_literal_secret_closes_the_url_of_its_node() {
    let server = Server::start();
    let (host, _) =
        executing("", &[("w", one("HTTPRequest", &json!({"headers": {"X-API-Key": "k"}})))]).await;
    denied(host.execute("w", json!({"url": server.url("/")})).await, "param.closed", "secret");
    assert_eq!(server.heads(), [""; 0]);
}
