//! The record types of a run journal and their encoding.
//!
//! ```text
//! RunStarted,
//! (Started (effectful nodes only) | Done | Failed | Suspended | Woken | Signalled | RunSuspended | Resumed)*, Ended
//! ```
//! Records are MessagePack maps. If a record exceeds 256 KiB, its values are stored in blobs to keep the log small.
//!
//! JSON could not represent NaN or bytes. `RunStarted` lists the node type versions other than 1.
//! `RunSuspended` holds the resume condition, the count of buffered signals and the next event number, so
//! that the run can leave memory. `Resumed` is written before the first event, so that no number is reused.

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, FormatVersion, Map, Result, Retry, RunStatus, Step, Text, Value,
    exec::{BlobRef, BlobStore, Timestamp},
    node::Wake,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{NodeNotes, NodeTime, SignalUsage};
use crate::{plan::NodeVersions, schedule::SuspendedAttempt};

/// The version of the record format.
pub(crate) const FORMAT: FormatVersion = FormatVersion::new(1, 4);

/// The size of an encoded record above which its values move into blobs.
const MAX_INLINE_BYTES: usize = 256 << 10;

/// The initial capacity of the encode buffer, which fits most records.
const TYPICAL_RECORD_BYTES: usize = 256;

/// Longer error messages are truncated before they are stored.
const MAX_MESSAGE_CHARS: usize = 16 << 10;

/// The media type of a value in a blob.
const BLOB_MEDIA_TYPE: &str = "application/msgpack";

/// The path of a unit, as in [`kailash_core::UnitId`].
pub(crate) type UnitPath = Vec<Step>;

/// One record of a run journal.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum JournalRecord {
    /// The run started.
    #[serde(rename = "begun")]
    RunStarted {
        format: FormatVersion,
        /// The release that wrote the record.
        kailash: Text,
        at: Timestamp,
        /// The workflow's name.
        name: Text,
        /// The document in the native Kailash format.
        document: Payload,
        /// The documents that its nodes have read from files, by path. Older releases did not record them.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        files: Option<Box<Payload>>,
        /// The run parameters for single nodes (`nodes`) and for all nodes (`everywhere`).
        nodes: Payload,
        everywhere: Payload,
        /// The versions of the node types.
        #[serde(default, skip_serializing_if = "NodeVersions::is_empty")]
        versions: NodeVersions,
        /// The labels that the run was started with.
        #[serde(default)]
        labels: Map,
        /// The [`CarriedResults`](super::CarriedResults) of a retry.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        carried: Option<Box<Payload>>,
    },
    /// A node with side effects is about to start.
    Started { unit: UnitPath },
    /// A node completed with these outputs.
    Done {
        unit: UnitPath,
        outputs: Vec<Option<Payload>>,
        /// Set if the node changed in-memory state of its process. Older releases did not record it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        in_memory: Option<MemoryChange>,
        /// When the node started and how long it took. Format 1.2 did not record it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        time: Option<NodeTime>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        notes: Option<Box<NodeNotes>>,
    },
    /// A node failed and has no retries left.
    Failed {
        unit: UnitPath,
        error: StoredError,
        /// The id of the failed node within a pipeline. Older releases did not record it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<Text>,
        /// When the node started and how long it took. Format 1.2 did not record it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        time: Option<NodeTime>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        notes: Option<Box<NodeNotes>>,
    },
    /// A node waits for a time or a signal.
    Suspended {
        unit: UnitPath,
        wake: Wake,
        /// The attempt number and its deadline. Older releases applied no timeout to a suspended node.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        attempt: Option<SuspendedAttempt>,
        /// When the node started and how long it ran before it waits. Format 1.2 did not record it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        time: Option<NodeTime>,
    },
    /// A suspended node was woken by a signal with this value, or by its timer.
    Woken { unit: UnitPath, signal: Option<Payload> },
    /// A signal was sent to the run.
    Signalled {
        name: Text,
        value: Payload,
        /// The sender's idempotency key. Older releases ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<Text>,
    },
    /// The run was suspended with no unit in flight.
    #[serde(rename = "parked")]
    RunSuspended {
        at: Timestamp,
        wait: ResumeCondition,
        /// The count and size of the buffered signals. Older releases did not record them.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[serde(rename = "kept")]
        buffered: Option<SignalUsage>,
        /// The number of the run's next event.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        events: Option<u64>,
    },
    /// The run resumed. `events` is the number of its next event.
    Resumed { at: Timestamp, events: u64 },
    /// The run ended.
    Ended { at: Timestamp, status: RunStatus, error: Option<StoredError> },
}

/// When and in which process a node changed in-memory state.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct MemoryChange {
    pub(crate) at: Timestamp,
    pub(crate) process: u64,
}

/// The condition on which a suspended run resumes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Wait")]
pub struct ResumeCondition {
    /// The latest time at which the run resumes.
    pub until: Option<Timestamp>,
    /// The names of the signals that resume the run, without duplicates.
    pub signals: Vec<Text>,
}

/// A value that is stored inline or in a blob.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Payload {
    #[serde(rename = "v")]
    Inline(Value),
    /// A value that was encoded in advance because many records contain it.
    #[serde(rename = "p")]
    Encoded(Bytes),
    #[serde(rename = "b")]
    Blob(BlobRef),
}

/// The serialized form of an [`Error`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredError {
    kind: ErrorKind,
    code: Text,
    message: String,
    retry_ms: Option<u64>,
    place: Option<String>,
    hint: Option<String>,
    /// What the failed node was given, masked and cut. Older releases ignore both fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    inputs: Option<Box<Map>>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    item: Option<Value>,
}

/// Reads a value that is present as `Some`, even if it is null.
fn present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

#[cfg(feature = "redis")]
impl StoredError {
    /// Returns the kind and the code of the error.
    pub(crate) fn kind_and_code(&self) -> (ErrorKind, &str) {
        (self.kind, &self.code)
    }
}

impl From<&Error> for StoredError {
    fn from(error: &Error) -> Self {
        Self {
            kind: error.kind(),
            code: error.code().into(),
            message: truncate_message(error.message()),
            retry_ms: match error.retry() {
                Retry::Never => None,
                Retry::Now => Some(0),
                Retry::After(wait) => Some(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)),
            },
            place: error.place().map(str::to_owned),
            hint: error.hint().map(str::to_owned),
            inputs: error.inputs().cloned().map(Box::new),
            item: error.item().cloned(),
        }
    }
}

/// Truncates a long message, which may quote a value of any size.
fn truncate_message(message: &str) -> String {
    match message.char_indices().nth(MAX_MESSAGE_CHARS) {
        Some((end, _)) => format!("{} ...", &message[..end]),
        None => message.to_owned(),
    }
}

impl From<StoredError> for Error {
    fn from(stored: StoredError) -> Self {
        let retry = match stored.retry_ms {
            None => Retry::Never,
            Some(0) => Retry::Now,
            Some(millis) => Retry::After(std::time::Duration::from_millis(millis)),
        };
        let mut error = Self::new(stored.kind, stored.code.to_string(), stored.message)
            .with_retry(retry)
            .with_stored_previews(stored.inputs.map(|inputs| *inputs), stored.item);
        if let Some(location) = stored.place {
            error = error.at(location);
        }
        match stored.hint {
            Some(hint) => error.with_hint(hint),
            None => error,
        }
    }
}

impl Payload {
    /// Returns the value if it is inline and not encoded.
    #[cfg(feature = "redis")]
    pub(crate) fn into_inline(self) -> Option<Value> {
        match self {
            Self::Inline(value) => Some(value),
            Self::Encoded(_) | Self::Blob(_) => None,
        }
    }

    /// Returns the value, reading it from `blobs` if necessary.
    pub(crate) async fn load(self, blobs: &dyn BlobStore) -> Result<Value> {
        match self {
            Self::Inline(value) => Ok(value),
            encoded => encoded.decode(blobs).await,
        }
    }

    /// Decodes what [`Payload::encode_value`] has encoded.
    pub(crate) async fn decode<T: DeserializeOwned>(self, blobs: &dyn BlobStore) -> Result<T> {
        let content = match self {
            Self::Inline(value) => Self::encode_value(&value)?,
            Self::Encoded(content) => content,
            Self::Blob(blob) => blobs.get(&blob).await?,
        };
        rmp_serde::from_slice(&content).map_err(|error| decode_error(&error))
    }

    /// Encodes `value` as MessagePack.
    pub(crate) fn encode_value(value: &impl Serialize) -> Result<Bytes> {
        rmp_serde::to_vec_named(value).map(Bytes::from).map_err(|error| encode_error(&error))
    }

    /// Moves the value into a blob that `holder` owns.
    pub(crate) async fn into_blob(self, holder: &str, blobs: &dyn BlobStore) -> Result<Self> {
        let content = match self {
            Self::Inline(value) => Self::encode_value(&value)?,
            Self::Encoded(content) => content,
            Self::Blob(_) => return Ok(self),
        };
        blobs.put(holder, content, BLOB_MEDIA_TYPE).await.map(Self::Blob)
    }
}

impl JournalRecord {
    /// Encodes the record. If it is large, its values move into blobs that `holder` owns.
    pub(crate) async fn encode(&self, holder: &str, blobs: &dyn BlobStore) -> Result<Bytes> {
        let bytes = self.to_bytes()?;
        if bytes.len() <= MAX_INLINE_BYTES {
            return Ok(bytes.into());
        }
        let mut offloaded = self.clone();
        for payload in offloaded.payloads_mut() {
            *payload = payload.clone().into_blob(holder, blobs).await?;
        }
        offloaded.to_bytes().map(Bytes::from)
    }

    /// Returns the values of the record.
    pub(super) fn payloads_mut(&mut self) -> Vec<&mut Payload> {
        match self {
            Self::RunStarted { document, files, nodes, everywhere, carried, .. } => {
                let optional = [files.as_deref_mut(), carried.as_deref_mut()].into_iter().flatten();
                [document, nodes, everywhere].into_iter().chain(optional).collect()
            }
            Self::Done { outputs, .. } => outputs.iter_mut().flatten().collect(),
            Self::Woken { signal, .. } => signal.iter_mut().collect(),
            Self::Signalled { value, .. } => vec![value],
            Self::Started { .. }
            | Self::Failed { .. }
            | Self::Suspended { .. }
            | Self::RunSuspended { .. }
            | Self::Resumed { .. }
            | Self::Ended { .. } => Vec::new(),
        }
    }

    fn to_bytes(&self) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(TYPICAL_RECORD_BYTES);
        rmp_serde::encode::write_named(&mut bytes, self).map_err(|error| encode_error(&error))?;
        Ok(bytes)
    }

    /// Decodes a record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        rmp_serde::from_slice(bytes).map_err(|error| decode_error(&error))
    }
}

fn encode_error(error: &rmp_serde::encode::Error) -> Error {
    Error::internal(format!("cannot encode a journal record: {error}"))
}

fn decode_error(error: &rmp_serde::decode::Error) -> Error {
    let message = format!("cannot decode a journal record: {error}");
    Error::new(ErrorKind::Internal, "journal.record", message)
        .with_hint("the journal may have been written by a newer release of Kailash")
}

#[cfg(test)]
mod tests {
    use kailash_core::{Array, Numbers, exec::MemoryBlobStore, value};

    use super::*;

    fn done_record(output: Value) -> JournalRecord {
        let unit = vec![Step { node: "a".into(), iteration: 2, item: 1 }];
        JournalRecord::Done {
            unit,
            outputs: vec![Some(Payload::Inline(output)), None],
            in_memory: None,
            time: None,
            notes: None,
        }
    }

    async fn round_trip(output: Value) -> (usize, Value) {
        let blobs = MemoryBlobStore::default();
        let bytes = done_record(output).encode("run", &blobs).await.unwrap();
        let JournalRecord::Done { unit, mut outputs, .. } = JournalRecord::decode(&bytes).unwrap() else {
            panic!("expected a `Done` record")
        };
        assert_eq!((unit[0].iteration, unit[0].item, outputs.len()), (2, 1, 2));
        let output = outputs.swap_remove(0).unwrap();
        (bytes.len(), output.load(&blobs).await.unwrap())
    }

    #[tokio::test]
    async fn values_survive_a_round_trip() {
        let array = Array::new(Numbers::F32(vec![1.5, f32::INFINITY].into()));
        let values = value!({
            "text": "x", "n": (-3), "big": (u64::MAX), "half": 0.5, "none": null, "yes": true,
            "bytes": (Value::bytes(vec![0_u8, 255])), "array": array, "list": [1, [2, {}]],
        });
        assert_eq!(round_trip(values.clone()).await.1, values);
        let nan = round_trip(value!(f64::NAN)).await.1;
        assert!(nan.as_f64().unwrap().is_nan());
    }

    #[tokio::test]
    async fn large_value_is_stored_in_a_blob() {
        let large = Value::bytes(vec![7_u8; 1 << 20]);
        let (size, decoded) = round_trip(large.clone()).await;
        assert!(size < 1000, "{size} bytes");
        assert_eq!(decoded, large);
    }

    #[test]
    fn long_message_is_truncated_at_a_character_boundary() {
        let error = Error::from(StoredError::from(&Error::missing("test.long", "ä".repeat(1 << 20))));
        assert_eq!(error.message().chars().count(), MAX_MESSAGE_CHARS + 4);
    }

    #[test]
    fn error_survives_a_round_trip() {
        let error =
            Error::missing("test.gone", "it is gone").at("config.x").with_hint("look").with_retry(Retry::Now);
        let inputs = value!({"rows": [1, 2, 3, 4, 5, 6, 7]}).into_map().unwrap();
        let error = error.with_inputs(&inputs).with_item(&Value::Null);
        let bytes = rmp_serde::to_vec_named(&StoredError::from(&error)).unwrap();
        let decoded = Error::from(rmp_serde::from_slice::<StoredError>(&bytes).unwrap());
        assert_eq!(format!("{error:#?}"), format!("{decoded:#?}"));
    }
}
