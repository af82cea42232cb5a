//! The routes of EdgeFlow.

use futures_util::StreamExt;
use kailash_test_support::{http_client, wait::Wait};
use reqwest::Response;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;

use super::{GatewayFlow, jpeg};

const NO_SIGNAL: &[u8] = include_bytes!("../../../../nodes/net/src/gateway/web/edgeflow/no_signal.jpg");
const CAMERA: &str = r#"{"topic": "camera"}"#;

/// A client of `/video`, which insists on the bytes that EdgeFlow puts around a picture.
struct Viewer {
    response: Response,
    unread: Vec<u8>,
}

impl Viewer {
    async fn open(flow: &GatewayFlow, path: &str) -> Self {
        let response =
            http_client::new().get(format!("http://{}{path}", flow.web_address)).send().await.unwrap();
        assert_eq!(response.headers()["content-type"], "multipart/x-mixed-replace; boundary=frameboundary");
        Self { response, unread: Vec::new() }
    }

    async fn next_picture(&mut self) -> Vec<u8> {
        const HEAD: &[u8] = b"--frameboundary\r\nContent-Type: image/jpeg\r\n\r\n";
        const END: &[u8] = b"\r\n--frameboundary";
        let mut searched = 0;
        loop {
            if let Some(at) = self.unread[searched..].windows(END.len()).position(|window| window == END) {
                let picture = self.unread[..searched + at].strip_prefix(HEAD).unwrap().to_vec();
                self.unread.drain(..searched + at + 2);
                return picture;
            }
            searched = self.unread.len().saturating_sub(END.len());
            self.unread.extend_from_slice(&self.response.chunk().await.unwrap().unwrap());
        }
    }
}

#[tokio::test]
async fn figures_have_the_shapes_of_edgeflow() {
    let flow = GatewayFlow::start(|_| {}).await;
    assert_eq!(flow.http.get("/health").await, (200, json!({"status": "ok"})));
    assert_eq!(flow.http.get("/api/status").await, (200, json!({})));
    assert!(flow.http.get("/dashboard").await.1.as_str().unwrap().starts_with("<!doctype html>"));
    let mut events =
        http_client::new().get(format!("http://{}/events", flow.web_address)).send().await.unwrap();

    let mut sender = flow.sender().await;
    let meta = r#"{"place": "\u6771\u4eac", "score": NaN, "worker_id": "edge-1", "trace": {"t0": 2.5}, "topic": "worker"}"#;
    sender.send(meta, &jpeg(1, 9)).await;
    let expected = json!({"worker": {
        "place": "東京", "score": null, "worker_id": "edge-1", "trace": {"t0": 2.5}, "topic": "worker",
        "frame": 7, "timestamp": 1.5,
    }});
    assert_eq!(flow.wait_for_topic("worker").await, expected);
    let event = events.chunk().await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&event).contains(r#""stream":"worker""#), "a new topic reaches a reader");
    let resources = json!({"buffers": {"worker": {"current": 1, "max": 1}}, "queues": {"worker": 0}});
    assert_eq!(flow.http.get("/api/resources").await.1, resources);
    let rates = async || {
        sender.send(meta, &jpeg(1, 9)).await;
        flow.http.get("/api/fps").await.1["worker"].take()
    };
    let rates = Wait::new("a rate").value(rates, |rates| rates["total"].as_f64() > Some(1.0)).await;
    assert_eq!(rates["workers"], json!({"edge-1": rates["total"]}));

    let stream = TcpStream::connect(&flow.web_address).await.unwrap();
    let (mut socket, _) = client_async(format!("ws://{}/ws/stats", flow.web_address), stream).await.unwrap();
    for _ in 0..2 {
        let stats: Value =
            serde_json::from_str(socket.next().await.unwrap().unwrap().to_text().unwrap()).unwrap();
        assert_eq!((&stats["status"], &stats["buffers"]), (&expected, &resources["buffers"]));
        assert!(
            stats["fps"]["worker"]["total"].is_f64() && stats["queues"]["worker"]["max"] == 1024,
            "{stats}"
        );
    }
    flow.stop().await;
    while let Some(Ok(_)) = socket.next().await {}
}

#[tokio::test]
async fn video_says_no_signal_before_and_after_its_frames() {
    let flow = GatewayFlow::start(|_| {}).await;
    let mut sender = flow.sender().await;
    for (number, path) in [(1, "/video/camera"), (2, "/video")] {
        let mut viewer = Viewer::open(&flow, path).await;
        assert_eq!(viewer.next_picture().await, NO_SIGNAL);
        let frame = jpeg(number, 9);
        sender.send(CAMERA, &frame).await;
        while viewer.next_picture().await != frame {}
        assert_eq!(viewer.next_picture().await, NO_SIGNAL);
    }
}

#[tokio::test]
async fn viewer_that_never_reads_takes_no_frames_from_others() {
    let flow = GatewayFlow::start(|nodes| drop(nodes.as_object_mut().unwrap().remove("log"))).await;
    let mut sender = flow.sender().await;
    let path = "/streams/camera/video";
    sender.send(CAMERA, &jpeg(0, 9)).await;
    flow.wait_for_topic("camera").await;
    let _stalled = [
        Viewer::open(&flow, "/video/camera").await.response,
        http_client::new().get(format!("http://{}{path}", flow.web_address)).send().await.unwrap(),
    ];
    // More than the buffers of a connection hold.
    for number in 1..=24 {
        sender.send(&format!(r#"{{"topic": "camera", "n": {number}}}"#), &jpeg(number, 1 << 20)).await;
        Wait::new("the frame")
            .until(async || flow.http.get("/api/status").await.1["camera"]["n"] == number)
            .await;
    }
    sender.send(CAMERA, &jpeg(25, 9)).await;
    let mut viewers =
        [Viewer::open(&flow, "/video/camera").await, Viewer::open(&flow, "/video/camera").await];
    for number in 26..46 {
        let frame = jpeg(number, 9);
        sender.send(CAMERA, &frame).await;
        for viewer in &mut viewers {
            while viewer.next_picture().await != frame {}
        }
    }
}

#[tokio::test]
async fn every_route_obeys_the_token_and_the_origin() {
    const PATHS: [&str; 8] =
        ["dashboard", "health", "video", "video/a", "api/status", "api/fps", "api/resources", "ws/stats"];
    let open = GatewayFlow::start(|_| {}).await;
    let closed = GatewayFlow::start(|nodes| nodes["show"]["config"]["token"] = json!("env:TOKEN")).await;
    let client = http_client::new();
    for path in PATHS {
        let foreign =
            client.get(format!("http://{}/{path}", open.web_address)).header("origin", "http://a.example");
        assert_eq!(foreign.send().await.unwrap().status(), 403, "{path}");
        let url = format!("http://{}/{path}", closed.web_address);
        assert_eq!(client.get(&url).send().await.unwrap().status(), 401, "{path}");
        let status = client.get(format!("{url}?token=s3cret")).send().await.unwrap().status();
        assert_eq!(status, if path == "ws/stats" { 400 } else { 200 }, "{path}");
    }
}

#[cfg(feature = "vision")]
#[tokio::test]
async fn array_is_shown_as_jpeg() {
    let flow = GatewayFlow::start(|nodes| {
        super::add_array_source(nodes);
        nodes["show"]["from"] = json!("pixels");
        nodes["show"]["config"]["streams"] = json!(["pixels"]);
    })
    .await;
    let mut viewer = Viewer::open(&flow, "/video").await;
    let mut picture = NO_SIGNAL.to_vec();
    while picture == NO_SIGNAL {
        picture = viewer.next_picture().await;
    }
    let newest = http_client::new().get(format!("http://{}/streams/pixels", flow.web_address)).send().await;
    assert!(picture.starts_with(b"\xff\xd8\xff") && newest.unwrap().bytes().await.unwrap() == picture);
}
