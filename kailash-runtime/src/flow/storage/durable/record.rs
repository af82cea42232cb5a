//! The on-disk format of a checkpoint: one ledger record, or several if it is large.
//!
//! ```text
//! │ state entries │ items │ header │ header length, format version │     MessagePack
//! ```

use std::num::NonZeroU32;

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, FormatVersion, Map, Result, RunId, Text, Value,
    node::{Item, Outputs},
};
use serde::{Deserialize, Serialize, de::IgnoredAny};

use crate::flow::storage::{codec, dedup::DedupEntry, partition_key::PartitionRule};

/// The version of the record format. 1.1 adds the session, and checksums to positions. 1.2 adds the partition rule.
const FORMAT: FormatVersion = FormatVersion::new(1, 2);

/// The record size at which the rest of a checkpoint continues in the next record.
const SPLIT_THRESHOLD_BYTES: usize = 1 << 20;

/// The maximum size of a record without its header, so that the log accepts it.
const MAX_PAYLOAD_BYTES: usize = 15 << 20;

/// The size of the trailer after the header: the header length and the format version.
const TRAILER_BYTES: usize = 8;

/// A state entry. A removed entry has no value.
pub(super) type StateEntry = (Text, Option<Value>);

/// The stored form of an optional value. An `Option` could not distinguish null from no value.
pub(super) type OptionalValue = Vec<Value>;

/// Converts outputs to their stored form.
pub(super) fn encode_outputs(outputs: &Outputs) -> Vec<OptionalValue> {
    outputs.clone().into_iter().map(Vec::from_iter).collect()
}

/// Converts stored `slots` back to outputs.
pub(super) fn decode_outputs(slots: Vec<OptionalValue>) -> Outputs {
    slots.into_iter().map(|mut slot| slot.pop()).collect()
}

/// Identifies a durable link among the inputs of its downstream node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::flow) struct DurableLinkId {
    /// The upstream node and its output.
    pub(in crate::flow) from: Text,
    pub(in crate::flow) output: Text,
    /// The input of the downstream node.
    pub(in crate::flow) input: Text,
}

/// The position of a consumer on a durable link, between two items of a ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::flow) struct LedgerOffset {
    /// The flow that owns the ledger, or `None` before the consumer has seen one.
    #[serde(rename = "flow", default, skip_serializing_if = "Option::is_none")]
    pub(in crate::flow) flow: Option<RunId>,
    pub(in crate::flow) record: u64,
    /// The number of items of the record before the offset.
    pub(super) item: u32,
    /// The total number of items of the link before the offset.
    #[serde(rename = "taken")]
    pub(super) consumed: u64,
    /// The checksum of the last record that the consumer has read from, if it is known.
    #[serde(rename = "sum", default, skip_serializing_if = "Option::is_none")]
    pub(super) checksum: Option<NonZeroU32>,
}

impl LedgerOffset {
    /// Returns the number of items of the link before the offset.
    pub(in crate::flow) fn consumed(&self) -> u64 {
        self.consumed
    }

    /// Returns the last record that the consumer has read from.
    pub(super) fn last_record(&self) -> Option<RecordId> {
        Some(RecordId {
            index: self.record.checked_sub(u64::from(self.item == 0))?,
            checksum: self.checksum?,
        })
    }
}

/// Identifies a record. An index does not, because a ledger that was restored from a backup uses its indices again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::flow) struct RecordId {
    pub(super) index: u64,
    pub(super) checksum: NonZeroU32,
}

/// Returns the checksum of an encoded record.
pub(super) fn checksum(record: &[u8]) -> NonZeroU32 {
    let [a, b, c, d, ..] = *blake3::hash(record).as_bytes();
    NonZeroU32::MIN | u32::from_le_bytes([a, b, c, d])
}

/// The metadata of a record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct RecordHeader {
    /// Whether the checkpoint continues in the next record. A checkpoint without its last record is discarded.
    #[serde(rename = "m")]
    pub(super) is_continued: bool,
    /// The number of state entries.
    #[serde(rename = "e")]
    entries: u32,
    /// The record at which the last snapshot of the state starts.
    #[serde(rename = "s")]
    pub(super) snapshot_record: u64,
    /// The number of items that each output emitted before this record.
    #[serde(rename = "b")]
    pub(super) emitted_before: Vec<u64>,
    /// The node's offset on each incoming durable link.
    #[serde(rename = "t")]
    pub(super) offsets: Vec<(DurableLinkId, LedgerOffset)>,
    /// The final outputs, once the node has ended.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    final_outputs: Option<Vec<OptionalValue>>,
    /// The hash of the node's inputs when it ended.
    #[serde(rename = "i", default)]
    pub(super) inputs_hash: Text,
    /// The new deduplication entries of this checkpoint, or all entries in a snapshot.
    #[serde(rename = "d", default, skip_serializing_if = "Vec::is_empty")]
    admitted: Vec<DedupEntry>,
    /// The epoch of the owner that wrote the record, in a part that can move.
    #[serde(rename = "p", default, skip_serializing_if = "is_zero")]
    pub(super) epoch: u64,
    /// The start of the node that wrote the items. A restored ledger uses its offsets again, but in another session.
    #[serde(rename = "w", default, skip_serializing_if = "Option::is_none")]
    pub(super) session: Option<RunId>,
    /// Whether the node is a replica that has got its items by [`PartitionRule::Matching`].
    #[serde(rename = "k", default, skip_serializing_if = "std::ops::Not::not")]
    matches_keys: bool,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// What a record changes in the saved state.
pub(super) struct StateChanges {
    pub(super) entries: Vec<StateEntry>,
    pub(super) admitted: Vec<DedupEntry>,
    /// Whether the checkpoint continues in the next record.
    pub(super) is_continued: bool,
    pub(super) epoch: u64,
}

impl RecordHeader {
    /// Returns the rule by which the node has got its items, if it is a replica with a partition key.
    pub(super) fn partition_rule(&self) -> PartitionRule {
        if self.matches_keys { PartitionRule::Matching } else { PartitionRule::Spelling }
    }

    /// Returns the final outputs, if the node has ended.
    pub(super) fn take_final_outputs(&mut self) -> Option<Outputs> {
        self.final_outputs.take().map(decode_outputs)
    }
}

/// An encoded record and its items, each with its output.
pub(super) struct EncodedRecord {
    pub(super) bytes: Bytes,
    pub(super) session: Option<RunId>,
    pub(super) items: Vec<(usize, Item)>,
}

/// A decoded record without its state entries.
pub(in crate::flow) struct DecodedRecord {
    pub(super) header: RecordHeader,
    pub(super) items: Vec<(usize, Item)>,
}

impl DecodedRecord {
    /// Returns the start of the node that has written the items.
    pub(in crate::flow) fn session(&self) -> Option<RunId> {
        self.header.session
    }

    /// Returns the items of `output`, each with its position on that output.
    pub(in crate::flow) fn into_items_of(self, output: usize) -> impl Iterator<Item = (u64, Item)> {
        let first = self.header.emitted_before.get(output).copied().unwrap_or(0);
        let items = self.items.into_iter().filter(move |(port, _)| *port == output);
        (first..).zip(items.map(|(_, item)| item))
    }
}

/// The stored form of an item: output, id and time in microseconds, metadata, value.
type StoredItem<V, M> = (usize, Option<(u64, i64)>, Option<M>, V);

/// Encodes the records of a checkpoint.
pub(super) struct RecordEncoder {
    /// The completed records.
    records: Vec<EncodedRecord>,
    bytes: Vec<u8>,
    header: RecordHeader,
    items: Vec<(usize, Item)>,
}

impl RecordEncoder {
    /// Starts a checkpoint. `emitted_before` counts the earlier items of each output.
    pub(super) fn new(emitted_before: Vec<u64>) -> Self {
        let header = RecordHeader { emitted_before, ..RecordHeader::default() };
        Self { records: Vec::new(), bytes: Vec::with_capacity(256), header, items: Vec::new() }
    }

    /// Marks the records as written in `epoch` and `session`.
    pub(super) fn written_in(mut self, epoch: u64, session: RunId) -> Self {
        self.header.epoch = epoch;
        self.header.session = Some(session);
        self
    }

    /// Marks the records as those of a replica that gets its items by `rule`.
    pub(super) fn partitioned_by(mut self, rule: Option<PartitionRule>) -> Self {
        self.header.matches_keys = rule == Some(PartitionRule::Matching);
        self
    }

    /// Appends what `write` produces, and starts a new record if it does not fit into the current one.
    ///
    /// # Errors
    /// Kind `Limit`, code `link.item`, if it is too large for any record.
    fn add(&mut self, write: &dyn Fn(&mut Vec<u8>) -> Result<()>) -> Result<()> {
        if self.bytes.len() >= SPLIT_THRESHOLD_BYTES {
            self.close_record(true)?;
        }
        let start = self.bytes.len();
        let result = write(&mut self.bytes);
        if result.is_ok() && self.bytes.len() <= MAX_PAYLOAD_BYTES {
            return Ok(());
        }
        self.bytes.truncate(start);
        result?;
        if start == 0 {
            let message =
                format!("the item exceeds the limit of {} MiB for a durable link", MAX_PAYLOAD_BYTES >> 20);
            return Err(Error::new(ErrorKind::Limit, "link.item", message)
                .with_fixed_limit("split the item, or pass the path of a file"));
        }
        self.close_record(true)?;
        self.add(write)
    }

    /// Adds a state entry. All entries must come before the first item.
    pub(super) fn add_entry(&mut self, (key, value): &StateEntry) -> Result<()> {
        self.add(&|bytes| encode_entry(bytes, key, value.as_ref()))?;
        self.header.entries += 1;
        Ok(())
    }

    /// Adds the result of [`encode_entry`].
    pub(super) fn add_encoded_entry(&mut self, entry: &[u8]) -> Result<()> {
        self.add(&|bytes| {
            bytes.extend_from_slice(entry);
            Ok(())
        })?;
        self.header.entries += 1;
        Ok(())
    }

    /// Adds an item that `output` emitted.
    pub(super) fn add_item(&mut self, output: usize, item: Item) -> Result<()> {
        codec::check_depth(&item.value)?;
        let (origin, meta) = codec::metadata(&item);
        let stored: StoredItem<&Value, &Map> = (output, origin, meta, &item.value);
        self.add(&|bytes| codec::encode(bytes, &stored))?;
        self.items.push((output, item));
        Ok(())
    }

    /// Completes the current record.
    fn close_record(&mut self, is_continued: bool) -> Result<()> {
        self.header.is_continued = is_continued;
        let start = self.bytes.len();
        codec::encode(&mut self.bytes, &self.header)?;
        let length = u32::try_from(self.bytes.len() - start).unwrap_or(u32::MAX);
        self.bytes.extend_from_slice(&length.to_le_bytes());
        self.bytes.extend_from_slice(&FORMAT.major.to_le_bytes());
        self.bytes.extend_from_slice(&FORMAT.minor.to_le_bytes());
        let items = std::mem::take(&mut self.items);
        for (output, _) in &items {
            self.header.emitted_before[*output] += 1;
        }
        self.header.entries = 0;
        let bytes = std::mem::take(&mut self.bytes).into();
        self.records.push(EncodedRecord { bytes, session: self.header.session, items });
        Ok(())
    }

    /// Returns the number of bytes added so far.
    pub(super) fn len(&self) -> usize {
        self.records.iter().map(|record| record.bytes.len()).sum::<usize>() + self.bytes.len()
    }

    /// Completes the checkpoint and returns its records.
    pub(super) fn finish(
        mut self,
        snapshot_record: u64,
        offsets: Vec<(DurableLinkId, LedgerOffset)>,
        admitted: Vec<DedupEntry>,
        final_outputs: Option<(&Outputs, &Text)>,
    ) -> Result<Vec<EncodedRecord>> {
        // Fingerprints and outputs can make a header of several megabytes, and the last record may have to share a commit.
        if self.bytes.len() >= SPLIT_THRESHOLD_BYTES {
            self.close_record(true)?;
        }
        self.header.admitted = admitted;
        self.header.inputs_hash =
            final_outputs.map(|(_, inputs_hash)| inputs_hash.clone()).unwrap_or_default();
        let slots = final_outputs.map(|(outputs, _)| encode_outputs(outputs));
        self.header.snapshot_record = snapshot_record;
        self.header.offsets = offsets;
        self.header.final_outputs = slots;
        self.close_record(false)?;
        Ok(self.records)
    }
}

/// Appends the stored form of a state entry to `bytes`.
pub(super) fn encode_entry(bytes: &mut Vec<u8>, key: &Text, value: Option<&Value>) -> Result<()> {
    value.into_iter().try_for_each(codec::check_depth)?;
    codec::encode(bytes, &(key, value.as_slice()))
}

/// Like [`encode_entry`], for an entry that has a value.
pub(super) fn encode_set_entry(bytes: &mut Vec<u8>, key: &Text, value: &Value) -> Result<()> {
    encode_entry(bytes, key, Some(value))
}

/// Decodes a state entry that has a value.
pub(super) fn decode_entry(bytes: &[u8]) -> Result<(Text, Value)> {
    let (key, [value]) = codec::decoder::<(Text, [Value; 1])>(bytes)()?;
    Ok((key, value))
}

/// Decodes the header of a record, and returns it with its start position.
pub(super) fn decode_header(bytes: &[u8]) -> Result<(RecordHeader, usize)> {
    let truncated = || Error::internal("a ledger record is truncated");
    let (rest, trailer) = bytes.split_last_chunk::<TRAILER_BYTES>().ok_or_else(truncated)?;
    let [l0, l1, l2, l3, major0, major1, minor0, minor1] = *trailer;
    let version =
        FormatVersion::new(u16::from_le_bytes([major0, major1]), u16::from_le_bytes([minor0, minor1]));
    FORMAT.check(version)?;
    let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
    let start = rest.len().checked_sub(length).ok_or_else(truncated)?;
    Ok((codec::decode(&mut &rest[start..])?, start))
}

/// Decodes the state entries and deduplication entries of a record.
pub(super) fn decode_state(bytes: &[u8]) -> Result<StateChanges> {
    let (header, end) = decode_header(bytes)?;
    let mut next_entry = codec::decoder::<(Text, OptionalValue)>(&bytes[..end]);
    let entry = |_| next_entry().map(|(key, mut slot)| (key, slot.pop()));
    let entries = (0..header.entries).map(entry).collect::<Result<_>>()?;
    Ok(StateChanges {
        entries,
        admitted: header.admitted,
        is_continued: header.is_continued,
        epoch: header.epoch,
    })
}

/// Decodes the header and items of a record, and skips its state entries.
pub(in crate::flow) fn decode(bytes: &[u8]) -> Result<DecodedRecord> {
    let (header, end) = decode_header(bytes)?;
    let mut rest = &bytes[..end];
    for _ in 0..header.entries {
        codec::decode::<IgnoredAny>(&mut rest)?;
    }
    let mut items = Vec::new();
    while !rest.is_empty() {
        let (output, origin, meta, value): StoredItem<Value, Map> = codec::decode(&mut rest)?;
        items.push((output, codec::item_from_parts((origin, meta), value)));
    }
    Ok(DecodedRecord { header, items })
}

#[cfg(test)]
mod tests {
    use kailash_core::{Array, value};

    use super::*;

    #[test]
    fn checkpoint_round_trips_across_several_records() {
        let mut encoder = RecordEncoder::new(vec![7, 0]);
        encoder.add_entry(&("sum".into(), Some(3.into()))).unwrap();
        encoder.add_entry(&("gone".into(), None)).unwrap();
        encoder.add_entry(&("null".into(), Some(Value::Null))).unwrap();
        let large = Value::bytes(vec![1_u8; SPLIT_THRESHOLD_BYTES / 4 * 3]);
        let items: Vec<(usize, Item)> = (0..4)
            .map(|n| {
                let array = Array::from(vec![1.5_f32, 2.5]);
                let value = value!({"n": n, "large": (large.clone()), "array": array});
                (n % 2, Item::from(value).with_meta("n", n))
            })
            .collect();
        for (output, item) in &items {
            encoder.add_item(*output, item.clone()).unwrap();
        }
        let link_id = DurableLinkId { from: "a".into(), output: "out".into(), input: "x".into() };
        let offsets = vec![(
            link_id,
            LedgerOffset {
                flow: Some(RunId::generate()),
                record: 5,
                item: 1,
                consumed: 9,
                checksum: NonZeroU32::new(7),
            },
        )];
        let outputs: Outputs = [None, Some(Value::Null), Some(1.into())].into_iter().collect();
        let records =
            encoder.finish(3, offsets.clone(), vec![(1, 2)], Some((&outputs, &"x".into()))).unwrap();
        assert_eq!(records.len(), 3);
        assert_eq!(decode_state(&records[2].bytes).unwrap().admitted, [(1, 2)]);
        let mut decoded: Vec<DecodedRecord> =
            records.iter().map(|record| decode(&record.bytes).unwrap()).collect();
        let entries = decode_state(&records[0].bytes).unwrap().entries;
        let expected = [("sum", Some(3.into())), ("gone", None), ("null", Some(Value::Null))];
        assert_eq!(entries, expected.map(|(key, value)| (key.into(), value)));
        let final_outputs = decoded[2].header.take_final_outputs().unwrap();
        assert_eq!(final_outputs.into_iter().collect::<Vec<_>>(), outputs.into_iter().collect::<Vec<_>>());
        assert_eq!(decoded.iter().flat_map(|record| record.items.clone()).collect::<Vec<_>>(), items);
        assert_eq!((decoded[1].header.is_continued, decoded[2].header.is_continued), (true, false));
        assert_eq!(
            (&decoded[0].header.emitted_before, &decoded[1].header.emitted_before),
            (&vec![7, 0], &vec![8, 1])
        );
        assert_eq!((decoded[2].header.snapshot_record, &decoded[2].header.offsets), (3, &offsets));
    }

    #[test]
    fn oversized_item_is_rejected_and_the_others_are_stored() {
        let mut encoder = RecordEncoder::new(vec![0]);
        encoder.add_item(0, 1.into()).unwrap();
        let error = encoder.add_item(0, Value::bytes(vec![0_u8; 17 << 20]).into()).unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "link.item"));
        encoder.add_item(0, 2.into()).unwrap();
        let records = encoder.finish(0, Vec::new(), Vec::new(), None).unwrap();
        let items = records.iter().flat_map(|record| decode(&record.bytes).unwrap().items);
        assert_eq!(items.map(|(_, item)| item.value).collect::<Vec<_>>(), [1.into(), 2.into()]);
    }

    #[test]
    fn record_of_a_newer_format_is_rejected() {
        let mut bytes = RecordEncoder::new(Vec::new())
            .finish(0, Vec::new(), Vec::new(), None)
            .unwrap()
            .remove(0)
            .bytes
            .to_vec();
        let major = bytes.len() - 4;
        bytes[major] = 2;
        assert_eq!(decode(&bytes).err().unwrap().code(), "format.newer");
        assert!(decode(&bytes[..3]).is_err());
    }
}
