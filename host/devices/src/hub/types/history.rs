//! The results and events that devices have uploaded.

use kailash_core::{RunId, RunStatus, Text, Value, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schemas::{EventKindSchema, ResultStatusSchema};
use crate::uplink::{RecordKind, ResultError};

/// A result as one of FlowMason's devices sends it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "FlowmasonResult", extend("required" = ["id", "pipeline_name"]))]
pub struct FlowmasonResult {
    /// The id, which stays the same if the device repeats the request.
    pub id: Text,
    /// The id of the run.
    pub run_id: Text,
    /// The name of the pipeline.
    pub pipeline_name: Text,
    /// When the device stored it.
    #[schemars(with = "String", description = "When the device stored it; UTC if it has no zone.")]
    pub created_at: Option<Timestamp>,
    /// The output.
    pub output: Value,
    /// What the device knows about the run, such as `duration_ms`.
    pub metadata: Value,
}

/// A result at the hub.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StoredResult {
    /// Its position in the order of arrival, over all devices. The numbers have gaps.
    pub sequence: u64,
    /// The name of the device.
    pub device: Text,
    /// The id, which is unique for the device.
    pub id: Text,
    /// The id of the run. It differs from `id` only for FlowMason's devices.
    pub run_id: Text,
    /// The name of the pipeline.
    pub pipeline: Text,
    /// Its version; empty if the device named none.
    pub version: Text,
    /// Whether the run completed, failed or was cancelled.
    #[schemars(with = "ResultStatusSchema")]
    pub status: RunStatus,
    /// When the run ended, by the device's clock.
    pub ended_at: Option<Timestamp>,
    /// When the result arrived, by the hub's clock.
    pub received_at: Timestamp,
    /// The duration of the run in microseconds.
    pub duration_us: Option<u64>,
    /// The output; null unless the run completed.
    pub output: Value,
    /// Why the run did not complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ResultError>,
    /// The metadata of a FlowMason device.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub metadata: Value,
}

/// Selects a page of results, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResultQuery {
    /// Only those of this device.
    pub device: Option<Text>,
    /// Only those of this pipeline.
    pub pipeline: Option<Text>,
    /// Only those with this status.
    pub status: Option<RunStatus>,
    /// The `next` of the previous page.
    pub before: Option<u64>,
    /// The size of the page, at most 10,000. The default is 100. A page of large results may have fewer.
    pub limit: Option<usize>,
}

/// A page of results.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "HubResults")]
pub struct ResultPage {
    /// The results, newest first.
    pub results: Vec<StoredResult>,
    /// The `before` of the next page, if there is one.
    pub next: Option<u64>,
}

/// An alert, a log line or a sample of a device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StoredEvent {
    /// Its position in the order of arrival.
    pub sequence: u64,
    /// The id.
    #[schemars(with = "String")]
    pub id: RunId,
    /// The kind.
    #[schemars(with = "EventKindSchema")]
    pub kind: RecordKind,
    /// When it happened, by the device's clock.
    pub at: Timestamp,
    /// When it arrived, by the hub's clock.
    pub received_at: Timestamp,
    /// The content.
    pub content: Value,
}

/// Selects a page of a device's events, newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventQuery {
    /// Only those of this kind.
    pub kind: Option<RecordKind>,
    /// The `next` of the previous page.
    pub before: Option<u64>,
    /// The size of the page, at most 10,000. The default is 100.
    pub limit: Option<usize>,
}

/// A page of events.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "DeviceEvents")]
pub struct EventPage {
    /// The events, newest first.
    pub events: Vec<StoredEvent>,
    /// The `before` of the next page, if there is one.
    pub next: Option<u64>,
}
