//! Starts the examples that are servers, and sends them requests.

use std::{fs::File, process::Stdio};

use kailash_test_support::{process::KillOnDrop, wait::block_until};
use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};

use super::examples::save;
use crate::{cli::support::Folder, http_client};

const GATEWAY: (&str, &str) = ("127.0.0.1:8090", "127.0.0.1:0");
const REQUESTS: (&str, &str) = ("127.0.0.1:8091", "127.0.0.1:0");

/// An example that runs as a flow until this is dropped.
struct ServingExample {
    /// The host and port that it listens on.
    address: String,
    _process: KillOnDrop,
    _folder: Folder,
}

impl ServingExample {
    fn start(folder: Folder) -> Self {
        let mut command = folder.command(&["-v", "flow", "run", "example.yaml"]);
        command.stdout(Stdio::null()).stderr(File::create(folder.path("log")).unwrap());
        let mut process = KillOnDrop(command.spawn().unwrap());
        let mut address = None;
        block_until("the example listens", || {
            let log = folder.read("log");
            assert!(process.0.try_wait().unwrap().is_none(), "{log}");
            let url = log.split_once("is listening url=http://").and_then(|(_, url)| url.split_once('/'));
            address = url.map(|(address, _)| address.to_owned());
            address.is_some()
        });
        Self { address: address.unwrap(), _process: process, _folder: folder }
    }

    fn post(&self, path: &str, body: &Value) -> (u16, Value) {
        let (status, body) = send(|client| client.post(format!("http://{}{path}", self.address)).json(body));
        (status, serde_json::from_slice(&body).unwrap())
    }

    /// Waits until a gateway has an item in `stream`, and returns it.
    fn newest_item(&self, stream: &str) -> Vec<u8> {
        let mut response = (0, Vec::new());
        block_until("the gateway has an item", || {
            response = send(|client| client.get(format!("http://{}/streams/{stream}", self.address)));
            response.0 == 200
        });
        response.1
    }
}

fn send(request: impl FnOnce(&Client) -> RequestBuilder) -> (u16, Vec<u8>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let response = request(&http_client::new()).send().await.unwrap();
        (response.status().as_u16(), response.bytes().await.unwrap().to_vec())
    })
}

#[test]
fn http_server_examples_respond() {
    let sum = ServingExample::start(save("HTTPRequests", &[REQUESTS]));
    assert_eq!(sum.post("/sum", &json!([3, 4, 8])), (200, json!({"sum": 15})));
    let orders = ServingExample::start(save("HTTPReply", &[REQUESTS]));
    assert_eq!(orders.post("/orders", &json!({"part": "bolt"})), (201, json!({"ordered": "bolt"})));
}

#[test]
fn gateway_example_shows_a_tick() {
    let gateway = ServingExample::start(save("Gateway", &[GATEWAY]));
    let item: Value = serde_json::from_slice(&gateway.newest_item("clock")).unwrap();
    assert!(item["tick"].is_u64(), "{item}");
}

#[cfg(feature = "vision")]
mod needs_vision {
    use super::*;

    #[test]
    fn camera_example_shows_the_frames_that_the_video_example_serves() {
        const JPEG_START: [u8; 2] = [0xff, 0xd8];
        let folder = save("VideoReader", &[GATEWAY]);
        super::super::examples::copy_samples(&folder, &["bunny_320x180_mjpeg.avi"]);
        let video = ServingExample::start(folder);
        assert!(video.newest_item("video").starts_with(&JPEG_START));
        let stream = format!("{}/streams/video/video", video.address);
        let camera =
            ServingExample::start(save("MJPEGCamera", &[GATEWAY, ("127.0.0.1:8000/video.mjpg", &stream)]));
        assert!(camera.newest_item("door").starts_with(&JPEG_START));
    }
}
