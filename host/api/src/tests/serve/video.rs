//! The video of a flow: its frames, its silence, slow viewers, and who may see it.

use kailash_host_base::keys::Restrictions;
use kailash_test_support::{
    frames::{FrameSender, jpeg},
    free_address,
    wait::Wait,
};
use reqwest::{Method, Response, StatusCode};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, read_response};

/// Deploys the flow `door`, whose node `camera` emits what the returned sender sends.
async fn deploy_camera(server: &TestServer, change: impl FnOnce(&mut Json)) -> FrameSender {
    let address = free_address();
    let mut document = json!({"format": "2.0", "name": "door", "links": "realtime", "nodes": {
        "camera": {"type": "Gateway", "config": {"listen": "127.0.0.1:0", "tcp": {"listen": address}}},
        "one": {"type": "Expression", "from": "camera", "config": {"expression": "1"}},
    }});
    change(&mut document);
    let (status, response) = server.post("/workflows", &document).await;
    assert_eq!(status, StatusCode::CREATED, "{response}");
    let deployed = server.request(Method::PUT, "/flows/door").json(&json!({})).send().await.unwrap();
    let (status, flow) = read_response(deployed).await;
    assert_eq!(status, StatusCode::OK, "{flow}");
    FrameSender::connect(&address).await
}

struct Viewer {
    response: Response,
    unread: String,
}

impl Viewer {
    async fn open(server: &TestServer) -> Self {
        let response = server.request(Method::GET, "/flows/door/video").send().await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        Self { response, unread: String::new() }
    }

    /// Returns the next event that satisfies `condition`.
    async fn find(&mut self, condition: impl Fn(&Json) -> bool) -> Json {
        loop {
            while let Some(end) = self.unread.find('\n') {
                let line: String = self.unread.drain(..=end).collect();
                let event = line.strip_prefix("data: ").map(|data| serde_json::from_str(data).unwrap());
                if let Some(event) = event.filter(&condition) {
                    return event;
                }
            }
            self.unread += &String::from_utf8_lossy(&self.response.chunk().await.unwrap().unwrap());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn video_has_frames_with_masked_metadata_and_reports_silence_and_its_end() {
    let server = TestServer::new().await;
    let mut camera = deploy_camera(&server, |_| {}).await;
    assert_eq!(server.get("/flows/door").await.1["videos"], json!(["camera.frames"]));
    let mut viewer = Viewer::open(&server).await;
    camera.send(r#"{"place": "door", "password": "hush"}"#, &jpeg(0, 6)).await;
    let event = viewer.find(|event| event["frame"].is_object()).await;
    let meta = &event["frame"]["meta"];
    assert_eq!((&event["from"], &event["frame"]["image"]), (&json!("camera.frames"), &json!("/9j/AAAA")));
    assert_eq!((&meta["place"], &meta["password"]), (&json!("door"), &json!("***")));
    assert!(
        event["per_second"].as_f64() > Some(0.0) && event["age_ms"].is_f64() && event["problem"].is_null()
    );

    let silent = viewer.find(|event| event["problem"].is_string()).await;
    assert!(silent["problem"].as_str().unwrap().starts_with("No signal for "), "{silent}");
    assert_eq!(server.get("/flows/door").await.1["videos"], json!(["camera.frames"]), "numbers are no video");
    server.post("/flows/door/stop", &json!({})).await;
    viewer.find(|event| event["problem"] == "`camera` has ended").await;
    viewer.response.text().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn viewer_that_never_reads_holds_up_neither_the_flow_nor_other_viewers() {
    let server = TestServer::new().await;
    let mut camera = deploy_camera(&server, |_| {}).await;
    let _stalled = Viewer::open(&server).await;
    // More than the buffers of a connection hold.
    for number in 1..=24 {
        camera.send("{}", &jpeg(number, 1 << 19)).await;
        let emitted = async || server.get("/flows/door").await.1["nodes"][0]["given"] == number;
        Wait::new("the frame is emitted").until(emitted).await;
    }
    let mut viewers = [Viewer::open(&server).await, Viewer::open(&server).await];
    for number in 0..10 {
        camera.send(&json!({"n": number}).to_string(), &jpeg(number, 6)).await;
        for viewer in &mut viewers {
            viewer.find(|event| event["frame"]["meta"]["n"] == number).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn video_is_refused_wherever_a_tap_is() {
    for declares_outputs in [false, true] {
        let server = TestServer::new().await;
        let declare = |document: &mut Json| {
            if declares_outputs {
                document["outputs"] = json!({});
            }
        };
        let _camera = deploy_camera(&server, declare).await;
        let [mut hiding, mut elsewhere] = [(); 2].map(|()| Restrictions::default());
        hiding.hide_outputs = true;
        elsewhere.workflows = Some(vec!["other".into()]);
        for (name, scopes, restrictions, is_allowed) in [
            ("reader", "read", Restrictions::default(), !declares_outputs),
            ("hiding", "read", hiding, false),
            ("elsewhere", "read", elsewhere, false),
            ("manager", "read,manage", Restrictions::default(), true),
        ] {
            let (_, key) =
                server.host.keys.add_restricted(name, scopes.parse().unwrap(), restrictions).unwrap();
            let status = async |path| {
                server.request(Method::GET, path).bearer_auth(&key).send().await.unwrap().status()
            };
            let video = status("/flows/door/video").await;
            let tap = status("/flows/door/tap?from=camera").await;
            assert_eq!((video, video.is_success()), (tap, is_allowed), "{name}");
        }
    }
}
