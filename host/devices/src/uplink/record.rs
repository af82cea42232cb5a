//! The records that a device stores and forwards: results, alerts, warnings and samples.
//!
//! ```text
//! id (16 bytes) | kind (1) | time (8, microseconds, little-endian) | content (MessagePack)
//! ```
//! The prefix has a fixed layout, so that a record can be found, counted and expired without being decoded.

use kailash_core::{Error, Result, RunId, RunStatus, Text, Value, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::codec::{encode_error, from_msgpack, malformed};

/// The maximum size of an encoded record.
pub const MAX_RECORD_BYTES: usize = 8 << 20;

pub(crate) const PREFIX_BYTES: usize = 25;

/// What a device has to tell its hub.
#[derive(Clone, Debug, PartialEq)]
pub struct DeviceRecord {
    /// The idempotency key. For a result, it is the id of the run.
    pub id: RunId,
    /// When the run ended or the event happened, by the device's clock.
    pub at: Timestamp,
    /// The content.
    pub content: RecordContent,
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum RecordContent {
    /// A run has ended.
    Result(RunResult),
    /// A notification of the device's monitor, as the alert webhook gets it, or a notice of dropped records.
    Alert(Value),
    /// A warning or an error in the device's log: `level`, `target`, `message` and `fields`.
    Log(Value),
    /// Readings of the machine, as numbers by name.
    Sample(Value),
}

/// The kind of a record's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RecordKind {
    /// [`RecordContent::Result`].
    Result = 0,
    /// [`RecordContent::Alert`].
    Alert = 1,
    /// [`RecordContent::Log`].
    Log = 2,
    /// [`RecordContent::Sample`].
    Sample = 3,
}

impl RecordKind {
    /// Returns the name that the API uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Result => "result",
            Self::Alert => "alert",
            Self::Log => "log",
            Self::Sample => "sample",
        }
    }
}

/// How a run of a pipeline has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunResult {
    /// The name of the pipeline.
    pub pipeline: Text,
    /// Its version; empty if it has none.
    #[serde(default)]
    pub version: Text,
    /// `Completed`, `Failed` or `Cancelled`.
    pub status: RunStatus,
    /// The time from the start to the end, in microseconds.
    pub duration_us: u64,
    /// The output; null unless the run completed.
    pub output: Value,
    /// Why the run did not complete, or why its output could not be stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ResultError>,
}

/// The reason why a run did not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "HubResultError")]
pub struct ResultError {
    /// The error code.
    pub code: Text,
    /// The message.
    pub message: String,
    /// The stage that failed, if one did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<Text>,
}

impl RunResult {
    /// Stands in for a stored result that cannot be read, so that a listing can report it by itself.
    pub(crate) fn unreadable(pipeline: Text, status: RunStatus, cause: &Error) -> Self {
        let error = Some(ResultError::unreadable(cause));
        Self { pipeline, version: Text::default(), status, duration_us: 0, output: Value::Null, error }
    }
}

impl ResultError {
    pub(crate) fn unreadable(cause: &Error) -> Self {
        let message = format!("the stored record cannot be read: {}", cause.message());
        Self { code: "result.unreadable".into(), message, stage: None }
    }
}

impl RecordContent {
    /// Returns the kind.
    #[must_use]
    pub const fn kind(&self) -> RecordKind {
        match self {
            Self::Result(_) => RecordKind::Result,
            Self::Alert(_) => RecordKind::Alert,
            Self::Log(_) => RecordKind::Log,
            Self::Sample(_) => RecordKind::Sample,
        }
    }
}

impl DeviceRecord {
    /// Encodes the record, whatever its size.
    ///
    /// # Errors
    /// Kind `Internal` for a value that MessagePack cannot hold.
    pub fn encode(&self) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(256);
        bytes.extend_from_slice(self.id.as_bytes());
        bytes.push(self.content.kind() as u8);
        bytes.extend_from_slice(&self.at.unix_micros().to_le_bytes());
        let written = match &self.content {
            RecordContent::Result(result) => rmp_serde::encode::write_named(&mut bytes, result),
            RecordContent::Alert(value) | RecordContent::Log(value) | RecordContent::Sample(value) => {
                rmp_serde::encode::write_named(&mut bytes, value)
            }
        };
        written.map(|()| bytes).map_err(|error| encode_error(&error))
    }

    /// Decodes a record.
    ///
    /// # Errors
    /// Kind `Invalid`, code `uplink.message`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let (id, kind, at) = Self::peek(bytes)?;
        let content = &bytes[PREFIX_BYTES..];
        let content = match kind {
            RecordKind::Result => RecordContent::Result(from_msgpack(content)?),
            RecordKind::Alert => RecordContent::Alert(from_msgpack(content)?),
            RecordKind::Log => RecordContent::Log(from_msgpack(content)?),
            RecordKind::Sample => RecordContent::Sample(from_msgpack(content)?),
        };
        Ok(Self { id, at, content })
    }

    /// Returns the id, the kind and the time of an encoded record.
    ///
    /// # Errors
    /// Kind `Invalid`, code `uplink.message`.
    pub fn peek(bytes: &[u8]) -> Result<(RunId, RecordKind, Timestamp)> {
        let (Some(id), Some((kind, rest))) = (id_of(bytes), bytes.get(16..).and_then(<[u8]>::split_first))
        else {
            return Err(cut_off());
        };
        let kinds = [RecordKind::Result, RecordKind::Alert, RecordKind::Log, RecordKind::Sample];
        let kind = *kinds
            .get(usize::from(*kind))
            .ok_or_else(|| malformed(&format!("unknown record kind {kind}")))?;
        let micros = i64::from_le_bytes(*rest.first_chunk().ok_or_else(cut_off)?);
        Ok((id, kind, Timestamp::from_unix_micros(micros)))
    }

    /// Returns a small result whose id is `number`.
    #[cfg(test)]
    pub(crate) fn example(number: u32) -> Self {
        let result = RunResult {
            pipeline: "cold-room".into(),
            version: "1.0.0".into(),
            status: RunStatus::Completed,
            duration_us: 120,
            output: kailash_core::value!({"n": number}),
            error: None,
        };
        let at = Timestamp::from_unix_millis(1_800_000_000_000 + i64::from(number));
        Self { id: RunId::from_u128(number.into()), at, content: RecordContent::Result(result) }
    }
}

/// Returns the id of an encoded record, even if this release does not know its kind.
pub(super) fn id_of(bytes: &[u8]) -> Option<RunId> {
    bytes.first_chunk().map(|id| RunId::from_u128(u128::from_be_bytes(*id)))
}

fn cut_off() -> Error {
    malformed(&"a record is cut off")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_survive_a_round_trip() {
        let result = DeviceRecord::example(7);
        let alert = DeviceRecord { content: RecordContent::Alert("hot".into()), ..result };
        for record in [result, alert] {
            let bytes = record.encode().unwrap();
            assert_eq!(DeviceRecord::peek(&bytes).unwrap(), (record.id, record.content.kind(), record.at));
            assert!((0..bytes.len()).all(|cut| DeviceRecord::decode(&bytes[..cut]).is_err()));
            assert_eq!(DeviceRecord::decode(&bytes).unwrap(), record);
        }
    }
}
