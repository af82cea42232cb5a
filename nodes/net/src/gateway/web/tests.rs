//! Tests of the `web` interface through HTTP clients.

use std::sync::Arc;

use kailash_core::{Result, Value, node::Item, value};
use kailash_nodes_kit::{frames::Frames, secret::SecretRef};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    task::JoinHandle,
};

use super::{MAX_CONNECTIONS, WebInterface, channel::MAX_QUEUED_EVENTS};
use crate::gateway::{Gateway, Interface};

const LOCAL_HOST_HEADER: &str = "Host: localhost";

struct TestGateway {
    web: Arc<WebInterface>,
    server_task: JoinHandle<Result<()>>,
}

type ResponseReader = BufReader<TcpStream>;

impl TestGateway {
    fn new(token: Option<SecretRef>) -> Self {
        let gateway = Gateway { listen: ([127, 0, 0, 1], 0).into(), token, ..Gateway::default() };
        let web = Arc::new(WebInterface::open(&gateway, Frames::default()).unwrap());
        let interface = Arc::clone(&web);
        Self { web, server_task: tokio::spawn(async move { interface.run().await }) }
    }

    async fn publish(&self, value: impl Into<Value>) {
        self.web.on_item("items", &Item::from(value)).await.unwrap();
    }

    /// Sends a GET request. Returns the status, the response head and a reader for the body.
    async fn get(&self, path: &str, head: &str) -> (String, String, ResponseReader) {
        let mut stream = TcpStream::connect(self.web.listener.local_addr().unwrap()).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n{head}\r\n\r\n").as_bytes()).await.unwrap();
        let mut reader = BufReader::new(stream);
        let head = read_block(&mut reader).await;
        (head.split(' ').nth(1).unwrap().to_owned(), head, reader)
    }
}

/// Reads up to the next empty line.
async fn read_block(reader: &mut ResponseReader) -> String {
    let mut lines = String::new();
    loop {
        let before = lines.len();
        assert!(reader.read_line(&mut lines).await.unwrap() > 0, "unexpected end of stream after {lines:?}");
        if lines[before..].trim().is_empty() {
            lines.truncate(before);
            return lines;
        }
    }
}

fn jpeg(number: u8) -> Value {
    Value::bytes(vec![0xff, 0xd8, 0xff, number])
}

#[tokio::test]
async fn every_viewer_receives_the_newest_image() {
    let gateway = TestGateway::new(None);
    gateway.publish(jpeg(0)).await;
    gateway.publish(jpeg(1)).await;
    let path = "/streams/items/video";
    let mut viewers =
        [gateway.get(path, LOCAL_HOST_HEADER).await.2, gateway.get(path, LOCAL_HOST_HEADER).await.2];
    for number in 1..4 {
        for viewer in &mut viewers {
            let head = read_block(viewer).await;
            assert!(head.ends_with("Content-Type: image/jpeg\r\nContent-Length: 4\r\n"), "{head}");
            let mut image = [0; 6];
            viewer.read_exact(&mut image).await.unwrap();
            assert_eq!(image, [0xff, 0xd8, 0xff, number, b'\r', b'\n']);
        }
        gateway.publish(jpeg(number + 1)).await;
    }
}

#[tokio::test]
async fn reader_receives_every_item_in_order_or_a_missed_count() {
    let gateway = TestGateway::new(None);
    let (.., mut events) = gateway.get("/streams/items/events", LOCAL_HOST_HEADER).await;
    for number in 1..=MAX_QUEUED_EVENTS {
        gateway.publish(number).await;
    }
    for number in 1..=MAX_QUEUED_EVENTS {
        let event = read_block(&mut events).await;
        assert!(event.starts_with(&format!("id: {number}\ndata: ")), "{event}");
        assert!(event.contains(&format!("\"value\":{number},")), "{event}");
    }
    for _ in 0..MAX_QUEUED_EVENTS + 10 {
        gateway.publish("more").await;
    }
    let event = read_block(&mut events).await;
    assert!(event.starts_with("event: missed\ndata: ") && event.contains("\"missed\":10"), "{event}");
    let event = read_block(&mut events).await;
    assert!(event.starts_with(&format!("id: {}\n", MAX_QUEUED_EVENTS + 11)), "{event}");
}

#[tokio::test]
async fn newest_item_is_served_with_its_media_type() {
    let gateway = TestGateway::new(None);
    assert_eq!(gateway.get("/streams/items", LOCAL_HOST_HEADER).await.0, "404");
    for (item, media_type, content) in [
        (value!({"t": 20.5}), "application/json", &br#"{"t":20.5}"#[..]),
        (value!({"faces": 1, "image": (jpeg(7))}), "image/jpeg", &b"\xff\xd8\xff\x07"[..]),
    ] {
        gateway.publish(item).await;
        let (_, head, mut reader) = gateway.get("/streams/items", LOCAL_HOST_HEADER).await;
        assert!(head.contains(&format!("content-type: {media_type}\r\n")), "{head}");
        let mut body = Vec::new();
        reader.read_to_end(&mut body).await.unwrap();
        assert_eq!(body, content);
    }
}

#[tokio::test]
async fn request_without_the_token_is_rejected() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "s3cret\n").unwrap();
    let gateway = TestGateway::new(Some(SecretRef::File(file.path().to_owned())));
    for (path, head, status) in [
        ("/", LOCAL_HOST_HEADER, "401"),
        ("/?token=wrong", LOCAL_HOST_HEADER, "401"),
        ("/?token=s3cret", LOCAL_HOST_HEADER, "200"),
        ("/streams", "Authorization: Bearer wrong", "401"),
        ("/streams", "Authorization: Bearer s3cret", "200"),
    ] {
        assert_eq!(gateway.get(path, head).await.0, status, "{path} {head}");
    }
}

#[tokio::test]
async fn foreign_host_or_origin_is_rejected_if_no_token_is_set() {
    let gateway = TestGateway::new(None);
    for (head, status) in [
        ("Host: 127.0.0.1:8090", "200"),
        ("Host: [::1]:8090\r\nOrigin: http://[::1]:8090", "200"),
        ("Host: elsewhere.example", "403"),
        ("Host: localhost\r\nOrigin: http://elsewhere.example", "403"),
    ] {
        assert_eq!(gateway.get("/streams", head).await.0, status, "{head}");
    }
}

#[tokio::test]
async fn reader_receives_queued_events_after_the_gateway_ends() {
    let gateway = TestGateway::new(None);
    let (.., mut events) = gateway.get("/events", LOCAL_HOST_HEADER).await;
    gateway.publish("last").await;
    gateway.server_task.abort();
    let mut body = String::new();
    events.read_to_string(&mut body).await.unwrap();
    assert!(body.contains("\"value\":\"last\""), "{body}");
}

#[tokio::test]
async fn full_gateway_evicts_an_idle_connection_and_keeps_its_viewer() {
    let gateway = TestGateway::new(None);
    let (.., mut events) = gateway.get("/events", LOCAL_HOST_HEADER).await;
    let mut idle = Vec::new();
    for _ in 0..MAX_CONNECTIONS {
        idle.push(TcpStream::connect(gateway.web.listener.local_addr().unwrap()).await.unwrap());
    }
    // Sooner than the timeout for the head of a request would close it.
    let closed = tokio::time::timeout(std::time::Duration::from_secs(5), idle[0].read_u8()).await;
    assert!(closed.unwrap().is_err());
    gateway.publish("kept").await;
    assert!(read_block(&mut events).await.contains("kept"));
}
