//! Parses and writes the frames of EdgeFlow. All numbers are big-endian.
//!
//! ```text
//! id: u32 | timestamp: f64, Unix seconds | length of the metadata: u32 | metadata: JSON | payload, to the end
//! ```

use std::sync::Arc;

use bytes::{Buf, Bytes};
use kailash_core::{Error, Map, Result, Text, Value, node::Item};

const HEADER_BYTES: usize = 16;

/// Parsed metadata takes many times its size, and the gateway keeps that of each topic.
const MAX_META_BYTES: usize = 256 << 10;

const MAX_TOPIC_BYTES: usize = 128;

/// The topic of a frame that names none, as in EdgeFlow.
pub(crate) const DEFAULT_TOPIC: &str = "default";

/// A frame that a sender has delivered.
#[derive(Debug)]
pub(crate) struct TopicFrame {
    pub(crate) topic: Text,
    /// The payload, with the sender's metadata. That always has `topic`, `frame` and `timestamp`.
    pub(crate) item: Item,
}

impl TopicFrame {
    /// Parses `frame` without copying its payload.
    ///
    /// # Errors
    /// Kind `Invalid`, code `gateway.frame`.
    pub(crate) fn parse(mut frame: Bytes) -> Result<Self> {
        if frame.len() < HEADER_BYTES {
            return Err(invalid(format!("{} bytes are fewer than a frame's header has", frame.len())));
        }
        let id = frame.get_u32();
        let timestamp = frame.get_f64();
        // EdgeFlow also accepts a length that reaches beyond the frame.
        let meta_bytes = (frame.get_u32() as usize).min(frame.len());
        let mut meta = parse_meta(&frame.split_to(meta_bytes))?;
        let timestamp = timestamp.is_finite().then_some(timestamp);
        let defaults = [
            ("topic", Value::from(DEFAULT_TOPIC)),
            ("frame", u64::from(id).into()),
            ("timestamp", timestamp.into()),
        ];
        for (key, value) in defaults {
            if !meta.contains_key(key) {
                meta.insert(key, value);
            }
        }
        let topic = meta.get("topic").and_then(Value::as_str).filter(|topic| is_topic(topic));
        let topic = topic.map(Text::from).ok_or_else(|| {
            invalid(format!(
                "`topic` must be a text of 1 to {MAX_TOPIC_BYTES} bytes without control characters"
            ))
        })?;
        Ok(Self {
            topic,
            item: Item { value: Value::bytes(frame), origin: None, meta: Some(Arc::new(meta)) },
        })
    }
}

/// Returns the frame of `item`, whose value is `payload`. The id and the time are those in its metadata, or else its own.
#[cfg(feature = "site")]
pub(crate) fn encode_frame(item: &Item, payload: &[u8]) -> Result<Bytes> {
    let meta = item.meta.clone().map_or_else(|| Map::new().into(), Value::Map);
    let id = meta.get("frame").and_then(Value::as_u64).or(item.origin.map(|origin| origin.id));
    let created = item.origin.map(|origin| origin.at.unix_micros() as f64 / 1e6);
    let timestamp = meta.get("timestamp").and_then(Value::as_f64).or(created);
    let json = meta.to_json()?;
    let id = (id.unwrap_or(0) as u32).to_be_bytes();
    let meta_bytes = (json.len() as u32).to_be_bytes();
    Ok([&id[..], &timestamp.unwrap_or(0.0).to_be_bytes(), &meta_bytes, json.as_bytes(), payload]
        .concat()
        .into())
}

/// Python writes `NaN` and `Infinity`, which become null.
fn parse_meta(json: &[u8]) -> Result<Map> {
    if json.len() > MAX_META_BYTES {
        return Err(invalid(format!(
            "the metadata has {} bytes, and the limit is {MAX_META_BYTES}",
            json.len()
        )));
    }
    match Value::from_external_json(json).map(Value::into_map) {
        Ok(Ok(meta)) => Ok(meta),
        Ok(Err(Value::Null)) => Ok(Map::new()),
        _ => Err(invalid("the metadata is not a JSON object")),
    }
}

fn is_topic(name: &str) -> bool {
    (1..=MAX_TOPIC_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::invalid("gateway.frame", message)
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn parse(timestamp: f64, meta_bytes: usize, rest: &[u8]) -> Result<TopicFrame> {
        let meta_bytes = u32::try_from(meta_bytes).unwrap().to_be_bytes();
        TopicFrame::parse(
            [&u32::MAX.to_be_bytes()[..], &timestamp.to_be_bytes(), &meta_bytes, rest].concat().into(),
        )
    }

    fn with_meta(meta: &str) -> Result<TopicFrame> {
        parse(1.5, meta.len(), &[meta.as_bytes(), b"\x00\xffx"].concat())
    }

    #[test]
    fn frame_keeps_its_payload_and_metadata() {
        let frame =
            with_meta(r#"{"city": "\u6771\u4eac", "best": -Infinity, "NaN": NaN, "topic": "door"}"#).unwrap();
        assert_eq!((frame.topic.as_str(), frame.item.value), ("door", Value::bytes(&b"\x00\xffx"[..])));
        let meta = value!({
            "city": "東京", "best": null, "NaN": null, "topic": "door", "frame": (u64::from(u32::MAX)), "timestamp": 1.5
        });
        assert_eq!(Value::Map(frame.item.meta.unwrap()), meta);
    }

    #[test]
    fn oddities_that_edgeflow_accepts_are_accepted() {
        assert_eq!(with_meta("null").unwrap().topic, DEFAULT_TOPIC);
        let item = parse(f64::NAN, 500, b"{}").unwrap().item;
        assert_eq!(item.value, Value::bytes(Vec::new()));
        assert_eq!(item.meta.unwrap().get("timestamp"), Some(&Value::Null));
    }

    #[test]
    fn malformed_frames_are_refused() {
        let long_topic = format!(r#"{{"topic": "{}"}}"#, "t".repeat(MAX_TOPIC_BYTES + 1));
        let large = format!("{{{}}}", " ".repeat(MAX_META_BYTES));
        let deep = format!(r#"{{"a": {}}}"#, "[".repeat(100_000));
        for meta in
            ["", "[1]", "\"abc\"", "{", r#"{"topic": 7}"#, r#"{"topic": "\n"}"#, &long_topic, &large, &deep]
        {
            assert_eq!(with_meta(meta).unwrap_err().code(), "gateway.frame", "{meta:.40}");
        }
        assert!(TopicFrame::parse(vec![0; HEADER_BYTES - 1].into()).is_err());
    }
}
