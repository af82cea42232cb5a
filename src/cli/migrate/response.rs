//! The JSON responses of a host's `/migrations` routes.

use kailash_core::exec::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map as JsonMap, Value as Json};

#[derive(Deserialize)]
pub(super) struct MigrationListResponse {
    pub(super) migrations: Vec<MigrationResponse>,
}

/// A migration. Phases stay text, because a later release may add one.
#[derive(Deserialize, Serialize)]
pub(super) struct MigrationResponse {
    pub(super) id: String,
    pub(super) source: String,
    pub(super) target: String,
    pub(super) workloads: Vec<String>,
    pub(super) strategy: String,
    pub(super) phase: String,
    pub(super) control: String,
    pub(super) percent: f64,
    pub(super) size_estimate: u64,
    pub(super) estimated_duration_s: f64,
    pub(super) transferred_bytes: u64,
    pub(super) waits_for: Option<String>,
    pub(super) moved: Vec<CutOverResponse>,
    pub(super) rolled_back: bool,
    pub(super) error: Option<FailureResponse>,
    pub(super) started_at: Option<Timestamp>,
    pub(super) ended_at: Option<Timestamp>,
    /// The fields that only `--json` prints.
    #[serde(flatten)]
    other: JsonMap<String, Json>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct CutOverResponse {
    pub(super) workload: String,
    pub(super) pause_ms: Option<f64>,
    content_hash: Option<String>,
}

#[derive(Deserialize, Serialize)]
pub(super) struct FailureResponse {
    pub(super) code: String,
    pub(super) message: String,
    pub(super) hint: Option<String>,
}

impl MigrationResponse {
    pub(super) fn has_failed(&self) -> bool {
        self.phase == "failed"
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_failed() || self.phase == "completed"
    }

    /// Returns whether the migration was started and has not ended.
    pub(super) fn is_active(&self) -> bool {
        self.control != "plan" && !self.has_ended()
    }

    /// Describes the phase, and what holds the migration in it.
    pub(super) fn state(&self) -> String {
        match (self.control.as_str(), &self.waits_for) {
            _ if self.rolled_back => "rolled back".to_owned(),
            _ if self.has_ended() => self.phase.clone(),
            ("plan", _) => "planned".to_owned(),
            ("pause", _) => format!("paused in {}", self.phase),
            (_, Some(other)) => format!("queued behind {other}"),
            _ => self.phase.clone(),
        }
    }
}
