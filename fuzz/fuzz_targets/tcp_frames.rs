//! Fuzzes the parser of EdgeFlow's frames: it refuses a frame or keeps its payload, and never panics.

#![no_main]

#[path = "../../nodes/net/src/gateway/tcp/frame.rs"]
mod frame;

use kailash_core::Value;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let Ok(frame::TopicFrame { topic, item }) = frame::TopicFrame::parse(input.to_vec().into()) else {
        return;
    };
    assert!(input.ends_with(item.value.as_bytes().expect("the payload is bytes")));
    let meta = item.meta.expect("a frame has metadata");
    assert_eq!(meta.get("topic").and_then(Value::as_str), Some(topic.as_str()));
});
