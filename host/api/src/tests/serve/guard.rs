//! Access control of the API: keys and scopes, origins, and rate limits.

use kailash_host_base::keys::{Keys, Scope, Scopes};
use reqwest::{Method, StatusCode};
use serde_json::json;

use crate::testing::{TestServer, inputs, read_response};

#[tokio::test(flavor = "multi_thread")]
async fn non_loopback_address_requires_a_key() {
    let data = tempfile::tempdir().unwrap();
    let folder = format!("host.data={}", data.path().display());
    let settings = [folder.as_str(), "http.listen=0.0.0.0:0"];
    let config = kailash_host_base::config::Layers::new().settings(settings).unwrap().config().unwrap();
    let host = std::sync::Arc::new(kailash_host::lifecycle::Host::start(config).await.unwrap());
    let refused = crate::Listener::bind(host.clone()).await.err().unwrap();
    assert_eq!((refused.kind(), refused.code()), (kailash_core::ErrorKind::Denied, "http.open"));
    let add = format!("kailash keys add NAME --data {}", data.path().display());
    assert!(refused.hint().unwrap().contains(&add), "{refused:?}");
    host.keys.add("first", Scopes::all()).unwrap();
    let listener = crate::Listener::bind(host).await.unwrap();
    assert!(!listener.address().ip().is_loopback());
}

#[test]
fn key_file_is_private_and_concurrent_changes_are_not_lost() {
    use std::os::unix::fs::PermissionsExt;
    let data = tempfile::tempdir().unwrap();
    std::fs::set_permissions(data.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    std::thread::scope(|scope| {
        for name in ["a", "b", "c", "d"] {
            // Each thread opens its own handle, as a separate process would.
            scope.spawn(|| Keys::open(data.path()).unwrap().add(name, Scopes::all()).unwrap());
        }
    });
    assert_eq!(Keys::open(data.path()).unwrap().list().unwrap().len(), 4);
    let mode = std::fs::metadata(data.path().join("keys.json")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_grants_only_its_scopes_and_nothing_once_revoked() {
    let server = TestServer::with(&["http.require_key=true"]).await;
    let keys = &server.host.keys;
    let token = |name: &str, scope: Scope| keys.add(name, Scopes::new([scope])).unwrap().1;
    let read_key = token("r", Scope::Read);
    let execute_key = token("e", Scope::Execute);
    let manage_key = token("m", Scope::Manage);
    let get = |key: String| server.request(Method::GET, "/runs").bearer_auth(key).send();
    let execute = |key: String| {
        server
            .request(Method::POST, "/workflows/count/execute")
            .header("x-api-key", key)
            .json(&inputs(1))
            .send()
    };
    let delete = |key: String| server.request(Method::DELETE, "/workflows/wait").bearer_auth(key).send();
    for (key, expected) in
        [(&read_key, [200, 403, 403]), (&execute_key, [403, 200, 403]), (&manage_key, [403, 403, 204])]
    {
        let responses = [get(key.clone()).await, execute(key.clone()).await, delete(key.clone()).await];
        assert_eq!(responses.map(|response| response.unwrap().status().as_u16()), expected);
    }
    let inline = json!({"workflow": {"format": "1.0", "name": "x", "nodes": []}});
    let post = server.request(Method::POST, "/execute").bearer_auth(&execute_key).json(&inline);
    assert_eq!(
        post.send().await.unwrap().status(),
        StatusCode::FORBIDDEN,
        "a document needs the scope manage"
    );

    let anonymous = server.request(Method::GET, "/runs").send().await.unwrap();
    assert_eq!(anonymous.headers()["www-authenticate"], "Bearer");
    let (status, body) = read_response(anonymous).await;
    assert_eq!((status, &body["code"]), (StatusCode::UNAUTHORIZED, &json!("key.none")));
    keys.revoke("r").unwrap();
    let (status, body) = read_response(get(read_key).await.unwrap()).await;
    assert_eq!((status, &body["code"]), (StatusCode::UNAUTHORIZED, &json!("key.wrong")));
    for path in ["/health", "/ready", "/openapi.json"] {
        assert_eq!(server.get(path).await.0, StatusCode::OK, "{path} needs no key");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_keys_are_rejected_even_if_none_is_required_and_never_echoed() {
    let server = TestServer::new().await;
    let (key, token) = server.host.keys.add("one", Scopes::all()).unwrap();
    let forged = format!("kls_{}_{}", key.id, "0".repeat(64));
    for wrong in ["", "x", "kls_", "kls_0_0", forged.as_str(), &token[..token.len() - 1]] {
        let response = server.request(Method::GET, "/runs").header("x-api-key", wrong).send().await.unwrap();
        let (status, body) = read_response(response).await;
        assert_eq!((status, &body["code"]), (StatusCode::UNAUTHORIZED, &json!("key.wrong")), "{wrong}");
        assert!(wrong.len() < 8 || !body.to_string().contains(wrong));
    }
    let stored = std::fs::read_to_string(server.host.config.host.data.join("keys.json")).unwrap();
    let secret = token.rsplit('_').next().unwrap();
    assert!(stored.contains("\"blake3:") && !stored.contains(secret), "only a hash is stored");
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_origin_or_host_header_is_rejected() {
    let server = TestServer::new().await;
    let get_from = |host: &'static str, origin: Option<&'static str>| {
        let get = server.request(Method::GET, "/runs").header("host", host);
        origin.into_iter().fold(get, |get, origin| get.header("origin", origin)).send()
    };
    assert_eq!(get_from("localhost:80", None).await.unwrap().status(), StatusCode::OK);
    assert_eq!(get_from("127.0.0.1", Some("http://127.0.0.1")).await.unwrap().status(), StatusCode::OK);
    for (host, origin) in
        [("evil.example", None), ("127.0.0.1", Some("http://evil.example")), ("localhost", Some("null"))]
    {
        assert_eq!(
            get_from(host, origin).await.unwrap().status(),
            StatusCode::FORBIDDEN,
            "{host} {origin:?}"
        );
    }
    let plain = server.request(Method::POST, "/workflows/count/execute").header("content-type", "text/plain");
    let status = plain.body("{}").send().await.unwrap().status();
    assert_eq!(
        status,
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "a content type that any page can send cross-origin is rejected"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn client_over_the_rate_limit_receives_retry_after() {
    let server = TestServer::with(&["http.rate_per_s=5"]).await;
    let mut refused = 0;
    for _ in 0..20 {
        let response = server.request(Method::GET, "/runs").send().await.unwrap();
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            assert_eq!(response.headers()["retry-after"], "1");
            refused += 1;
        }
    }
    assert!((10..=15).contains(&refused), "{refused} of 20 were rejected");
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_over_the_limit_are_rejected_with_retry_after() {
    let settings = ["runs.max_running=1", "runs.max_waiting=2"];
    let server = TestServer::with(&settings).await;
    let runs =
        [server.start_run("hold").await, server.start_run("hold").await, server.start_run("hold").await];
    assert_eq!(server.get(&format!("/status/{}", runs[2])).await.1["status"], "pending");
    let post = server.request(Method::POST, "/workflows/hold/execute").json(&json!({"mode": "async"}));
    let response = post.send().await.unwrap();
    assert_eq!(
        (response.status(), &response.headers()["retry-after"]),
        (StatusCode::TOO_MANY_REQUESTS, &"1".parse().unwrap())
    );
    assert_eq!(read_response(response).await.1["code"], "runs.waiting");
    server.probe.release(3);
    for run in &runs {
        server.wait_for_status(run, "completed").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_over_the_concurrency_limit_are_rejected() {
    let server = TestServer::with(&["http.max_requests=4"]).await;
    let held: Vec<_> = (0..4)
        .map(|_| {
            tokio::spawn(server.request(Method::POST, "/workflows/hold/execute").json(&json!({})).send())
        })
        .collect();
    server.probe.wait_for_held(4).await;
    let response = server.request(Method::GET, "/runs").send().await.unwrap();
    assert_eq!(read_response(response).await.1["code"], "http.requests");
    for path in ["/health", "/ready"] {
        assert_eq!(server.get(path).await.0, StatusCode::OK, "{path}");
    }
    server.probe.release(4);
    for held in held {
        drop(held.await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_readiness_ignore_keys_and_rate_limits_but_check_the_host_header() {
    let server = TestServer::with(&["http.rate_per_s=1", "http.require_key=true"]).await;
    for path in ["/health", "/ready"].repeat(10) {
        let response = server.request(Method::GET, path).header("x-api-key", "wrong").send().await.unwrap();
        assert_eq!(response.status(), StatusCode::OK, "{path}");
    }
    let foreign = server.request(Method::GET, "/health").header("host", "evil.example").send().await.unwrap();
    assert_eq!(foreign.status(), StatusCode::FORBIDDEN);
}
