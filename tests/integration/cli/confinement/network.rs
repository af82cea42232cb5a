//! The hosts that nodes may connect to.

use kailash_core::testing::reserve_address;
use kailash_test_support::wait::Wait;
use serde_json::{Value, json};

use super::{RecordingServer, TOKEN, assert_denied, outputs, run_node, single_node, start_host};
use crate::http_client;

/// Returns a config for each node type that opens connections, with `endpoint` (`host:port`) as its target.
fn network_nodes(endpoint: &str) -> Vec<(&'static str, Value)> {
    let url = format!("http://{endpoint}/");
    let mut nodes = vec![
        ("HTTPRequest", json!({"url": url, "retry_count": 3})),
        ("RateLimitedAPI", json!({"url": url})),
        ("RESTClient", json!({"base_url": url})),
        ("GraphQL", json!({"endpoint": url, "query": "{ a }"})),
        ("WebSocket", json!({"url": format!("ws://{endpoint}/"), "message": "a"})),
        (
            "SQLDatabase",
            json!({"connection_string": format!("postgres://u@{endpoint}/a"), "query": "SELECT 1"}),
        ),
        ("MQTTPublish", json!({"broker": format!("mqtt://{endpoint}"), "topic": "a", "payload": "b"})),
    ];
    if cfg!(feature = "kafka") {
        nodes.push(("StreamPublisher", json!({"brokers": endpoint, "topic": "a", "value": "b"})));
    }
    nodes
}

#[tokio::test]
async fn a_host_that_is_not_listed_gets_no_connection() {
    let listed = RecordingServer::start();
    let other = RecordingServer::start();
    let host = start_host(&format!(
        "[nodes]\nhosts = ['127.0.0.1:{}']\nprivate_addresses = true\nenv = ['SHOP_*']",
        listed.port
    ));
    let endpoint = format!("127.0.0.1:{}", other.port);
    let grant =
        json!({"oauth2": {"token_url": other.url("/"), "client_id": "a", "client_secret": "env:SHOP_TOKEN"}});
    let mut configs = network_nodes(&endpoint);
    configs.push(("HTTPRequest", json!({"url": listed.url("/"), "auth": grant})));
    configs.push(("HealthCheck", json!({"targets": [{"address": endpoint}]})));
    if cfg!(feature = "vision") {
        configs.push(("MJPEGCamera", json!({"url": other.url("/")})));
    }
    for (kind, config) in configs {
        assert_denied(host.register("w", &single_node(kind, &config)).await, "policy.host", "nodes.hosts");
    }
    let get = |url: String| run_node(&host, "HTTPRequest", json!({}), json!({"url": url}));
    assert_eq!(outputs(get(listed.url("/")).await)["status_code"], 200);
    assert_denied(get(other.url("/")).await, "policy.host", &endpoint);
    assert_denied(get(listed.url(&format!("/to?{}", other.url("/")))).await, "policy.host", &endpoint);
    let pages = json!({"base_url": listed.url(""), "pagination": {"type": "link", "allowed_origins": [other.url("")]}});
    let first = json!({"resource": format!("page/{}", other.port)});
    assert_denied(run_node(&host, "RESTClient", pages, first).await, "policy.host", &endpoint);
    let targets = json!({"targets": [{"address": endpoint}, {"url": other.url("/")}]});
    let checked = outputs(run_node(&host, "HealthCheck", json!({}), targets).await).to_string();
    assert_eq!(checked.matches("policy.host").count(), 2, "{checked}");
    let services =
        json!({"services": [{"name": "a", "type": "redis", "url": format!("redis://{endpoint}")}]});
    assert!(
        outputs(run_node(&host, "SDKHealthCheck", json!({}), services).await)
            .to_string()
            .contains("nodes.hosts")
    );
    assert_eq!(other.heads(), [""; 0]);
}

#[tokio::test]
async fn a_listed_name_is_checked_by_the_address_that_it_resolves_to() {
    let server = RecordingServer::start();
    let endpoint = format!("localhost:{}", server.port);
    let host = start_host("[nodes]\nhosts = ['*']");
    for (kind, config) in network_nodes(&endpoint) {
        assert_denied(
            run_node(&host, kind, config, json!({})).await,
            "policy.address",
            "nodes.private_addresses",
        );
    }
    assert_denied(
        host.register("w", &single_node("HTTPRequest", &json!({"url": server.url("/")}))).await,
        "policy.address",
        "private",
    );
    assert_eq!(server.heads(), [""; 0]);
    let host = start_host("[nodes]\nhosts = ['localhost']\nprivate_addresses = true");
    outputs(run_node(&host, "HTTPRequest", json!({"url": format!("http://{endpoint}/")}), json!({})).await);
    assert_eq!(server.heads().len(), 1);
}

#[tokio::test]
async fn requests_go_through_the_proxy_of_the_section() {
    let proxy = RecordingServer::start();
    let server = RecordingServer::start();
    let host = start_host(&format!("[nodes]\nhosts = ['localhost']\nproxy = '{}'", proxy.url("")));
    let url = format!("http://localhost:{}/a", server.port);
    outputs(run_node(&host, "HTTPRequest", json!({}), json!({"url": url})).await);
    assert_denied(
        run_node(&host, "HTTPRequest", json!({}), json!({"url": server.url("/")})).await,
        "policy.host",
        "nodes.hosts",
    );
    assert!(matches!(proxy.heads().as_slice(), [head] if head.contains(&url)), "{:?}", proxy.heads());
    assert_eq!(server.heads(), [""; 0]);
}

#[tokio::test]
async fn references_name_only_listed_variables_and_files() {
    let server = RecordingServer::start();
    let host = start_host(
        "[nodes]\nhosts = ['127.0.0.1']\nprivate_addresses = true\nread = ['in']\nenv = ['SHOP_*']\nsecret_files = ['secrets']",
    );
    let send = |secret: &str| {
        run_node(&host, "HTTPRequest", json!({"url": server.url("/"), "auth": {"bearer": secret}}), json!({}))
    };
    outputs(send("env:SHOP_TOKEN").await);
    outputs(send("file:secrets/token").await);
    assert_denied(send("env:OTHER_TOKEN").await, "policy.env", "`OTHER_TOKEN` is not listed in `nodes.env`");
    assert_denied(send("file:in/a.txt").await, "policy.file", "nodes.secret_files");
    let database = single_node("SQLDatabase", &json!({"connection_string": "env:OTHER_TOKEN"}));
    assert_denied(host.register("w", &database).await, "policy.env", "nodes.env");
    assert_eq!(server.heads().iter().map(|head| head.contains(TOKEN)).collect::<Vec<_>>(), [true, true]);
}

#[tokio::test]
async fn a_flow_listens_and_replies_only_on_a_listed_address() {
    let port = reserve_address().port();
    let host = start_host(&format!("[nodes]\nlisten = ['127.0.0.1:{port}']"));
    for kind in ["Gateway", "HTTPRequests"] {
        assert_denied(
            host.register("w", &single_node(kind, &json!({"listen": "127.0.0.1:0"}))).await,
            "policy.listen",
            "nodes.listen",
        );
    }
    let frames = json!({"listen": format!("127.0.0.1:{port}"), "tcp": {"listen": "127.0.0.1:0"}});
    assert_denied(
        host.register("w", &single_node("Gateway", &frames)).await,
        "policy.listen",
        "nodes.listen",
    );
    let echo = json!({"format": "1.0", "nodes": {
        "in": {"type": "HTTPRequests", "config": {"listen": format!("127.0.0.1:{port}"), "path": "/echo"}},
        "out": {"type": "HTTPReply"},
    }, "connections": [{"from": "in.requests", "to": "out.data", "stream": true}]});
    let (status, response) = host.register("echo", &echo).await;
    assert_eq!(status, 201, "{response}");
    host.send(reqwest::Method::PUT, "/flows/echo", Some(&json!({}))).await;
    let client = http_client::new();
    let wait = Wait::new("the flow listens");
    let response = loop {
        match client.post(format!("http://127.0.0.1:{port}/echo")).json(&json!("ping")).send().await {
            Ok(response) => break response,
            Err(_) => wait.pause(&host.get("/flows/echo").await).await,
        }
    };
    assert!(response.text().await.unwrap().contains("ping"));
}
