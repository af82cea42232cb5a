//! Malformed, oversized and slow requests are rejected with a typed error, and the host keeps serving.

use std::time::{Duration, Instant};

use reqwest::{Method, StatusCode};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::testing::{TestServer, inputs, read_response};

async fn post_body(server: &TestServer, body: impl Into<reqwest::Body>) -> (StatusCode, serde_json::Value) {
    let post = server.request(Method::POST, "/workflows/count/execute");
    read_response(post.header("content-type", "application/json").body(body).send().await.unwrap()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_json_body_is_rejected_with_its_location() {
    let server = TestServer::new().await;
    let deep = format!("{}1{}", "[".repeat(100_000), "]".repeat(100_000));
    let cases: [(&[u8], &str); 9] = [
        (b"", "http.json"),
        (b"{", "http.json"),
        (b"[]", "http.json"),
        (b"{\"inputs\": 7}", "http.json"),
        (b"{\"mode\": \"never\"}", "http.json"),
        (b"{\"colour\": 1}", "http.json"),
        (b"{\"inputs\": {\"x\": 1, \"x\": 2}}", "http.json"),
        (b"{\"inputs\": {}} trailing", "http.json"),
        (b"\xff\xfe", "http.json"),
    ];
    for (body, code) in cases {
        let (status, problem) = post_body(&server, body.to_vec()).await;
        assert_eq!(
            (status, problem["code"].as_str()),
            (StatusCode::UNPROCESSABLE_ENTITY, Some(code)),
            "{body:?}"
        );
        assert!(problem["place"].is_string() || problem["detail"].is_string());
    }
    assert_eq!(post_body(&server, deep).await.0, StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(
        server.post("/workflows/count/execute", &inputs(1)).await.0,
        StatusCode::OK,
        "the host keeps serving"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_body_is_rejected_with_or_without_content_length() {
    let server = TestServer::with(&["http.max_body_bytes=10000"]).await;
    let (status, problem) = post_body(&server, vec![b' '; 10_001]).await;
    assert_eq!((status, &problem["code"]), (StatusCode::PAYLOAD_TOO_LARGE, &json!("http.body_size")));
    let chunks = (0..100).map(|_| Ok::<_, std::io::Error>(vec![b' '; 1000]));
    let endless = reqwest::Body::wrap_stream(futures_util::stream::iter(chunks));
    let (status, problem) = post_body(&server, endless).await;
    assert_eq!((status, &problem["code"]), (StatusCode::PAYLOAD_TOO_LARGE, &json!("http.body_size")));
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_runs_paths_and_methods_have_distinct_errors() {
    let server = TestServer::new().await;
    let run = "01a1ff2a-b0ac-7747-ab65-825be754af2a";
    for (path, code) in [
        (format!("/status/{run}"), "run.unknown"),
        (format!("/runs/{run}/history"), "run.unknown"),
        (format!("/runs/{run}/events"), "run.unknown"),
        ("/nowhere".into(), "http.path"),
        ("/workflows/none".into(), "workflow.unknown"),
    ] {
        let (status, problem) = server.get(&path).await;
        assert_eq!((status, problem["code"].as_str()), (StatusCode::NOT_FOUND, Some(code)), "{path}");
    }
    for path in ["/status/odd", "/runs/1", "/runs/%00"] {
        assert_eq!(server.get(path).await.0, StatusCode::UNPROCESSABLE_ENTITY, "{path}");
    }
    let (status, problem) = server.post("/health", &json!({})).await;
    assert_eq!((status, &problem["code"]), (StatusCode::METHOD_NOT_ALLOWED, &json!("http.method")));
    for key in ["", &"x".repeat(256), "\u{1F600}"] {
        let post = server.request(Method::POST, "/workflows/count/execute").json(&inputs(1));
        let value = reqwest::header::HeaderValue::from_bytes(key.as_bytes()).unwrap();
        let (status, problem) =
            read_response(post.header("idempotency-key", value).send().await.unwrap()).await;
        assert_eq!((status, &problem["code"]), (StatusCode::UNPROCESSABLE_ENTITY, &json!("submit.key")));
    }
}

/// Sends raw bytes and returns the response, read until the server closes the connection.
async fn send_raw(server: &TestServer, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    // The server may close before it has read everything.
    drop(stream.write_all(bytes).await);
    let mut response = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut response)).await;
    drop(read.expect("the server closes the connection"));
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_request_heads_and_header_floods_are_rejected() {
    let server = TestServer::new().await;
    let many: String = (0..1000).map(|n| format!("x-{n}: 1\r\n")).collect();
    let long = "x".repeat(1 << 20);
    for head in [
        format!("GET /health HTTP/1.1\r\nhost: localhost\r\n{many}\r\n"),
        format!("GET /health HTTP/1.1\r\nhost: localhost\r\nx: {long}\r\n\r\n"),
        format!("GET /{long} HTTP/1.1\r\nhost: localhost\r\n\r\n"),
    ] {
        let response = send_raw(&server, head.as_bytes()).await;
        let first = response.lines().next().unwrap_or_default();
        assert!(
            response.is_empty() || first.contains("431") || first.contains("414") || first.contains("400"),
            "{first}"
        );
    }
    assert!(
        send_raw(&server, b"\x16\x03\x01\x02\x00\x01\x00").await.starts_with("HTTP/1.1 400"),
        "bytes that are not HTTP are rejected"
    );
    assert_eq!(server.get("/health").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_clients_time_out_and_do_not_block_others() {
    let settings = ["http.head_timeout_s=1", "http.body_timeout_s=1", "http.max_connections=20"];
    let server = TestServer::with(&settings).await;
    let started = Instant::now();
    let head = b"GET /health HTTP/1.1\r\nhost: localhost\r\nx";
    let body = b"POST /workflows/count/execute HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\nconnection: close\r\ncontent-length: 100\r\n\r\n{";
    let slow = (0..40).map(|n| send_raw(&server, if n % 2 == 0 { head.as_slice() } else { body.as_slice() }));
    let responses = futures_util::future::join_all(slow).await;
    println!("40 slow clients on 20 connections timed out after {:?}", started.elapsed());
    assert!(started.elapsed() < Duration::from_secs(15));
    let timed_out = responses.iter().filter(|response| response.starts_with("HTTP/1.1 408")).count();
    assert!(timed_out >= 20, "only {timed_out} clients received status 408");
    assert_eq!(server.get("/health").await.0, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn text_with_injection_payloads_passes_through_unchanged() {
    let server = TestServer::new().await;
    let text = "'; DROP TABLE runs; -- \u{0} \u{202e} <script>alert(1)</script>";
    let (status, body) = server.post("/workflows/count/execute", &inputs(text)).await;
    assert_eq!((status, body["outputs"]["count"]["out"].as_str()), (StatusCode::OK, Some(text)));
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_does_not_grow_with_the_request() {
    let server = TestServer::new().await;
    let (status, refusal) = server.post("/execute", &json!({"workflow": "z".repeat(100_000)})).await;
    assert!(status == 404 && refusal.to_string().len() < 10_000);
    for (count, code, listed) in [(5000, "param.unknown", 100), (10_001, "param.count", 1)] {
        let inputs: serde_json::Value = (0..count).map(|number| (format!("k{number}"), 1)).collect();
        let (_, refusal) = server.post("/workflows/count/execute", &json!({"inputs": inputs})).await;
        assert_eq!(refusal["issues"][0]["code"], code);
        assert_eq!(refusal["issues"].as_array().unwrap().len(), listed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wide_table_of_short_rows_stops_at_the_memory_limit() {
    let server = TestServer::with(&["runs.max_value_bytes=1048576"]).await;
    let header: Vec<String> = (0..500).map(|number| format!("c{number}")).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, header.join(",") + &"\n1".repeat(5000)).unwrap();
    let nodes = json!({"read": {"type": "CSVReader", "config": {"file_path": file.path()}}});
    server.post("/workflows", &json!({"format": "1.0", "name": "wide", "nodes": nodes})).await;
    let (_, failure) = server.post("/workflows/wide/execute", &json!({})).await;
    assert!(failure.to_string().contains("the rows would take more than 1 MiB"), "{failure}");
}
