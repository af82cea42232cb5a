//! The state of a device and of its uplink.

use kailash_core::{Text, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DeviceStatus {
    /// The number of pipelines.
    pub cached_pipelines: usize,
    /// The number of results in the log, delivered or not.
    pub stored_results: u64,
    /// The number of results that the hub does not have yet.
    pub pending_results: u64,
    /// When the oldest undelivered record was made.
    pub oldest_pending: Option<Timestamp>,
    /// The number of undelivered results that a full outbox has dropped, ever.
    pub dropped_results: u64,
    /// The number of records that the hub has rejected.
    pub dead_letters: usize,
    /// The number of entries that the device and the hub have changed at the same time.
    pub conflicts: usize,
    /// The size of the result log in bytes.
    pub outbox_bytes: u64,
    /// Its limit.
    pub outbox_max_bytes: u64,
    /// Whether runs are waiting for free disk space.
    pub is_disk_full: bool,
    /// The time since the start.
    pub uptime_seconds: f64,
    /// The state of the uplink; `None` without a hub.
    pub sync: Option<SyncState>,
}

/// The state of the uplink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SyncState {
    /// The URL of the hub.
    pub hub: String,
    /// The device's name there, if it was enrolled with a code.
    pub device: Option<Text>,
    /// What the uplink is doing.
    pub status: SyncPhase,
    /// Whether the hub answered the last request.
    pub connection: HubConnection,
    /// When the last complete sync ended.
    pub last_sync: Option<Timestamp>,
    /// Why the last sync failed, if it did.
    pub last_error: Option<String>,
}

/// What the uplink is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SyncPhase {
    /// It waits for the next sync.
    #[default]
    Idle,
    /// A sync is in progress.
    Syncing,
    /// The last sync failed although the hub could be reached, for example over a revoked key.
    Error,
    /// The hub could not be reached.
    Offline,
}

/// Whether the hub answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HubConnection {
    /// It answered the last request.
    Connected,
    /// It did not.
    Disconnected,
    /// No request has ended since the start.
    #[default]
    Checking,
}
