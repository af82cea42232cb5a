//! What an [`EdgeSynchronizer`](super::EdgeSynchronizer) takes and returns.

use kailash_core::{Map, Text, exec::Timestamp};
use kailash_edge::sync::ConflictStrategy;
use serde::{Deserialize, Serialize};

use super::SyncState;

/// The settings of a synchronizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SynchronizerSettings {
    /// Which side wins if a remote state arrives while local changes are pending. `RemoteWins` by default.
    pub conflict_strategy: ConflictStrategy,
    /// The length of the queue, from 1 to 10,000; 100 by default. Further changes are merged into its last entry.
    pub max_pending: u64,
}

impl Default for SynchronizerSettings {
    fn default() -> Self {
        Self { conflict_strategy: ConflictStrategy::RemoteWins, max_pending: 100 }
    }
}

/// A local change that the remote side has not confirmed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "update")]
#[non_exhaustive]
pub struct PendingChange {
    /// The first version that the change covers. It is below `version` if a full queue has merged changes.
    pub first_version: u64,
    /// The version after the change.
    pub version: u64,
    /// The new data, or the changed members.
    pub data: Map,
    /// The time of the change.
    pub timestamp: Timestamp,
    /// Whether `data` has only the changed members.
    pub is_delta: bool,
}

/// What became of a remote state.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PullOutcome {
    /// Whether it is now the local state. Otherwise the history has the reason.
    pub accepted: bool,
    /// The local state that it replaced, if that had pending changes.
    pub conflict: Option<SyncState>,
}

/// The direction of a [`SyncEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncDirection {
    /// The remote side confirmed local changes.
    Push,
    /// A remote state arrived.
    Pull,
}

/// An entry of the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SyncEvent {
    /// The direction.
    pub direction: SyncDirection,
    /// The version that was confirmed or offered.
    pub version: u64,
    /// False if a remote state was rejected.
    pub success: bool,
    /// The time.
    pub timestamp: Timestamp,
    /// The reason of a rejection, or empty.
    pub error: Text,
}

/// The status of a synchronizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SyncSummary {
    /// The version of the local state; 0 if there is none.
    pub local_version: u64,
    /// The highest version that was accepted from the remote side or confirmed by it.
    pub remote_version: u64,
    /// The length of the queue.
    pub pending_changes: u64,
    /// Whether the queue is empty.
    pub is_synced: bool,
    /// The number of events so far.
    pub sync_events: u64,
    /// The number of conflicts that were not dismissed.
    pub conflicts: u64,
    /// The strategy.
    pub conflict_strategy: ConflictStrategy,
}
