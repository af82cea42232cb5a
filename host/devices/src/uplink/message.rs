//! The messages between a device and its hub. Readers ignore unknown fields, so that a later release can add some.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;
use kailash_core::{RunId, Text, Value, exec::Timestamp};
use kailash_host_base::config::HubRequests;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{FlowReports, RecordBatch, SetAssignments, SetReport, record::id_of};

/// A request for a key.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Enrolment")]
pub struct Enrolment {
    /// The one-time code that an operator has made.
    pub code: String,
}

/// What an enrolled device needs to be recognized.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "DeviceCredentials")]
pub struct DeviceCredentials {
    /// The device's name at the hub.
    pub device: Text,
    /// Its key, which it sends as a bearer token.
    pub key: String,
    /// When the key expires, if it does.
    #[serde(default)]
    pub expires_at: Option<Timestamp>,
}

impl fmt::Debug for DeviceCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeviceCredentials").field("device", &self.device).finish_non_exhaustive()
    }
}

/// A position between two records of a device's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// The index of the next record.
    pub next: u64,
    /// The id of the record before it, which tells apart two histories of a restored device. `None` if the device
    /// no longer has that record.
    pub last: Option<RunId>,
}

/// A batch of a device's records, with its report. Without records, it only asks for the hub's position.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Upload {
    /// The position before `records`.
    pub from: LogPosition,
    /// Where the hub last said it was, if that is not `from` but the hub then needed no record before `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked: Option<LogPosition>,
    /// Consecutive records of the device's log.
    pub records: RecordBatch,
    /// Records that have no place in the log: samples, and alerts about them.
    /// The hub stores them even if it does not accept `records`.
    #[serde(default, skip_serializing_if = "RecordBatch::is_empty")]
    pub samples: RecordBatch,
    /// The state of the device.
    #[serde(default)]
    pub report: DeviceReport,
    /// A random number that the device chooses at each start. `None` from a device that knows no requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<u32>,
    /// The requests that this process takes.
    #[serde(default, skip_serializing_if = "HubRequests::is_none")]
    pub allows: HubRequests,
    /// A digest of the current reports on its flows. `None` while it starts, stops or changes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<u32>,
    /// Those reports, unless the hub already has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flows: Option<FlowReports>,
}

impl Upload {
    /// Returns whether a hub at `stored` accepts the records: it is where the device expects it, or the device has no
    /// earlier records. The hub is then at [`Upload::end`].
    #[must_use]
    pub fn continues(&self, stored: LogPosition) -> bool {
        self.from.last.is_none() || self.checked.unwrap_or(self.from) == stored
    }

    /// Returns the position after the records.
    #[must_use]
    pub fn end(&self) -> LogPosition {
        let last = self.records.iter().last().map_or(self.from.last, id_of);
        LogPosition { next: self.from.next.saturating_add(self.records.len() as u64), last }
    }
}

/// The state of a device at an upload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeviceReport {
    /// The release of Kailash.
    pub release: Text,
    /// The time by the device's clock.
    pub clock: Option<Timestamp>,
    /// The time since the device's process started, in seconds.
    pub uptime_s: u64,
    /// The time between two syncs, in seconds.
    pub sync_interval_s: u64,
    /// The number of results that remain in the outbox after this batch.
    pub pending_results: u64,
    /// The number of results that a full outbox has dropped, ever.
    pub dropped_results: u64,
    /// The number of records in the dead letters.
    pub dead_letters: u64,
    /// The version of each pipeline that the device can run, by name.
    pub pipelines: BTreeMap<Text, Text>,
    /// The sets from the hub, by name. Null for a device that takes none, such as one that only a command has synced.
    pub sets: Option<BTreeMap<Text, SetReport>>,
}

/// The hub's answer to an [`Upload`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadReply {
    /// Whether the upload [continued](Upload::continues) what the hub had. Its records are then durable, or `rejected`.
    pub is_accepted: bool,
    /// The position up to which the hub has the device's log.
    pub position: LogPosition,
    /// The records that the hub will never store as they are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected: Vec<RejectedRecord>,
    /// An opaque token that differs from the last [`SyncReply::revision`] if a sync would bring the device something.
    pub revision: Text,
    /// `None` from a hub that knows no sets, so that the device keeps those that it has.
    #[serde(default)]
    pub sets: Option<SetAssignments>,
    /// Whether the hub lacks the reports that [`Upload::health`] stands for.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wants_flows: bool,
    /// Whether the request of an operator waits for the device.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_request: bool,
}

/// A record that the hub has rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectedRecord {
    /// Its index in [`Upload::records`].
    pub index: u32,
    /// The reason, for the operator.
    pub reason: String,
}

/// One step of the two-way sync of a device's entries. The hub first stores `batch`, then answers `pull`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SyncRequest {
    /// The device's encoded [`Pull`](kailash_edge::sync::Pull).
    pub pull: Bytes,
    /// The encoded [`Batch`](kailash_edge::sync::Batch) that answers the last [`SyncReply::pull`].
    #[serde(default)]
    pub batch: Option<Bytes>,
}

/// The hub's answer to a [`SyncRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SyncReply {
    /// The encoded batch that answers the device's pull.
    pub batch: Bytes,
    /// The hub's encoded pull.
    pub pull: Bytes,
    /// The [`UploadReply::revision`] of the state from which `batch` was made.
    pub revision: Text,
}

/// The value of an entry `pipelines/NAME`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SharedPipeline {
    /// A pipeline of either dialect, or a workflow document.
    pub document: Value,
    /// The pipelines that it extends, calls or composes, so that it runs without the others.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub includes: BTreeMap<Text, Value>,
    /// The version that results and reports name.
    #[serde(default)]
    pub version: Text,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uplink::DeviceRecord;

    fn position(next: u64, last: u128) -> LogPosition {
        LogPosition { next, last: Some(RunId::from_u128(last)) }
    }

    #[test]
    fn upload_continues_only_the_same_history() {
        let mut upload = Upload { from: position(5, 4), ..Upload::default() };
        assert_eq!(upload.end(), position(5, 4));
        upload.records.push(&DeviceRecord::example(9).encode().unwrap());
        assert_eq!(upload.end(), position(6, 9));
        let stored = [position(5, 4), position(5, 3), position(4, 3), position(6, 9), LogPosition::default()];
        assert_eq!(stored.map(|stored| upload.continues(stored)), [true, false, false, false, false]);
        upload.checked = Some(position(6, 9));
        assert_eq!(stored.map(|stored| upload.continues(stored)), [false, false, false, true, false]);
        upload.from.last = None;
        assert!(stored.into_iter().all(|stored| upload.continues(stored)));
    }
}
