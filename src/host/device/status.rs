//! The state of a device, for its users and for its hub.

use kailash_core::{Text, exec::Timestamp};
use serde::{Deserialize, Serialize};

use super::{Device, lock};
use crate::host::uplink::DeviceReport;

/// The state of a device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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

impl Device {
    /// Returns the state. It reads a few records, and never waits for the hub.
    #[must_use]
    pub fn status(&self) -> DeviceStatus {
        let log = &self.0.log;
        let cursor = self.0.log.cursor();
        let sync = self.hub_address().map(|(hub, device)| SyncState {
            hub: hub.as_str().to_owned(),
            device,
            last_sync: cursor.synced_at,
            ..lock(&self.0.state).clone()
        });
        DeviceStatus {
            cached_pipelines: self.0.pipelines.len(),
            stored_results: log.results_from(0),
            pending_results: log.results_from(cursor.delivered.next),
            oldest_pending: log.time_at(cursor.delivered.next.max(log.first())),
            dropped_results: cursor.dropped_results,
            dead_letters: self.0.dead_letters.len(),
            conflicts: self.0.entries.replica().size().conflicts,
            outbox_bytes: log.bytes(),
            outbox_max_bytes: log.max_bytes(),
            is_disk_full: self.is_disk_full(),
            uptime_seconds: self.0.started.elapsed().as_secs_f64(),
            sync,
        }
    }

    /// Returns the report for an upload that ends before the record `next`.
    pub(super) fn report(&self, next: u64) -> DeviceReport {
        DeviceReport {
            release: env!("CARGO_PKG_VERSION").into(),
            clock: Some(self.0.clock.wall()),
            uptime_s: self.0.started.elapsed().as_secs(),
            sync_interval_s: self.0.section.sync_interval,
            pending_results: self.0.log.results_from(next),
            dropped_results: self.0.log.cursor().dropped_results,
            dead_letters: self.0.dead_letters.len() as u64,
            pipelines: self.0.pipelines.versions(),
        }
    }
}
