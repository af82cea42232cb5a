//! Reading artifacts: ranges, validators, pages, rights and stalled clients.

use kailash_core::artifact::ArtifactHash;
use kailash_host_base::keys::Restrictions;
use kailash_test_support::wait::Wait;
use reqwest::Method;
use serde_json::json;
use tokio::{io::AsyncWriteExt, net::TcpStream};

use super::{content, outcome, put, route, send};
use crate::testing::TestServer;

#[tokio::test(flavor = "multi_thread")]
async fn download_follows_ranges_and_validators() {
    let server = TestServer::with(&["http.max_body_bytes=1024"]).await;
    let content = content(1_300_000);
    let hash = ArtifactHash::of(&content);
    let path = route(&content);
    let tag = format!("\"{hash}\"");
    assert_eq!(outcome(server.request(Method::GET, &path)).await, "404 artifact.missing");
    assert_eq!(outcome(server.request(Method::GET, "/artifacts/..%2Fkeys.json")).await, "422 artifact.hash");
    let stored = json!({ "hash": hash, "len": 1_300_000, "signature": null });
    assert_eq!(send(put(&server, &content)).await, (201, stored));

    let head = server.request(Method::HEAD, &path).header("range", "bytes=0-0").send().await.unwrap();
    assert_eq!(head.status(), 200);
    for (name, value) in [
        ("content-length", "1300000"),
        ("content-type", "application/octet-stream"),
        ("content-disposition", format!("attachment; filename={tag}").as_str()),
        ("x-content-type-options", "nosniff"),
        ("accept-ranges", "bytes"),
        ("etag", tag.as_str()),
    ] {
        assert_eq!(head.headers()[name], value, "{name}");
    }

    let get = |name: &str, value: &str| server.request(Method::GET, &path).header(name, value);
    for (range, first, last) in [("5-9", 5, 9), ("600000-", 600_000, 1_299_999), ("-1", 1_299_999, 1_299_999)]
    {
        let response = get("range", &format!("bytes={range}")).header("if-range", &tag).send().await.unwrap();
        assert_eq!(response.status(), 206);
        assert_eq!(response.headers()["content-range"], format!("bytes {first}-{last}/1300000"));
        assert!(response.bytes().await.unwrap() == content[first..=last], "{range}");
    }
    for request in
        [get("range", "bytes=0-1,5-6"), get("range", "bytes=0-1").header("if-range", format!("W/{tag}"))]
    {
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), 200);
        assert!(response.bytes().await.unwrap() == content, "an ignored range returns everything");
    }
    let outside = get("range", "bytes=1300000-").send().await.unwrap();
    assert_eq!(outside.status(), 416);
    assert_eq!(outside.headers()["content-range"], "bytes */1300000");
    assert_eq!(get("if-none-match", &format!("\"x\", W/{tag}")).send().await.unwrap().status(), 304);
    assert_eq!(outcome(get("if-match", "\"x\"")).await, "412 artifact.precondition");

    assert_eq!(outcome(put(&server, b"")).await, "201");
    assert_eq!(outcome(put(&server, b"")).await, "200");
    assert_eq!(outcome(put(&server, b"").header("if-none-match", "*")).await, "412 artifact.precondition");
    let first = server.get("/artifacts?limit=1").await.1;
    let rest = server.get(&format!("/artifacts?after={}", first["next"].as_str().unwrap())).await.1;
    let mut hashes = [hash, ArtifactHash::of(b"")];
    hashes.sort();
    assert_eq!(json!([first["artifacts"][0]["hash"], rest["artifacts"][0]["hash"]]), json!(hashes));
    assert!(rest["next"].is_null(), "{rest}");

    assert_eq!(outcome(server.request(Method::DELETE, &path)).await, "204");
    assert_eq!(outcome(server.request(Method::DELETE, &path)).await, "404 artifact.missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_need_their_scope_and_no_list_of_workflows() {
    let server = TestServer::new().await;
    let key = |scopes: &str, workflows: Option<Vec<String>>| {
        let mut restrictions = Restrictions::default();
        restrictions.workflows = workflows;
        server.host.keys.add_restricted("test", scopes.parse().unwrap(), restrictions).unwrap().1
    };
    let manager = key("manage", None);
    let reader = key("read,execute", None);
    let get = || server.request(Method::GET, &route(b"a"));
    assert_eq!(outcome(put(&server, b"a").bearer_auth(&reader)).await, "403 key.scope");
    assert_eq!(outcome(put(&server, b"a").bearer_auth(&manager)).await, "201");
    assert_eq!(get().bearer_auth(&reader).send().await.unwrap().text().await.unwrap(), "a");
    assert_eq!(outcome(get()).await, "401 key.none");
    assert_eq!(outcome(get().bearer_auth(key("read", Some(vec!["count".into()])))).await, "403 key.workflow");
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_download_is_cut_off_and_frees_its_stream() {
    let server = TestServer::with(&["http.body_timeout_s=1", "http.max_streams_per_client=1"]).await;
    // More than the buffers of the two sockets hold.
    let content = vec![7; 24 << 20];
    server.host.artifacts.store().unwrap().put(&content).unwrap();
    let path = route(&content);
    let mut stalled = TcpStream::connect(server.address).await.unwrap();
    stalled.write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes()).await.unwrap();
    stalled.peek(&mut [0]).await.unwrap();

    let first_byte =
        async || server.request(Method::GET, &path).header("range", "bytes=0-0").send().await.unwrap();
    let wait = Wait::new("an admitted download").every_ms(50);
    let response = wait.value(first_byte, |response| response.status() != 429).await;
    assert_eq!(response.status(), 206);
    let mut counter = tokio::io::sink();
    let received = tokio::io::copy(&mut stalled, &mut counter).await.unwrap_or(0);
    assert!(received < content.len() as u64, "the host has closed the connection");
}
