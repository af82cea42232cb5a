//! The TCP listener and its limits.

use kailash_test_support::wait::wait_until;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{FrameSender, GatewayFlow};
use crate::cli::support::Folder;

async fn assert_closed(mut sender: FrameSender) {
    assert!(sender.0.read_u8().await.is_err());
}

#[tokio::test]
async fn frames_are_shown_and_emitted_beside_the_inputs() {
    let flow = GatewayFlow::start(|nodes| {
        nodes["clock"] = json!({"type": "Timer", "config": {"every": 0.002}});
        nodes["show"]["from"] = json!({"ticks": "clock"});
        nodes["show"]["stream"] = json!("realtime");
        nodes["show"]["config"]["streams"] = json!(["ticks"]);
    })
    .await;
    let mut sender = flow.sender().await;
    sender.send(r#"{"topic": "ticks"}"#, b"in the place of an input").await;
    sender.send("null", b"abc").await;
    flow.wait_for_topic("default").await;
    assert!(flow.wait_for_topic("ticks").await["ticks"]["trace"]["t0"].is_f64());

    // A frame is shown before it is emitted.
    wait_until("the frame is logged", || !flow.folder.logged("frames").is_empty()).await;
    let (outputs, logged) = flow.stop().await;
    assert_eq!((&outputs["refused"], logged), (&json!(1), vec![json!({"$bytes": "YWJj"})]));
}

#[tokio::test]
async fn bad_frames_and_surplus_topics_are_refused_and_the_others_arrive() {
    let flow = GatewayFlow::start(|nodes| {
        let tcp = &mut nodes["show"]["config"]["tcp"];
        tcp["max_topics"] = json!(2);
        tcp["max_frame_bytes"] = json!(100);
        tcp["max_connections"] = json!(2);
    })
    .await;
    let mut sender = flow.sender().await;
    for meta in
        [r#"{"topic": "a"}"#, "[1]", "", r#"{"topic": "b"}"#, r#"{"topic": "c"}"#, r#"{"topic": "a"}"#]
    {
        sender.send(meta, b"abc").await;
    }
    let mut second = flow.sender().await;
    assert_closed(flow.sender().await).await;
    second.0.write_u32(u32::MAX).await.unwrap();
    assert_closed(second).await;
    let mut cut = flow.sender().await;
    cut.0.write_all(&[0, 0, 0, 50, 1, 2]).await.unwrap();
    cut.0.shutdown().await.unwrap();
    assert_closed(cut).await;

    wait_until("the frames are logged", || flow.folder.logged("frames").len() == 3).await;
    let topics = flow.wait_for_topic("b").await;
    assert_eq!(topics.as_object().unwrap().keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(flow.stop().await.0, json!({"shown": 3, "left_out": 0, "refused": 6}));
}

#[tokio::test]
async fn idle_and_unlisted_senders_are_disconnected() {
    for (setting, value) in [("idle_timeout_s", json!(0.05)), ("senders", json!(["192.0.2.0/24"]))] {
        let flow = GatewayFlow::start(|nodes| nodes["show"]["config"]["tcp"][setting] = value).await;
        assert_closed(flow.sender().await).await;
        let log = flow.process.stop().await;
        assert!(log.contains(&format!("tcp.{setting}")), "{log}");
    }
}

#[test]
fn listener_off_loopback_needs_senders_and_limits_must_be_sound() {
    for (tcp, codes) in [
        (json!({"listen": "0.0.0.0:0"}), &["gateway.senders"][..]),
        (json!({"senders": ["camera.example"]}), &["gateway.senders"]),
        (json!({"max_topics": 0, "max_frame_bytes": 1 << 30}), &["gateway.limit"; 2]),
        (json!({"listen": "0.0.0.0:0", "senders": ["192.0.2.7"]}), &[]),
    ] {
        let document =
            json!({"format": "2.0", "nodes": {"show": {"type": "Gateway", "config": {"tcp": tcp}}}});
        let folder = Folder::with("flow.json", document.to_string());
        assert_eq!(folder.kailash(&["validate", "--flow", "flow.json", "--json"]).codes(), codes, "{tcp}");
    }
}
