//! Builds Kafka records from node inputs and stream items.

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, Value};
use rdkafka::message::{Header, OwnedHeaders};

use super::{format, topic};

/// The keys of a message map, as `KafkaConsumer` emits it and `StreamPublisher` accepts it.
const MESSAGE_KEYS: [&str; 7] = ["topic", "key", "value", "headers", "partition", "offset", "timestamp"];

/// A message to publish.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct KafkaRecord {
    pub(super) topic: Text,
    pub(super) key: Option<Bytes>,
    /// `None` for a tombstone, which deletes a key from a compacted topic.
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<(Text, Option<Bytes>)>,
}

/// The settings of the node, for the fields that a message does not set.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordDefaults {
    pub(super) topic: Option<Text>,
    pub(super) key: Option<Bytes>,
    pub(super) headers: Vec<(Text, Option<Bytes>)>,
    pub(super) max_message_bytes: usize,
}

impl RecordDefaults {
    /// Converts `item` to a record. A map is a message if it has `value` and no keys other than [`MESSAGE_KEYS`]; its
    /// `partition`, `offset` and `timestamp` are ignored. Any other item becomes the value of the record.
    ///
    /// The fields of a message override the settings, unless it has an `offset`. It was then received, so they only say
    /// where it came from, and the settings override them.
    ///
    /// # Errors
    /// Kind `Invalid`: codes `kafka.topic`, `kafka.value`, `kafka.headers`; kind `Limit`, code `kafka.too_large`.
    pub(super) fn record(&self, item: &Value) -> Result<KafkaRecord> {
        let is_message = |map: &&Map| {
            map.contains_key("value") && map.keys().all(|key| MESSAGE_KEYS.contains(&key.as_str()))
        };
        let Some(map) = item.as_map().filter(is_message) else {
            return self.clone().with_value(Some(format::encode(item)?));
        };
        let field = |name: &str| map.get(name).filter(|value| !value.is_null());

        let is_received = map.contains_key("offset");
        let mut merged = self.clone();
        if !is_received || self.topic.is_none() {
            match field("topic") {
                Some(Value::Str(topic)) => merged.topic = Some(topic.clone()),
                Some(_) => return Err(Error::invalid("kafka.topic", "the topic of a message must be text")),
                None => {}
            }
        }
        if !is_received || self.key.is_none() {
            merged.key = field("key").map(format::encode).transpose()?.or(merged.key);
        }
        if let Some(headers) = field("headers") {
            merged.headers = parse_headers(headers)?;
            if is_received {
                merged.headers.retain(|(name, _)| self.headers.iter().all(|(set, _)| set != name));
                merged.headers.extend_from_slice(&self.headers);
            }
        }
        merged.with_value(field("value").map(format::encode).transpose()?)
    }

    fn with_value(self, value: Option<Bytes>) -> Result<KafkaRecord> {
        let topic = self.topic.ok_or_else(|| {
            Error::invalid("kafka.topic", "a message has no topic")
                .with_hint("set `topic` on the node or on each message")
        })?;
        topic::validate(&topic)?;
        let bytes = value.as_ref().map_or(0, Bytes::len) + self.key.as_ref().map_or(0, Bytes::len);
        if bytes > self.max_message_bytes {
            let message =
                format!("a message has {bytes} bytes, more than the limit of {}", self.max_message_bytes);
            let error = Error::new(ErrorKind::Limit, "kafka.too_large", message).with_retry(Retry::Never);
            return Err(error.at(topic.as_str()).with_hint("raise `max_message_bytes`"));
        }
        Ok(KafkaRecord { topic, key: self.key, value, headers: self.headers })
    }
}

/// Parses a map of header values by name.
///
/// # Errors
/// Kind `Invalid`, code `kafka.headers`.
pub(super) fn parse_headers(value: &Value) -> Result<Vec<(Text, Option<Bytes>)>> {
    let Some(map) = value.as_map() else {
        return Err(Error::invalid("kafka.headers", "headers must be a map of values by name"));
    };
    let header = |(name, value): (&Text, &Value)| {
        let value = if value.is_null() { None } else { Some(format::encode(value)?) };
        Ok((name.clone(), value))
    };
    map.iter().map(header).collect()
}

impl KafkaRecord {
    /// Returns the headers in the form of librdkafka.
    pub(super) fn owned_headers(&self) -> Option<OwnedHeaders> {
        let mut headers = OwnedHeaders::new_with_capacity(self.headers.len());
        for (key, value) in &self.headers {
            headers = headers.insert(Header { key, value: value.as_deref() });
        }
        (!self.headers.is_empty()).then_some(headers)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn defaults() -> RecordDefaults {
        RecordDefaults { topic: Some("d".into()), max_message_bytes: 100, ..RecordDefaults::default() }
    }

    #[test]
    fn message_maps_override_defaults_and_other_items_become_values() {
        let item = value!({"topic": "t", "key": "k", "value": {"a": 1}, "headers": {"h": "x", "n": null}});
        let record = defaults().record(&item).unwrap();
        assert_eq!((record.topic.as_str(), record.key.as_deref()), ("t", Some(b"k".as_slice())));
        assert_eq!(record.value.as_deref(), Some(br#"{"a":1}"#.as_slice()));
        assert_eq!(record.headers, [("h".into(), Some("x".into())), ("n".into(), None)]);
        for item in [value!({"value": 1, "unit": "C"}), value!({"temp": 20}), value!("on"), value!(null)] {
            let record = defaults().record(&item).unwrap();
            assert_eq!(record.topic, "d");
            assert_eq!(record.value, Some(format::encode(&item).unwrap()));
        }
        assert_eq!(defaults().record(&value!({"key": "k", "value": null})).unwrap().value, None);
    }

    fn received() -> Value {
        value!({"topic": "t", "key": "k", "value": 1, "headers": {"trace": "7", "h": "x"}, "offset": 3})
    }

    #[test]
    fn settings_override_the_fields_of_a_received_message() {
        let headers = vec![("h".into(), Some("node".into()))];
        let settings = RecordDefaults { key: Some("node".into()), headers, ..defaults() };

        let record = settings.record(&received()).unwrap();

        assert_eq!(record.topic, "d");
        assert_eq!(record.key, Some("node".into()));
        assert_eq!(record.headers, [("trace".into(), Some("7".into())), ("h".into(), Some("node".into()))]);
    }

    #[test]
    fn received_message_keeps_the_fields_that_the_node_does_not_set() {
        let record = RecordDefaults { topic: None, ..defaults() }.record(&received()).unwrap();

        assert_eq!(record.topic, "t");
        assert_eq!(record.key, Some("k".into()));
    }

    #[test]
    fn invalid_messages_are_rejected() {
        for (item, code) in [
            (value!({"topic": "a b", "value": 1}), "kafka.topic"),
            (value!({"topic": 7, "value": 1}), "kafka.topic"),
            (value!({"value": 1, "headers": [1]}), "kafka.headers"),
            (value!({"value": (f64::NAN)}), "kafka.value"),
            (value!({"value": ("x".repeat(101))}), "kafka.too_large"),
            (value!({"key": ("x".repeat(99)), "value": "xx"}), "kafka.too_large"),
        ] {
            assert_eq!(defaults().record(&item).unwrap_err().code(), code, "{item:?}");
        }
        let no_topic = RecordDefaults { topic: None, ..defaults() };
        assert_eq!(no_topic.record(&value!(1)).unwrap_err().code(), "kafka.topic");
    }
}
