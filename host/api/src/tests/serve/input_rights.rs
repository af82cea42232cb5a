//! Which inputs a caller may set: an execute key never overrides what a document connects or configures.

use kailash_host_base::keys::{Scope, Scopes};
use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, read_response};

/// The settings of a host that requires a key from every caller.
pub(crate) const REQUIRE_KEY: &[&str] = &["http.require_key=true"];

/// A workflow with a configured input, a connected input and open inputs.
fn calc() -> Json {
    json!({
        "format": "1.0", "name": "calc",
        "parameters": { "calc": { "free": "default" } },
        "nodes": {
            "set": { "type": "Template", "config": { "template": "{{ item }}", "item": "configured" } },
            "calc": { "type": "Expression", "config": { "expression": "[item, free, extra if extra is defined else 0]" } },
        },
        "connections": [{ "from": "set.text", "to": "calc.item" }],
    })
}

/// Starts a host with `documents`. Also returns the tokens of two keys: one that executes and reads, and one that also
/// manages.
pub(crate) async fn host_with_keys(settings: &[&str], documents: &[Json]) -> (TestServer, String, String) {
    let server = TestServer::with(settings).await;
    for document in documents {
        let document = kailash_core::format::document_of(
            &kailash_core::Value::from_json(&document.to_string()).unwrap(),
        );
        let workflow = server.host.workflows.build(document.unwrap()).unwrap();
        server.host.workflows.register(workflow).await.unwrap();
    }
    let key =
        |name, scopes: &[Scope]| server.host.keys.add(name, Scopes::new(scopes.iter().copied())).unwrap().1;
    let execute = key("execute", &[Scope::Read, Scope::Execute]);
    let manage = key("manage", &[Scope::Read, Scope::Execute, Scope::Manage]);
    (server, execute, manage)
}

pub(crate) async fn execute(
    server: &TestServer,
    key: &str,
    workflow: &str,
    body: &Json,
) -> (StatusCode, Json) {
    let post = server.request(Method::POST, &format!("/workflows/{workflow}/execute")).bearer_auth(key);
    read_response(post.json(body).send().await.unwrap()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn execute_key_sets_only_open_inputs() {
    let (server, key, manager) = host_with_keys(REQUIRE_KEY, &[calc()]).await;
    let result = |response: &Json| response["outputs"]["calc"]["result"].clone();
    for open in [json!({"calc": {"free": "mine", "extra": 1}}), json!({"free": "mine", "extra": 1})] {
        let (status, response) = execute(&server, &key, "calc", &json!({ "inputs": open })).await;
        assert_eq!(
            (status, result(&response)),
            (StatusCode::OK, json!(["configured", "mine", 1])),
            "{response}"
        );
    }
    let closed = [
        (json!({"set": {"item": "mine"}}), "set", "in the config"),
        (json!({"calc": {"item": "mine"}}), "calc", "a connection feeds it"),
        (json!({"item": "mine"}), "set", "in the config"),
        (json!({"set": {"item": null}}), "set", "in the config"),
    ];
    for (inputs, node, reason) in closed {
        for mode in ["sync", "async", "stream"] {
            let (status, response) =
                execute(&server, &key, "calc", &json!({ "inputs": inputs, "mode": mode })).await;
            assert_eq!(
                (status, &response["code"]),
                (StatusCode::FORBIDDEN, &json!("param.closed")),
                "{response}"
            );
            let issue = &response["issues"][0];
            let message = issue["message"].as_str().unwrap();
            assert!(message.contains("`item`") && message.contains(reason), "{issue}");
            assert_eq!(issue["node"], node);
            assert!(issue["hint"].as_str().unwrap().contains("manage"), "{issue}");
        }
    }
    let (status, response) =
        execute(&server, &manager, "calc", &json!({"inputs": {"set": {"item": "mine"}}})).await;
    assert_eq!((status, result(&response)), (StatusCode::OK, json!(["mine", "default", 0])), "{response}");
    let runs = server.request(Method::GET, "/runs").bearer_auth(&key).send().await.unwrap();
    assert_eq!(
        read_response(runs).await.1["runs"].as_array().unwrap().len(),
        3,
        "a rejected request starts no run"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn trusted_loopback_allows_closed_inputs() {
    let closed = json!({"inputs": {"set": {"item": "mine"}}});
    let (server, key, _) = host_with_keys(&["http.trust_loopback=true"], &[calc()]).await;
    let (status, response) = server.post("/workflows/calc/execute", &closed).await;
    assert_eq!((status, &response["outputs"]["set"]["text"]), (StatusCode::OK, &json!("mine")), "{response}");
    assert_eq!(
        execute(&server, &key, "calc", &closed).await.0,
        StatusCode::FORBIDDEN,
        "the scopes of a key apply on loopback too"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_setting_opens_no_input_and_causes_a_warning() {
    let (server, key, _) = host_with_keys(&["http.execute_overrides_config=true"], &[calc()]).await;

    let (status, response) =
        execute(&server, &key, "calc", &json!({"inputs": {"set": {"item": "mine"}}})).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "{response}");

    let findings = server.host.findings().unwrap();
    let finding = findings.iter().find(|finding| finding.code == "config.removed").unwrap();
    assert!(finding.warning);
    assert!(finding.message.contains("http.execute_overrides_config"), "{finding:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flat_name_reaches_only_open_inputs() {
    let document = json!({
        "format": "1.0", "name": "flat",
        "nodes": {
            "open": { "type": "TextSplitter", "config": { "chunk_overlap": 0 } },
            "set": { "type": "TextSplitter", "config": { "text": "configured", "chunk_overlap": 0 } },
        },
    });
    let (server, key, _) = host_with_keys(REQUIRE_KEY, &[document]).await;
    let (status, response) = execute(&server, &key, "flat", &json!({"inputs": {"text": "mine"}})).await;
    assert_eq!(status, StatusCode::FORBIDDEN, "{response}");
    assert_eq!(response["issues"][0]["node"], "set");
    assert!(
        response["issues"][0]["hint"].as_str().unwrap().contains(r#"{"open": {"text": ...}}"#),
        "{response}"
    );
    let (status, response) =
        execute(&server, &key, "flat", &json!({"inputs": {"open": {"text": "mine"}}})).await;
    assert_eq!(status, StatusCode::OK, "{response}");
    let outputs = response["outputs"].to_string();
    assert!(outputs.contains("mine") && outputs.contains("configured"), "{outputs}");
}

#[tokio::test(flavor = "multi_thread")]
async fn names_of_nested_workflows_and_builder_parameters_are_closed_too() {
    let inner = json!({
        "nodes": [
            { "id": "say", "type": "Template", "parameters": { "template": "{{ item }}", "item": "configured" } },
            { "id": "free", "type": "Template", "config": { "template": "{{ item | default('') }}" } },
        ],
        "connections": [],
    });
    let mapped = json!({ "workflow": inner, "input_mapping": { "text": "say.item" } });
    let outer = json!({
        "name": "outer",
        "nodes": [
            { "id": "inner", "type": "Workflow", "parameters": { "workflow": inner, "free_item": "outer" } },
            { "id": "mapped", "type": "Workflow", "config": mapped },
            { "id": "twice", "type": "Workflow", "config": { "workflow": {
                "nodes": [{ "id": "deep", "type": "Workflow", "config": mapped }], "connections": [],
            } } },
            { "id": "open", "type": "Workflow", "config": { "workflow": inner } },
        ],
        "connections": [],
    });
    let (server, key, manager) = host_with_keys(REQUIRE_KEY, &[outer]).await;
    for (node, name, mention) in [
        ("inner", "say_item", "`say.item`"),
        ("inner", "free_item", "in the config"),
        ("mapped", "text", "`say.item`"),
        ("twice", "deep_text", "`deep.say.item`"),
    ] {
        for inputs in [json!({ node: { name: "mine" } }), json!({ name: "mine" })] {
            let (status, response) = execute(&server, &key, "outer", &json!({ "inputs": inputs })).await;
            assert_eq!(
                (status, &response["code"]),
                (StatusCode::FORBIDDEN, &json!("param.closed")),
                "{inputs} {response}"
            );
            assert!(response["detail"].as_str().unwrap().contains(mention), "{response}");
        }
        let (status, response) =
            execute(&server, &manager, "outer", &json!({ "inputs": { node: { name: "mine" } } })).await;
        assert_eq!(status, StatusCode::OK, "{response}");
        assert!(response["outputs"][node].to_string().contains("mine"), "{response}");
    }
    let (status, response) =
        execute(&server, &key, "outer", &json!({"inputs": {"open": {"free_item": "mine"}}})).await;
    assert_eq!(status, StatusCode::OK, "{response}");
    assert!(response["outputs"]["open"].to_string().contains("mine"), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_gives_no_access_to_a_run_that_the_caller_may_not_start() {
    let (server, key, manager) = host_with_keys(REQUIRE_KEY, &[calc()]).await;
    let send = async |token: &str, inputs: &Json| {
        let post = server.request(Method::POST, "/workflows/calc/execute").bearer_auth(token);
        let post = post.header("idempotency-key", "one").json(&json!({ "inputs": inputs }));
        read_response(post.send().await.unwrap()).await
    };
    let closed = json!({"set": {"item": "mine"}});
    assert_eq!(send(&key, &closed).await.0, StatusCode::FORBIDDEN);
    let (status, first) = send(&manager, &closed).await;
    assert_eq!(status, StatusCode::OK, "the rejected request did not consume the key: {first}");
    assert_eq!(send(&key, &closed).await.0, StatusCode::FORBIDDEN);
    assert_eq!(send(&manager, &closed).await.1["run_id"], first["run_id"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_value_of_a_cycle_is_open_and_a_run_resumed_later_keeps_its_inputs() {
    let document = json!({
        "format": "1.0", "name": "halving",
        "nodes": {
            "halve": { "type": "Expression", "config": { "expression": "{'x': (x if x is defined else 100) / 2}" } },
            "wait": { "type": "SignalWait", "config": { "signal_name": "go" } },
        },
        "connections": [
            { "from": "halve.result.x", "to": "halve.x", "cycle": { "max_iterations": 50, "until": "x < 1" } },
            { "from": "halve.result", "to": "wait.data" },
        ],
    });
    let (server, key, _) = host_with_keys(REQUIRE_KEY, &[document]).await;
    let (status, response) = execute(&server, &key, "halving", &json!({"inputs": {"halve": {"x": 4}}})).await;
    assert_eq!(status, StatusCode::ACCEPTED, "{response}");
    let run = response["run_id"].as_str().unwrap().to_owned();
    let server = server.restarted(REQUIRE_KEY).await;
    let signal = server.request(Method::POST, &format!("/runs/{run}/signal")).bearer_auth(&key);
    let signalled = signal.json(&json!({"name": "go", "value": 1})).send().await.unwrap();
    assert!(signalled.status().is_success());
    let run_status = async || {
        let get = server.request(Method::GET, &format!("/status/{run}")).bearer_auth(&key);
        read_response(get.send().await.unwrap()).await.1
    };
    let response = Wait::new("the run completes").value(run_status, |run| run["status"] == "completed").await;
    assert_eq!(response["outputs"]["halve"]["result"], json!({"x": 0.5}), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_input_that_replaces_a_configured_one_is_closed_too() {
    let publish = json!({ "broker": "mqtt://127.0.0.1:1", "topic": "alerts" });
    let document = json!({
        "format": "1.0", "name": "replaced",
        "nodes": {
            "list": { "type": "DirectoryReader", "config": { "directory_path": ".", "file_patterns": ["*.csv"] } },
            "publish": { "type": "MQTTPublish", "config": publish },
        },
    });
    let (server, key, _) = host_with_keys(REQUIRE_KEY, &[document]).await;
    for (node, name, replaced) in
        [("list", "pattern", "`file_patterns`"), ("publish", "messages", "the topic")]
    {
        let body = json!({ "inputs": { node: { name: ["x"] } } });
        let (status, response) = execute(&server, &key, "replaced", &body).await;
        assert_eq!(
            (status, &response["code"]),
            (StatusCode::FORBIDDEN, &json!("param.closed")),
            "{response}"
        );
        assert!(response["issues"][0]["message"].as_str().unwrap().contains(replaced), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_of_code_and_default_headers_are_closed() {
    let code = json!({"code": "result = [tenant, count]", "variables": {"tenant": "acme", "count": 1}});
    let documents = [
        json!({"format": "1.0", "name": "code", "nodes": {"n": {"type": "PythonCode", "config": code}}}),
        json!({"format": "1.0", "name": "rest", "nodes": {"n": {"type": "RESTClient", "config": {
            "base_url": "http://127.0.0.1:9", "resource": "x", "default_headers": {"X-Tenant": "acme"},
        }}}}),
        json!({"format": "1.0", "name": "around", "nodes": {"n": {"type": "Workflow", "config": {
            "workflow": {"format": "1.0", "name": "inner", "nodes": {"i": {"type": "PythonCode", "config": {
                "code": "result = tenant", "variables": {"tenant": "acme"},
            }}}},
            "input_mapping": {"tenant": "i.tenant"},
        }}}}),
    ];
    let (server, key, _) = host_with_keys(REQUIRE_KEY, &documents).await;
    for (workflow, inputs) in [
        ("code", json!({"tenant": "other"})),
        ("rest", json!({"headers": {"X-Tenant": "other"}})),
        ("around", json!({"tenant": "other"})),
    ] {
        let (status, response) = execute(&server, &key, workflow, &json!({"inputs": {"n": inputs}})).await;
        assert_eq!(
            (status, &response["code"]),
            (StatusCode::FORBIDDEN, &json!("param.closed")),
            "{workflow}: {response}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn execute_key_cannot_change_workflows_flows_or_reserved_cluster_entries() {
    let (server, key, _) = host_with_keys(REQUIRE_KEY, &[calc()]).await;
    for (method, path, status) in [
        (Method::PUT, "/workflows/calc", 403),
        (Method::DELETE, "/workflows/calc", 403),
        (Method::PUT, "/flows/calc", 403),
        (Method::POST, "/flows/calc/restart", 403),
        (Method::POST, "/cluster/step-down", 403),
        // Entries that hosts use to coordinate schedules, and the leases of states and locks.
        (Method::PUT, "/cluster/map/schedule%2Fnightly", 422),
        (Method::DELETE, "/cluster/map/state%2Fx", 422),
        (Method::POST, "/cluster/leases/owner%2Fx", 422),
    ] {
        let request = server.request(method.clone(), path).bearer_auth(&key);
        let raw_response =
            request.json(&json!({"value": 1, "holder": "x", "ttl_s": 1})).send().await.unwrap();
        let (actual, response) = read_response(raw_response).await;
        assert_eq!(actual.as_u16(), status, "{method} {path} {response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn execute_key_chooses_no_target() {
    let inner = json!({"format": "1.0", "nodes": {"read": {"type": "TextReader"}}});
    let document = json!({
        "format": "1.0", "name": "targets",
        "nodes": {
            "read": { "type": "TextReader" },
            "nested": { "type": "Workflow", "config": { "workflow": inner, "input_mapping": {"place": "read.file_path"} } },
            "fetch": { "type": "HTTPRequest", "config": { "url": "http://127.0.0.1:9/orders/7" } },
        },
    });
    let (server, key, _) = host_with_keys(&[], &[document]).await;

    for (inputs, reason) in [
        (json!({"read": {"file_path": "a.txt"}}), "it chooses the file"),
        (json!({"nested": {"place": "a.txt"}}), "it chooses the file"),
        (json!({"fetch": {"method": "DELETE"}}), "it chooses the selector"),
        (json!({"method": "DELETE"}), "it chooses the selector"),
        (json!({"fetch": {"params": {"customer": "other"}}}), "it chooses the selector"),
    ] {
        let (status, response) = execute(&server, &key, "targets", &json!({"inputs": inputs})).await;
        assert_eq!(status, StatusCode::FORBIDDEN, "{response}");

        let issue = &response["issues"][0];
        assert!(issue["message"].as_str().unwrap().contains(reason), "{issue}");
        assert!(issue["hint"].as_str().unwrap().contains("`inputs`"), "{issue}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn execute_key_chooses_a_target_that_the_document_declares() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "pencils").unwrap();
    let document = json!({
        "format": "1.1", "name": "show",
        "inputs": { "file": { "type": "string", "to": "read.file_path" } },
        "nodes": { "read": { "type": "TextReader" } },
    });
    let (server, key, _) = host_with_keys(&[], &[document]).await;

    let (_, response) = execute(&server, &key, "show", &json!({"inputs": {"file": file.path()}})).await;
    assert_eq!(response["outputs"]["read"]["text"], "pencils", "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_reads_the_keys_of_an_unconfined_host() {
    let document = json!({"format": "1.0", "name": "show", "nodes": {"read": {"type": "TextReader"}}});
    let (server, _, key) = host_with_keys(&[], &[document]).await;

    let keys = server.host.config.host.data.join("keys.json");
    let (_, response) = execute(&server, &key, "show", &json!({"inputs": {"file_path": keys}})).await;
    assert!(response.to_string().contains("policy.file"), "{response}");
}
