//! The health of a device, as its hub knows it.

use kailash_core::{Text, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::uplink::FlowReport;

/// What the hub knows about the flows and the key of a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
#[schemars(title = "HubDeviceHealth")]
pub struct DeviceHealth {
    /// `sick` with a problem, `ok` with a current report and no problem, and otherwise `unknown`.
    pub status: HealthStatus,
    /// What is wrong. A problem stays until a report shows that it is over.
    pub problems: Vec<DeviceProblem>,
    /// When the device has last confirmed `flows`, by the hub's clock.
    pub reported_at: Option<Timestamp>,
    /// Whether the device is online, and its last sync has confirmed `flows`.
    pub is_current: bool,
    /// At most 100 flows. Those with a problem come first.
    pub flows: Vec<FlowReport>,
    /// The number of further flows.
    pub omitted_flows: u64,
}

/// Whether a device does its work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HealthStatus {
    /// Its current report shows no problem.
    Ok,
    /// It has a problem, or had one at its last report.
    Sick,
    /// There is no current report.
    #[default]
    Unknown,
}

impl HealthStatus {
    /// Returns the name that the API uses.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Sick => "sick",
            Self::Unknown => "unknown",
        }
    }
}

/// Something that is wrong with a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DeviceProblem {
    /// The kind of the problem.
    pub kind: ProblemKind,
    /// The flow that it concerns.
    pub flow: Option<Text>,
    /// A sentence about it, which names the time of a report that is not current.
    pub message: String,
}

/// The kind of a problem of a device. Each has its own alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemKind {
    /// Several devices use its key.
    KeyShared,
    /// A flow has failed, has a failing node, or is stopped although a set holds it.
    FlowFailed,
    /// A flow has dead letters.
    DeadLetters,
}
