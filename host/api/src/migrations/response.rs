//! The responses that describe migrations. Phases, strategies and workloads are text, because a later release may add one.

use kailash_core::{Text, exec::Timestamp};
use kailash_edge::orchestration::{
    MigrationControl, MigrationPhase, MigrationProgress, MigrationStrategy, Workload,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::caller::{Caller, HIDDEN_ERROR};

/// The migrations of the cluster.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Migrations")]
pub struct MigrationList {
    /// The migrations.
    pub migrations: Vec<MigrationResponse>,
    /// Whether the caller may start and control migrations.
    pub(super) may_manage: bool,
}

/// A migration, from its plan to its end.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Migration")]
pub struct MigrationResponse {
    /// The id.
    pub id: String,
    /// The host that the workloads leave.
    pub source: String,
    /// The host that gets them.
    pub target: String,
    /// The workloads. A flow is listed node by node.
    #[schemars(with = "Vec<Workload>")]
    pub workloads: Vec<String>,
    /// How they move.
    #[schemars(with = "MigrationStrategy")]
    pub strategy: String,
    /// The priority from 1 to 10.
    priority: u8,
    /// A migration ends as `completed` or `failed`. One that was rolled back ends as `failed`.
    #[schemars(with = "MigrationPhase")]
    pub phase: String,
    /// Whether it is only a plan, may proceed, or is paused.
    pub control: MigrationControl,
    /// The progress from 0 to 100.
    #[schemars(range(min = 0))]
    pub percent: f64,
    /// The size of the workloads in bytes when the plan was made.
    pub size_estimate: u64,
    /// The estimated duration.
    #[schemars(range(min = 0))]
    pub estimated_duration_s: f64,
    /// The bytes that were sent, before compression.
    pub transferred_bytes: u64,
    /// The same bytes after compression.
    wire_bytes: u64,
    /// The id of the migration that this one is queued behind.
    pub waits_for: Option<Text>,
    /// The workloads that were cut over.
    pub moved: Vec<CutOverResponse>,
    /// The positions that a rollback can return to, oldest first.
    checkpoints: Vec<CheckpointResponse>,
    /// Whether a rollback has restored the workloads on the source.
    pub rolled_back: bool,
    /// Why it has failed or is being undone, or why its cleanup was incomplete.
    pub error: Option<FailureResponse>,
    /// Why the cluster started it, or null if a caller did.
    cause: Option<Text>,
    /// The time of the plan.
    created_at: Timestamp,
    /// When the first phase started.
    pub started_at: Option<Timestamp>,
    /// When it ended.
    pub ended_at: Option<Timestamp>,
}

/// A workload that was cut over.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct CutOverResponse {
    /// The workload.
    #[schemars(with = "Workload")]
    pub workload: String,
    /// How long it was stopped. Null if it does not pause, or moved by a failover.
    #[schemars(range(min = 0))]
    pub pause_ms: Option<f64>,
    /// The BLAKE3 hash of both copies, if they were compared.
    content_hash: Option<Text>,
}

/// A position in a migration.
#[derive(Serialize, Deserialize, JsonSchema)]
struct CheckpointResponse {
    /// The id.
    id: String,
    /// The phase.
    #[schemars(with = "MigrationPhase")]
    phase: String,
    /// The time.
    at: Timestamp,
}

/// The error of a migration.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FailureResponse {
    /// A stable code.
    pub code: String,
    /// The reason.
    pub message: String,
    /// The way out.
    pub hint: Option<Text>,
}

impl MigrationResponse {
    pub(super) fn new(progress: &MigrationProgress, caller: &Caller) -> Self {
        let migration = &progress.migration;
        let request = &migration.request;
        let moved = migration.moved.iter().map(|moved| CutOverResponse {
            workload: moved.workload.to_string(),
            pause_ms: moved.pause_ms,
            content_hash: moved.content_hash.clone(),
        });
        let checkpoints = migration.checkpoints.iter().map(|checkpoint| CheckpointResponse {
            id: migration.checkpoint_id(checkpoint),
            phase: checkpoint.phase.as_str().to_owned(),
            at: checkpoint.at,
        });
        // The error of a node that does not start on the target may quote values.
        let error = migration.failure.as_ref().map(|failure| FailureResponse {
            code: failure.code.to_string(),
            message: match caller.can_see_outputs() {
                true => failure.message.to_string(),
                false => HIDDEN_ERROR.to_owned(),
            },
            hint: failure.hint.clone().filter(|_| caller.can_see_outputs()),
        });
        Self {
            id: migration.id.to_string(),
            source: request.source.to_string(),
            target: request.target.to_string(),
            workloads: request.workloads.iter().map(Workload::to_string).collect(),
            strategy: request.strategy.as_str().to_owned(),
            priority: request.priority,
            phase: migration.phase.as_str().to_owned(),
            control: migration.control,
            percent: progress.percent(),
            size_estimate: migration.size_estimate,
            estimated_duration_s: migration.estimated_duration_s,
            transferred_bytes: migration.transferred_bytes,
            wire_bytes: migration.wire_bytes,
            waits_for: progress.waits_for.clone(),
            moved: moved.collect(),
            checkpoints: checkpoints.collect(),
            rolled_back: migration.is_rolled_back,
            error,
            cause: migration.cause.clone(),
            created_at: migration.created_at,
            started_at: migration.started_at,
            ended_at: migration.ended_at,
        }
    }
}
