//! The records of a recording, in MessagePack.

use bytes::Bytes;
use kailash_core::{Error, FormatVersion, Map, Result, Text, Value, exec::Timestamp, node::Item};
use serde::{Deserialize, Serialize};

use crate::flow::{
    links::remote::{ItemEncoder, decode_items},
    storage::codec,
};

pub(super) const FORMAT: FormatVersion = FormatVersion::new(1, 1);

/// The first record: the flow, and what is recorded of it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Header {
    pub(super) format: FormatVersion,
    /// When the recording began.
    pub started: Timestamp,
    /// Whether the flow began then too, without any state.
    pub is_from_start: bool,
    /// All nodes of the flow.
    pub nodes: Vec<RecordedNode>,
    /// All its links, including those that are not recorded.
    pub links: Vec<RecordedLink>,
    /// The streams, to which the parts refer by position.
    pub streams: Vec<Stream>,
}

/// A node of a recorded flow.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordedNode {
    /// Its id.
    pub id: Text,
    /// Its [`config_digest`]. The config itself may hold secrets.
    pub digest: Text,
}

/// A link of a recorded flow.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordedLink {
    /// The node at its start.
    pub from: Text,
    /// The output of that node.
    pub output: Text,
    /// The segments of the path to the part of each value that it carries.
    pub path: Vec<Text>,
    /// The node at its end.
    pub to: Text,
    /// The input of that node.
    pub input: Text,
}

/// The items that passed one port of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stream {
    /// Whether the port is an output or an input.
    pub kind: StreamKind,
    /// The node.
    pub node: Text,
    /// The name of the port.
    pub port: Text,
}

/// What a [`Stream`] holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StreamKind {
    /// The whole items that left an output.
    Emitted,
    /// The origins of the items that a node took from an input. Those that a link dropped are not among them.
    Taken,
}

/// The first record of a batch. Its parts follow it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BatchIndex {
    /// The time up to which the recording is complete with this batch, apart from its gaps.
    pub until: Timestamp,
    /// Its parts, in order.
    pub parts: Vec<PartEntry>,
    /// How many items were skipped after the `until` of the previous batch.
    pub skipped: u64,
    /// The time before which they were skipped.
    pub skipped_until: Timestamp,
    /// The nodes that have emitted their last item, and that no earlier batch names.
    pub ended: Vec<Text>,
    /// Whether a secret was masked in one of its items. The format 1.0 lacks it.
    #[serde(default)]
    pub has_masks: bool,
}

/// What a part holds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartEntry {
    /// The position of its stream in the header.
    pub stream: usize,
    /// The number of its items.
    pub items: u32,
}

/// An item of a stream.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RecordedItem {
    /// When it passed the port.
    pub at: Timestamp,
    /// The item.
    pub item: Item,
}

impl Header {
    /// Decodes the first record of a recording.
    ///
    /// # Errors
    /// Code `format.newer`; code `recording.invalid` for any other record.
    pub fn decode(record: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            format: FormatVersion,
        }
        let Versioned { format } = codec::decode(&mut &*record).map_err(invalid)?;
        FORMAT.check(format)?;
        codec::decode(&mut &*record).map_err(invalid)
    }

    /// Returns the position of a stream, if it is recorded.
    #[must_use]
    pub fn stream(&self, kind: StreamKind, node: &str, port: &str) -> Option<usize> {
        self.streams
            .iter()
            .position(|stream| stream.kind == kind && stream.node == node && stream.port == port)
    }
}

impl BatchIndex {
    /// Decodes the first record of a batch.
    ///
    /// # Errors
    /// Code `recording.invalid`.
    pub fn decode(record: &[u8]) -> Result<Self> {
        codec::decode(&mut &*record).map_err(invalid)
    }
}

pub(super) fn encode_record(content: &impl Serialize) -> Result<Bytes> {
    let mut record = Vec::new();
    codec::encode(&mut record, content)?;
    Ok(record.into())
}

/// Collects a part: the times of its items, followed by the items as links between processes encode them.
#[derive(Default)]
pub(super) struct PartEncoder {
    micros: Vec<i64>,
    items: ItemEncoder,
}

impl PartEncoder {
    /// As [`ItemEncoder::add`].
    pub(super) fn add(&mut self, at: Timestamp, item: &Item) -> Result<bool> {
        let is_added = self.items.add(item)?;
        self.micros.extend(is_added.then_some(at.unix_micros()));
        Ok(is_added)
    }

    pub(super) fn finish(self, stream: usize) -> Result<(PartEntry, Bytes)> {
        let entry = PartEntry { stream, items: self.items.count };
        let (small_bytes, body) = self.items.finish();
        let mut record = Vec::new();
        codec::encode(&mut record, &(self.micros, small_bytes))?;
        body.iter().for_each(|bytes| record.extend_from_slice(bytes));
        Ok((entry, record.into()))
    }
}

/// Decodes the items of a part.
///
/// # Errors
/// Code `recording.invalid`.
pub fn decode_part(record: &Bytes) -> Result<Vec<RecordedItem>> {
    let mut body = &record[..];
    let (micros, small_bytes): (Vec<i64>, u32) = codec::decode(&mut body).map_err(invalid)?;
    let count = u32::try_from(micros.len()).unwrap_or(u32::MAX);
    let items =
        decode_items(count, small_bytes, record.slice(record.len() - body.len()..)).map_err(invalid)?;
    let times = micros.into_iter().map(Timestamp::from_unix_micros);
    Ok(times.zip(items).map(|(at, item)| RecordedItem { at, item }).collect())
}

fn invalid(cause: Error) -> Error {
    Error::invalid("recording.invalid", "the data is not a recording of a flow")
        .with_source(cause)
        .with_hint("pass a folder that `kailash flow record` has written")
}

/// Returns a digest of a node as its document states it. The order of the keys does not count.
#[must_use]
pub fn config_digest(type_name: &str, config: &Map, into: Option<&Text>) -> Text {
    fn sorted(value: &Value) -> Value {
        if let Some(map) = value.as_map() {
            let mut entries: Vec<_> = map.iter().map(|(key, value)| (key.clone(), sorted(value))).collect();
            entries.sort_by(|(left, _), (right, _)| left.cmp(right));
            return entries.into_iter().collect::<Map>().into();
        }
        value.as_list().map_or_else(|| value.clone(), |list| Value::list(list.iter().map(sorted).collect()))
    }
    let node = (type_name, sorted(&config.clone().into()), into);
    blake3::hash(&encode_record(&node).unwrap_or_default()).to_hex()[..32].into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_of_a_newer_major_is_refused() {
        let record = encode_record(&kailash_core::value!({"format": "2.0"})).unwrap();
        assert_eq!(Header::decode(&record).unwrap_err().code(), "format.newer");
        assert_eq!(Header::decode(b"other").unwrap_err().code(), "recording.invalid");
    }
}
