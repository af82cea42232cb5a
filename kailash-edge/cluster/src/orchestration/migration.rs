//! The record of a migration: its plan, its phase and its results.

use kailash_core::{Error, ErrorKind, Map, Result, Retry, Text, exec::Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Workload;

/// The maximum number of workloads in a migration.
const MAX_WORKLOADS: usize = 256;

/// How a migration moves its workloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[schemars(title = "MigrationStrategy")]
pub enum MigrationStrategy {
    /// Copies while the workloads run, and makes them wait for the target before the cut-over. The pause is shortest.
    #[default]
    Live,
    /// Like `Live`, but one workload passes all phases before the next one starts.
    Staged,
    /// Stops the workloads, copies them once and starts them on the target.
    Bulk,
    /// Copies in rounds and never slows the workloads down. The last round is sent during the pause.
    Incremental,
    /// Starts at once, without bandwidth limit, compression or validation. It accepts the loss of unsaved state, and a
    /// source that is gone if a standby has taken over.
    Emergency,
}

/// The phase of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[schemars(title = "MigrationPhase")]
pub enum MigrationPhase {
    /// The migration is planned or queued.
    Planning,
    /// The stored state is copied.
    PreSync,
    /// The target catches up with recent changes, and the content hashes of both copies are compared.
    Sync,
    /// The workloads stop on the source and start on the target.
    Cutover,
    /// The source checks that the workloads work on the target.
    Validation,
    /// The source deletes what it no longer needs.
    Cleanup,
    /// The workloads have moved.
    Completed,
    /// The migration has ended without moving all workloads.
    Failed,
    /// The migration is being undone. It then ends as `Failed`.
    Rollback,
}

/// What a user wants a migration to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MigrationControl {
    /// Nothing yet: it is only a plan.
    Plan,
    /// Proceed.
    Run,
    /// Hold its position while the workloads keep running.
    Pause,
}

/// How the bytes of a migration are sent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TransferOptions {
    /// The bandwidth limit in megabits per second.
    pub bandwidth_limit_mbps: Option<f64>,
    /// Whether the bytes are compressed.
    pub enable_compression: bool,
    /// The backlog in records at which an incremental migration cuts over.
    pub sync_batch_size: u64,
    /// The interval in seconds at which a long transfer stores a checkpoint with its progress.
    pub checkpoint_interval: u64,
}

impl Default for TransferOptions {
    fn default() -> Self {
        Self {
            bandwidth_limit_mbps: None,
            enable_compression: true,
            sync_batch_size: 1000,
            checkpoint_interval: 60,
        }
    }
}

/// What a user asks to move.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MigrationRequest {
    /// The host that has the workloads. If it is empty, the plan finds it.
    pub source: Text,
    /// The host that gets them. If it is empty, the placer chooses it.
    pub target: Text,
    /// The workloads.
    pub workloads: Vec<Workload>,
    /// The strategy.
    pub strategy: MigrationStrategy,
    /// Further conditions: placement rules for the target, and `max_duration_s`. Other keys are only stored.
    pub constraints: Map,
    /// From 1 to 10. Of the migrations that wait for each other, the highest goes first.
    pub priority: u8,
    /// The transfer options.
    pub transfer: TransferOptions,
}

impl MigrationRequest {
    /// Creates a request for a live migration with the default options.
    #[must_use]
    pub fn new(source: Text, target: Text, workloads: Vec<Workload>) -> Self {
        let strategy = MigrationStrategy::Live;
        let transfer = TransferOptions::default();
        Self { source, target, workloads, strategy, constraints: Map::new(), priority: 5, transfer }
    }

    /// Checks the values that need no knowledge of the cluster.
    ///
    /// # Errors
    /// Kind `Invalid`, code `migration.request`.
    pub fn validate(&self) -> Result<()> {
        let transfer = &self.transfer;
        let max_duration = self.constraints.get("max_duration_s");
        let problem = if !(1..=MAX_WORKLOADS).contains(&self.workloads.len()) {
            format!("a migration needs 1 to {MAX_WORKLOADS} workloads")
        } else if !self.source.is_empty() && self.source == self.target {
            format!("the source and the target are both `{}`", self.source)
        } else if !(1..=10).contains(&self.priority) {
            format!("the priority must be from 1 to 10, not {}", self.priority)
        } else if let Some(limit) =
            transfer.bandwidth_limit_mbps.filter(|limit| !(0.01..=1e7).contains(limit))
        {
            format!("the bandwidth limit must be at least 0.01 Mbit/s, not {limit}; omit it for no limit")
        } else if transfer.sync_batch_size == 0 || transfer.checkpoint_interval == 0 {
            "`sync_batch_size` and `checkpoint_interval` must be at least 1".to_owned()
        } else if max_duration.is_some() && self.max_duration_s().is_none() {
            "the constraint `max_duration_s` must be a positive number".to_owned()
        } else {
            return Ok(());
        };
        Err(Error::invalid("migration.request", problem))
    }

    /// Returns the longest estimated duration that the request accepts.
    #[must_use]
    pub fn max_duration_s(&self) -> Option<f64> {
        self.constraints.get("max_duration_s")?.as_f64().filter(|seconds| *seconds > 0.0)
    }

    /// Returns the bandwidth limit in bytes per second that applies to the strategy.
    #[must_use]
    pub fn bytes_per_s(&self) -> Option<u64> {
        let limit = self.transfer.bandwidth_limit_mbps.filter(|_| !self.is_emergency())?;
        Some((limit * 125_000.0) as u64)
    }

    /// Returns whether the transfer is compressed with the strategy.
    #[must_use]
    pub fn compresses(&self) -> bool {
        self.transfer.enable_compression && !self.is_emergency()
    }

    /// Returns whether the strategy is `Emergency`.
    #[must_use]
    pub fn is_emergency(&self) -> bool {
        self.strategy == MigrationStrategy::Emergency
    }
}

/// A migration, from its plan to its end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Migration {
    /// The id.
    pub id: Text,
    /// The request, with its source, its target and single workloads.
    pub request: MigrationRequest,
    /// Why the controller started the migration, or `None` if a user did.
    pub cause: Option<Text>,
    /// The size of the workloads in bytes when the plan was made.
    pub size_estimate: u64,
    /// The estimated duration in seconds.
    pub estimated_duration_s: f64,
    /// The time of the plan.
    pub created_at: Timestamp,
    /// The time at which the first phase started.
    pub started_at: Option<Timestamp>,
    /// The time at which the migration ended.
    pub ended_at: Option<Timestamp>,
    /// The phase.
    pub phase: MigrationPhase,
    /// What the user wants.
    pub control: MigrationControl,
    /// The number of workloads that have passed all phases, or that a rollback leaves on the target.
    pub finished: usize,
    /// The workloads that were cut over, in the order of the request.
    pub moved: Vec<MovedWorkload>,
    /// The bytes that were sent up to the last checkpoint, before compression.
    pub transferred_bytes: u64,
    /// The same bytes after compression.
    pub wire_bytes: u64,
    /// The latest checkpoints, oldest first.
    pub checkpoints: Vec<MigrationCheckpoint>,
    /// Whether the source has stopped working on a migration that is being undone.
    pub has_source_aborted: bool,
    /// Whether a rollback has restored the workloads on the source.
    pub is_rolled_back: bool,
    /// Why the migration has failed or is being undone.
    pub failure: Option<Failure>,
}

/// The result of one cut-over.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MovedWorkload {
    /// The workload.
    pub workload: Workload,
    /// The time from the request to stop until the source learned that the target runs it, in milliseconds. `None` if it
    /// does not pause, or moved by a failover.
    pub pause_ms: Option<f64>,
    /// The BLAKE3 hash that both hosts computed from their copies, if they were compared.
    pub content_hash: Option<Text>,
}

/// A position of a migration to which it can be rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MigrationCheckpoint {
    /// The number of the checkpoint, from 1.
    pub number: u32,
    /// The phase that began or was in progress.
    pub phase: MigrationPhase,
    /// The time.
    pub at: Timestamp,
    /// The number of workloads that had passed all phases.
    pub finished: usize,
}

/// An error in the form in which it is stored or sent to another host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Failure {
    /// The kind.
    pub kind: ErrorKind,
    /// The stable code.
    pub code: Text,
    /// The message, after its place.
    pub message: Text,
    /// The way out.
    pub hint: Option<Text>,
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Self {
        let message = error
            .place()
            .map_or_else(|| error.message().into(), |at| format!("{at}: {}", error.message()).into());
        Self { kind: error.kind(), code: error.code().into(), message, hint: error.hint().map(Text::from) }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let mut error = Self::new(failure.kind, failure.code.to_string(), &*failure.message);
        if failure.kind == ErrorKind::Conflict {
            error = error.with_retry(Retry::Never);
        }
        match failure.hint {
            Some(hint) => error.with_hint(&*hint),
            None => error,
        }
    }
}

impl MigrationStrategy {
    /// All strategies.
    pub const ALL: [Self; 5] = [Self::Live, Self::Staged, Self::Bulk, Self::Incremental, Self::Emergency];

    /// Returns the serialized name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Staged => "staged",
            Self::Bulk => "bulk",
            Self::Incremental => "incremental",
            Self::Emergency => "emergency",
        }
    }
}

impl MigrationPhase {
    /// Returns the serialized name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Planning => "planning",
            Self::PreSync => "pre_sync",
            Self::Sync => "sync",
            Self::Cutover => "cutover",
            Self::Validation => "validation",
            Self::Cleanup => "cleanup",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Rollback => "rollback",
        }
    }
}
