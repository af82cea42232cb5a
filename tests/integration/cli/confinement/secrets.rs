//! Secrets are sent only to their origin, and are masked in responses and logs.

use serde_json::json;

use super::{RecordingServer, TOKEN, assert_denied, outputs, run_node, single_node, start_host};
use crate::cli::support::Folder;

#[tokio::test]
async fn secret_is_sent_only_to_the_origin_in_the_config() {
    let home = RecordingServer::start();
    let other = RecordingServer::start();
    let host = start_host("");
    let auth = json!({"bearer": "env:SHOP_TOKEN"});
    let bound = json!({"url": home.url("/"), "auth": auth, "headers": {"X-Auth-Token": TOKEN}});
    let socket = |server: &RecordingServer| server.url("/").replace("http", "ws");
    for (kind, config, url) in [
        ("HTTPRequest", bound.clone(), other.url("/")),
        ("RateLimitedAPI", bound.clone(), other.url("/")),
        ("HTTPRequest", json!({"auth": auth}), other.url("/")),
        ("WebSocket", json!({"url": socket(&home), "auth": auth}), socket(&other)),
    ] {
        assert_denied(
            run_node(&host, kind, config, json!({"url": url})).await,
            "http.auth.origin",
            &other.url(""),
        );
    }
    let connected = json!({"format": "1.0", "nodes": {
        "t": {"type": "Template", "config": {"template": other.url("/")}}, "n": {"type": "HTTPRequest", "config": bound},
    }, "connections": [{"from": "t.text", "to": "n.url"}]});
    assert_denied(
        host.post("/execute", &json!({"workflow": connected})).await,
        "http.auth.origin",
        "bound to",
    );
    let first = format!("page/{}", other.port);
    let pages =
        json!({"base_url": home.url(""), "auth": auth, "resource": first, "pagination": {"type": "link"}});
    assert_denied(run_node(&host, "RESTClient", pages, json!({})).await, "http.origin", &other.url(""));
    assert_eq!(other.heads(), [""; 0]);
    outputs(
        run_node(&host, "HTTPRequest", bound, json!({"url": home.url(&format!("/to?{}", other.url("/")))}))
            .await,
    );
    assert_eq!(home.heads().last().unwrap().matches(TOKEN).count(), 2);
    assert!(matches!(other.heads().as_slice(), [head] if !head.contains(TOKEN)), "{:?}", other.heads());
}

#[tokio::test]
async fn literal_secrets_are_reported_and_masked_and_still_work() {
    let server = RecordingServer::start();
    let mut host = start_host("");
    let url = server.url("/?api_key=hunter1").replace("//", "//ada:hunter2@");
    let config =
        json!({"url": url, "headers": {"Cookie": "hunter3", "X-Auth-Token": "hunter4", "Accept": "*/*"}});
    let mut declared = single_node("HTTPRequest", &json!({}));
    declared["format"] = json!("1.1");
    declared["inputs"] = json!({"address": {"type": "string", "to": "n.url", "default": url}});
    assert_eq!(host.register("declared", &declared).await.0, 201);
    let (status, registered) = host.register("w", &single_node("HTTPRequest", &config)).await;
    assert_eq!((status, registered["warnings"].as_array().unwrap().len()), (201, 3), "{registered}");
    host.kill_and_wait();
    let first_log_size = host.log_size();
    host.restart();
    assert_eq!(outputs(host.execute("w", json!({})).await)["response"]["url"], server.url("/?api_key=***"));
    assert!(["hunter1", "hunter3", "hunter4"].iter().all(|secret| server.heads()[0].contains(secret)));
    let mut responses = vec![registered.to_string(), host.log_since(first_log_size)];
    for name in ["w", "declared"] {
        for part in ["", "/schema", "/graph", "/versions"] {
            responses.push(host.get(&format!("/workflows/{name}{part}")).await.to_string());
        }
    }
    for path in ["/workflows", "/openapi.json", "/runs", "/security"] {
        responses.push(host.get(path).await.to_string());
    }
    assert!(
        responses[1].contains("workflow.secret") && responses.last().unwrap().contains("workflow.secret")
    );
    responses.push(
        host.register("bad", &single_node("HTTPRequest", &json!({"timeout_s": url}))).await.1.to_string(),
    );
    for response in responses {
        assert!(!response.contains("hunter"), "{response}");
    }
}

#[tokio::test]
async fn a_masked_document_is_not_registered_again() {
    let server = RecordingServer::start();
    let host = start_host("");
    let url = server.url("/").replace("//", "//ada:hunter2@");
    let request = single_node("HTTPRequest", &json!({"url": url}));
    for document in [
        single_node("Workflow", &json!({"workflow": request})),
        single_node("HTTPRequest", &json!({"headers": {"Cookie": "a=b"}})),
        single_node("HTTPRequest", &json!({"headers": {"Authorization": "Bearer a"}})),
        request,
    ] {
        let (_, registered) = host.register("w", &document).await;
        let (status, response) = host.register("w", &registered["document"]).await;
        assert!(status == 422 && response.to_string().contains("`***`"), "{status} {response}");
        assert_eq!(host.get("/workflows/w").await["version"], registered["version"]);
    }
    let redacting = single_node("Template", &json!({"template": "https://user:***@shop"}));
    assert_eq!(host.register("redacting", &redacting).await.0, 201);
}

#[test]
fn validate_warns_without_showing_the_secret() {
    let document = "format: '1.0'\nnodes:\n  n:\n    type: HTTPRequest\n    config:\n      url: http://ada:hunter2@shop.example/\n      \
                    headers: { Authorization: Bearer hunter3, Accept: a }\n";
    let output = Folder::with("f.yaml", document).kailash(&["validate", "f.yaml"]);
    for part in [
        "warning[config.secret]",
        "warning[http.auth.cleartext]",
        "ada:***@shop",
        "Authorization: ***, Accept",
    ] {
        assert!(
            output.code == 0 && output.err.contains(part) && !output.err.contains("hunter"),
            "{part}: {output:?}"
        );
    }
}
