//! Live events over server-sent events. A slow subscriber does not slow down the host.

use std::time::Duration;

use reqwest::Method;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
};

use crate::testing::{TestServer, inputs};

async fn read_until(response: &mut reqwest::Response, marker: &str) -> String {
    let mut text = String::new();
    while !text.contains(marker) {
        let chunk = response.chunk().await.unwrap();
        let chunk = chunk.unwrap_or_else(|| panic!("the stream ended without `{marker}`: {text}"));
        text.push_str(std::str::from_utf8(&chunk).unwrap());
    }
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriber_receives_the_events_of_all_runs() {
    let server = TestServer::new().await;
    let mut stream = server.request(Method::GET, "/events").send().await.unwrap();
    server.post("/workflows/count/execute", &inputs(1)).await;
    server.post("/workflows/broken/execute", &json!({})).await;
    let text = read_until(&mut stream, "node.failed").await;
    assert!(text.contains("run.started") && text.contains("node.finished"), "{text}");
    assert!(!text.contains("it is broken\",\"value"), "events never contain values");
}

#[tokio::test(flavor = "multi_thread")]
async fn event_stream_of_one_run_ends_with_the_run() {
    let server = TestServer::new().await;
    let run = server.start_run("hold").await;
    server.probe.wait_for_held(1).await;
    let stream = server.request(Method::GET, &format!("/runs/{run}/events")).send().await.unwrap();
    server.probe.release(1);
    let text = tokio::time::timeout(Duration::from_secs(20), stream.text()).await.unwrap().unwrap();
    assert!(text.contains("run.finished"), "{text}");
    let (_, response) = server.get(&format!("/status/{run}")).await;
    assert_eq!(response["status"], "completed");
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_subscriber_does_not_block_runs_and_receives_a_lagged_event() {
    let server = TestServer::new().await;
    let mut slow = subscribe_with_small_buffer(&server).await;
    // Far more than the buffers of the bus and of both sockets hold: 16,000 events of some 600 bytes.
    let nodes: Vec<_> =
        (0..80).map(|n| json!({"id": format!("{n:0>200}"), "type": "Count", "config": {"x": 1}})).collect();
    let chatty = json!({"workflow": {"format": "1.0", "name": "chatty", "nodes": nodes}});
    for _ in 0..100 {
        let (status, response) = server.post("/execute", &chatty).await;
        assert!(status.is_success(), "{response}");
    }
    let mut text = String::new();
    while !text.contains("event: lagged") {
        let mut bytes = vec![0; 1 << 20];
        let count = slow.read(&mut bytes).await.unwrap();
        assert!(count > 0, "the stream ended without a `lagged` event");
        text = text.split_off(text.len().saturating_sub(100)) + &String::from_utf8_lossy(&bytes[..count]);
    }
}

/// Subscribes to the events of all runs on a connection with a small receive buffer.
async fn subscribe_with_small_buffer(server: &TestServer) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let mut stream = socket.connect(server.address).await.unwrap();
    stream.write_all(b"GET /events HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let mut head = [0; 12];
    stream.read_exact(&mut head).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200");
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn event_stream_ends_when_the_host_stops() {
    let server = TestServer::new().await;
    let stream = server.request(Method::GET, "/events").send().await.unwrap();
    let reader = tokio::spawn(stream.text());
    drop(server.restarted(&[]).await);
    let result = tokio::time::timeout(Duration::from_secs(20), reader).await.expect("the stream ends");
    drop(result.unwrap());
}
