//! Keys, limits and the audit log on the routes of devices.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use kailash_host_base::keys::Scopes;
use kailash_host_devices::uplink::{self, MAX_MESSAGE_BYTES, UPLOAD_PATH};
use serde_json::{Value as Json, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use super::{DocumentedHub, completed};
use crate::testing::TestServer;

const KEYED_ROUTES: [&str; 7] = [
    "POST /api/v1/edge/upload",
    "POST /api/v1/edge/sync",
    "POST /api/v1/edge/release",
    "POST /api/v1/edge/chunk",
    "POST /api/v1/edge/results",
    "GET /api/v1/edge/pipelines",
    "GET /api/v1/edge/pipelines/cold-room",
];

/// Sends only the head of an upload, and returns the first line of the response.
async fn announce_upload(hub: &DocumentedHub, key: &str, length: usize) -> String {
    let address = hub.server.address;
    let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
    let head = format!(
        "POST {UPLOAD_PATH} HTTP/1.1\r\nHost: {address}\r\nX-API-Key: {key}\r\n\
         Expect: 100-continue\r\nContent-Length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut line = String::new();
    stream.read_line(&mut line).await.unwrap();
    line.chars().take("HTTP/1.1 200".len()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn device_routes_take_only_a_valid_device_key_also_on_loopback() {
    let hub = DocumentedHub::with(&[]).await;
    let van = hub.add_device("van").await;
    let stolen = hub.add_device("stolen").await;
    hub.call("POST /devices/stolen/revoke", Json::Null).await;
    assert_eq!(hub.refusal(hub.request("GET /devices").bearer_auth(&van)).await, "401 key.wrong");
    let operator = hub.server.host.keys.add("operator", Scopes::all()).unwrap().1;
    let keys = [("guess", "hub.key_wrong"), (&operator, "hub.key_wrong"), (&stolen, "hub.key_revoked")];
    for line in KEYED_ROUTES.into_iter().chain(["GET /api/v1/health"]) {
        for (key, code) in keys {
            assert_eq!(
                hub.refusal(hub.request(line).bearer_auth(key)).await,
                format!("401 {code}"),
                "{line}"
            );
        }
        let basic = hub.request(line).basic_auth("van", Some(&van));
        assert_eq!(hub.refusal(basic).await, "401 hub.key_none", "{line}");
    }
    for line in KEYED_ROUTES {
        assert_eq!(hub.refusal(hub.request(line)).await, "401 hub.key_none", "{line}");
    }
    assert_eq!(hub.get("/api/v1/health").await["status"], "healthy");

    // The server sends 100 when it starts to read a body.
    assert_eq!(announce_upload(&hub, &stolen, 1000).await, "HTTP/1.1 401");
    assert_eq!(announce_upload(&hub, &van, 1000).await, "HTTP/1.1 100");
    assert_eq!(announce_upload(&hub, &van, MAX_MESSAGE_BYTES + 1).await, "HTTP/1.1 413");
}

#[tokio::test(flavor = "multi_thread")]
async fn enrolment_and_refusals_are_audited_without_secrets_and_uploads_are_not() {
    let hub = DocumentedHub::with(&[]).await;
    let code = hub.call("POST /devices/codes", json!({ "name": "van" })).await["code"].clone();
    assert_eq!(hub.get("/devices/van").await["status"], "pending");
    let credentials = hub.call("POST /api/v1/edge/enrol", json!({ "code": code })).await;
    let key = credentials["key"].as_str().unwrap();
    hub.upload(key, (0..500).map(completed)).await;
    assert_eq!(hub.get("/devices/van").await["results"], 500);

    let enrol = |code: &Json| hub.request("POST /api/v1/edge/enrol").json(&json!({ "code": code }));
    assert_eq!(hub.refusal(enrol(&code)).await, "401 hub.code");
    assert_eq!(hub.refusal(enrol(&json!("x".repeat(2000)))).await, "413 http.body_size");
    let upload = |body: Vec<u8>| hub.request("POST /api/v1/edge/upload").bearer_auth(key).body(body);
    let mut cut_off = uplink::encode(&"cold room ".repeat(1000)).unwrap().to_vec();
    cut_off.truncate(cut_off.len() / 2);
    assert_eq!(hub.refusal(upload(cut_off)).await, "422 uplink.message");
    assert_eq!(hub.refusal(upload(zeros_in_gzip(MAX_MESSAGE_BYTES + 1))).await, "413 uplink.size");

    let mut lines = hub.audit_until("POST /api/v1/edge/upload /devices/van 413").await;
    lines.retain(|line| line.starts_with("POST "));
    lines.sort();
    let expected = [
        "POST /api/v1/edge/enrol /api/v1/edge/enrol 401",
        "POST /api/v1/edge/enrol /api/v1/edge/enrol 413",
        "POST /api/v1/edge/enrol /devices/van 200",
        "POST /api/v1/edge/upload /devices/van 413",
        "POST /api/v1/edge/upload /devices/van 422",
        "POST /devices/codes /devices/van 201",
    ];
    assert_eq!(lines, expected);
    for file in std::fs::read_dir(hub.server.host.keys.folder().join("audit")).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        assert!(!text.contains(key) && !text.contains(code.as_str().unwrap()), "{text}");
    }
}

fn zeros_in_gzip(length: usize) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut encoder, &vec![0; length]).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn device_with_a_wrong_key_is_throttled_and_its_neighbours_are_not() {
    let mut hub = DocumentedHub::with(&[]).await;
    let mut keys = Vec::new();
    for number in 0..60 {
        keys.push(hub.add_device(&format!("van-{number}")).await);
    }
    let code = hub.call("POST /devices/codes", json!({ "name": "late" })).await["code"].clone();
    let limits =
        ["devices.keep_days=90", "http.rate_per_s=1", "http.max_connections=16", "http.max_requests=1"];
    hub.server = hub.server.restarted(&limits).await;
    loop {
        match hub.refusal(hub.upload_request("guess", [])).await.as_str() {
            "429 http.rate" => break,
            other => assert_eq!(other, "401 hub.key_wrong"),
        }
    }
    hub.call("POST /api/v1/edge/enrol", json!({ "code": code })).await;

    // More connections than the limit stay open at this address, as those of idle devices do.
    let mut idle = Vec::new();
    for _ in 0..40 {
        idle.push(TcpStream::connect(hub.server.address).await.unwrap());
    }
    let uploads = keys.iter().map(|key| hub.upload(key, [completed(1)]));
    let all = stream::iter(uploads).buffer_unordered(8).count();
    assert_eq!(tokio::time::timeout(Duration::from_secs(120), all).await.unwrap(), 60);
}

#[tokio::test(flavor = "multi_thread")]
async fn host_without_devices_says_that_it_is_no_hub() {
    let server = TestServer::new().await;
    let hub = DocumentedHub { openapi: server.get("/openapi.json").await.1, server };
    for line in KEYED_ROUTES.into_iter().chain(["GET /api/v1/health", "POST /api/v1/edge/enrol"]) {
        assert_eq!(
            hub.refusal(hub.request(line).bearer_auth("of a device")).await,
            "404 hub.disabled",
            "{line}"
        );
    }
    let (status, problem) = hub.send(hub.request("GET /devices")).await;
    assert!(status == 404 && problem["hint"].as_str().unwrap().contains("[devices]"), "{problem}");
}
