//! Where secrets go, and where they are not shown.

use std::sync::Arc;

use serde_json::json;

use super::{Host, Server, TOKEN, denied, one, outputs};
use crate::support::Folder;

#[tokio::test]
async fn a_secret_goes_only_to_the_origin_in_the_config() {
    let (home, other, host) = (Server::start(), Server::start(), Host::with(""));
    let auth = json!({"bearer": "env:SHOP_TOKEN"});
    let bound = json!({"url": home.url("/"), "auth": auth, "headers": {"X-Auth-Token": TOKEN}});
    let socket = |server: &Server| server.url("/").replace("http", "ws");
    for (kind, config, url) in [
        ("HTTPRequest", bound.clone(), other.url("/")),
        ("RateLimitedAPI", bound.clone(), other.url("/")),
        ("HTTPRequest", json!({"auth": auth}), other.url("/")),
        ("WebSocket", json!({"url": socket(&home), "auth": auth}), socket(&other)),
    ] {
        denied(host.run(kind, config, json!({"url": url})).await, "http.auth.origin", &other.url(""));
    }
    let connected = json!({"format": "1.0", "nodes": {
        "t": {"type": "Template", "config": {"template": other.url("/")}}, "n": {"type": "HTTPRequest", "config": bound},
    }, "connections": [{"from": "t.text", "to": "n.url"}]});
    denied(host.post("/execute", &json!({"workflow": connected})).await, "http.auth.origin", "bound to");
    let first = format!("page/{}", other.port);
    let pages =
        json!({"base_url": home.url(""), "auth": auth, "resource": first, "pagination": {"type": "link"}});
    denied(host.run("RESTClient", pages, json!({})).await, "http.origin", &other.url(""));
    assert_eq!(other.heads(), [""; 0]);
    outputs(
        host.run("HTTPRequest", bound, json!({"url": home.url(&format!("/to?{}", other.url("/")))})).await,
    );
    assert_eq!(home.heads().last().unwrap().matches(TOKEN).count(), 2);
    assert!(matches!(other.heads().as_slice(), [head] if !head.contains(TOKEN)), "{:?}", other.heads());
}

#[tokio::test]
async fn literal_secrets_are_reported_and_masked_and_still_work() {
    let (server, host) = (Server::start(), Host::with(""));
    let url = server.url("/?api_key=hunter1").replace("//", "//ada:hunter2@");
    let config =
        json!({"url": url, "headers": {"Cookie": "hunter3", "X-Auth-Token": "hunter4", "Accept": "*/*"}});
    let mut declared = one("HTTPRequest", &json!({}));
    declared["format"] = json!("1.1");
    declared["inputs"] = json!({"address": {"type": "string", "to": "n.url", "default": url}});
    assert_eq!(host.register("declared", &declared).await.0, 201);
    let (status, registered) = host.register("w", &one("HTTPRequest", &config)).await;
    assert_eq!((status, registered["warnings"].as_array().unwrap().len()), (201, 3), "{registered}");
    let folder = Arc::clone(&host.folder);
    drop(host);
    let host = Host::in_folder(folder);
    assert_eq!(outputs(host.execute("w", json!({})).await)["response"]["url"], server.url("/?api_key=***"));
    assert!(["hunter1", "hunter3", "hunter4"].iter().all(|secret| server.heads()[0].contains(secret)));
    let mut answers = vec![registered.to_string(), host.log.lock().unwrap().clone()];
    for name in ["w", "declared"] {
        for part in ["", "/schema", "/graph", "/versions"] {
            answers.push(host.get(&format!("/workflows/{name}{part}")).await.to_string());
        }
    }
    for path in ["/workflows", "/openapi.json", "/runs", "/security"] {
        answers.push(host.get(path).await.to_string());
    }
    assert!(answers[1].contains("workflow.secret") && answers.last().unwrap().contains("workflow.secret"));
    answers.push(host.register("bad", &one("HTTPRequest", &json!({"timeout_s": url}))).await.1.to_string());
    for answer in answers {
        assert!(!answer.contains("hunter"), "{answer}");
    }
}

#[tokio::test]
async fn a_masked_document_is_not_registered_again() {
    let (server, host) = (Server::start(), Host::with(""));
    let url = server.url("/").replace("//", "//ada:hunter2@");
    let request = one("HTTPRequest", &json!({"url": url}));
    for document in [
        one("Workflow", &json!({"workflow": request})),
        one("HTTPRequest", &json!({"headers": {"Cookie": "a=b"}})),
        one("HTTPRequest", &json!({"headers": {"Authorization": "Bearer a"}})),
        request,
    ] {
        let (_, registered) = host.register("w", &document).await;
        let (status, answer) = host.register("w", &registered["document"]).await;
        assert!(status == 422 && answer.to_string().contains("`***`"), "{status} {answer}");
        assert_eq!(host.get("/workflows/w").await["version"], registered["version"]);
    }
    let redacting = one("Template", &json!({"template": "https://user:***@shop"}));
    assert_eq!(host.register("redacting", &redacting).await.0, 201);
}

#[test]
fn validate_warns_without_showing_the_secret() {
    let document = "format: '1.0'\nnodes:\n  n:\n    type: HTTPRequest\n    config:\n      url: http://ada:hunter2@shop.example/\n      \
                    headers: { Authorization: Bearer hunter3, Accept: a }\n";
    let said = Folder::with("f.yaml", document).kailash(&["validate", "f.yaml"]);
    for part in [
        "warning[config.secret]",
        "warning[http.auth.cleartext]",
        "ada:***@shop",
        "Authorization: ***, Accept",
    ] {
        assert!(
            said.code == 0 && said.err.contains(part) && !said.err.contains("hunter"),
            "{part}: {said:?}"
        );
    }
}
