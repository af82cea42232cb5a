//! The maps in which `EdgeMigration` describes one migration.

use std::time::Duration;

use kailash_core::{Map, Text, Value, exec::Timestamp, value};
use kailash_edge::orchestration::{Migration, MigrationControl, MigrationPhase};
use kailash_nodes_kit::output_form::OutputForm;

/// A migration at one moment. Each map has the keys of the Kailash SDK for Python, and in Kailash's own form more.
pub(super) struct MigrationReport<'a> {
    pub(super) migration: &'a Migration,
    pub(super) form: OutputForm,
    pub(super) now: Timestamp,
}

impl MigrationReport<'_> {
    pub(super) fn plan(&self) -> Value {
        self.in_form(self.sdk_plan(), [self.transfer_options()])
    }

    pub(super) fn progress(&self, percent: f64, waits_for: Option<&Text>) -> Value {
        let migration = self.migration;
        let is_paused = migration.control == MigrationControl::Pause;
        let sdk = value!({
            "migration_id": (self.id()),
            "phase": (migration.phase.as_str()),
            "progress_percent": percent,
            "data_transferred": (migration.transferred_bytes),
            "workloads_migrated": (self.workloads_migrated()),
            "start_time": (migration.started_at.map(|at| at.to_string())),
            "estimated_completion": (self.estimated_completion(percent).map(|at| at.to_string())),
            "errors": (self.error().into_iter().map(Value::from).collect::<Value>()),
            "metrics": (if is_paused { value!({"paused": 1}) } else { Map::new().into() }),
        });
        let queue =
            value!({"waits_for": (waits_for.cloned()), "data_size_estimate": (migration.size_estimate)});
        self.in_form(sdk, [self.results(), queue])
    }

    pub(super) fn execute_result(&self) -> Value {
        let sdk = match self.migration.phase {
            MigrationPhase::Failed => value!({
                "status": "failed",
                "migration_id": (self.id()),
                "error": (self.error()),
                "rollback_completed": (self.migration.is_rolled_back),
            }),
            phase => value!({
                "status": (if phase == MigrationPhase::Completed { "success" } else { self.state() }),
                "migration_id": (self.id()),
                "duration": (self.duration_s()),
                "data_transferred": (self.migration.transferred_bytes),
                "workloads_migrated": (self.workloads_migrated()),
            }),
        };
        self.in_form(sdk, [self.results()])
    }

    pub(super) fn pause_result(&self) -> Value {
        let latest =
            self.migration.checkpoints.last().map(|checkpoint| self.migration.checkpoint_id(checkpoint));
        let sdk = value!({"status": "paused", "migration_id": (self.id()), "checkpoint_id": latest, "can_resume": true});
        self.in_form(sdk, [self.results()])
    }

    pub(super) fn resume_result(&self) -> Value {
        let sdk = value!({"status": "resumed", "migration_id": (self.id()), "phase": (self.migration.phase.as_str())});
        self.in_form(sdk, [self.results()])
    }

    pub(super) fn rollback_result(&self, checkpoint: Option<&str>) -> Value {
        let sdk =
            value!({"status": (self.state()), "migration_id": (self.id()), "checkpoint_used": checkpoint});
        self.in_form(sdk, [self.results()])
    }

    pub(super) fn list_entry(&self) -> Value {
        let migration = self.migration;
        let own = [self.transfer_options(), self.results()];
        let Some(ended_at) = migration.ended_at else { return self.in_form(self.sdk_plan(), own) };
        let sdk = value!({
            "migration_id": (self.id()),
            "completed_at": (ended_at.to_string()),
            "duration": (self.duration_s()),
            "data_transferred": (migration.transferred_bytes),
            "workloads": (self.workloads()),
        });
        self.in_form(sdk, [self.sdk_plan()].into_iter().chain(own))
    }

    /// Returns the map `sdk`, extended by the keys of the maps `own` unless the form is the SDK's.
    fn in_form(&self, sdk: Value, own: impl IntoIterator<Item = Value>) -> Value {
        if self.form.is_sdk() {
            return sdk;
        }
        let mut merged = Map::new();
        for (key, value) in [sdk].into_iter().chain(own).flat_map(|map| map.into_map().unwrap_or_default()) {
            merged.insert(key, value);
        }
        merged.into()
    }

    fn sdk_plan(&self) -> Value {
        let migration = self.migration;
        let request = &self.migration.request;
        value!({
            "migration_id": (self.id()),
            "source_edge": (request.source.clone()),
            "target_edge": (request.target.clone()),
            "strategy": (request.strategy.as_str()),
            "workloads": (self.workloads()),
            "data_size_estimate": (migration.size_estimate),
            "priority": (request.priority),
            "constraints": (request.constraints.clone()),
            "created_at": (migration.created_at.to_string()),
        })
    }

    fn transfer_options(&self) -> Value {
        let transfer = &self.migration.request.transfer;
        value!({
            "bandwidth_limit_mbps": (transfer.bandwidth_limit_mbps),
            "enable_compression": (transfer.enable_compression),
            "sync_batch_size": (transfer.sync_batch_size),
            "checkpoint_interval": (transfer.checkpoint_interval),
        })
    }

    /// Returns what the migration has done so far.
    fn results(&self) -> Value {
        let migration = self.migration;
        let moved = migration.moved.iter().map(|moved| {
            value!({
                "workload": (moved.workload.to_string()),
                "pause_ms": (moved.pause_ms),
                "content_hash": (moved.content_hash.clone()),
            })
        });
        let checkpoints = migration.checkpoints.iter().map(|checkpoint| {
            value!({
                "checkpoint_id": (migration.checkpoint_id(checkpoint)),
                "phase": (checkpoint.phase.as_str()),
                "timestamp": (checkpoint.at.to_string()),
                "workloads_finished": (checkpoint.finished),
            })
        });
        value!({
            "state": (self.state()),
            "phase": (migration.phase.as_str()),
            "duration": (self.duration_s()),
            "data_transferred": (migration.transferred_bytes),
            "wire_bytes": (migration.wire_bytes),
            "workloads_migrated": (self.workloads_migrated()),
            "moved": (moved.collect::<Value>()),
            "checkpoints": (checkpoints.collect::<Value>()),
            "cause": (migration.cause.clone()),
            "error": (self.error()),
            "code": (migration.failure.as_ref().map(|failure| failure.code.clone())),
        })
    }

    /// Combines the phase and the user's commands into one word.
    fn state(&self) -> &'static str {
        match (self.migration.phase, self.migration.control) {
            (MigrationPhase::Completed, _) => "completed",
            (MigrationPhase::Failed, _) if self.migration.is_rolled_back => "rolled_back",
            (MigrationPhase::Failed, _) => "failed",
            (MigrationPhase::Rollback, _) => "rolling_back",
            (_, MigrationControl::Plan) => "planned",
            (_, MigrationControl::Pause) => "paused",
            (MigrationPhase::Planning, _) => "queued",
            _ => "running",
        }
    }

    /// Returns the end, or for a running migration the time at which the rest of its estimate will have passed.
    fn estimated_completion(&self, percent: f64) -> Option<Timestamp> {
        if self.state() != "running" {
            return self.migration.ended_at;
        }
        let remaining_s = self.migration.estimated_duration_s * (1.0 - percent / 100.0);
        Some(self.now.after(Duration::try_from_secs_f64(remaining_s).ok()?))
    }

    fn duration_s(&self) -> Option<f64> {
        let end = self.migration.ended_at.unwrap_or(self.now);
        Some(end.saturating_since(self.migration.started_at?).as_secs_f64())
    }

    fn id(&self) -> Text {
        self.migration.id.clone()
    }

    fn error(&self) -> Option<Text> {
        self.migration.failure.as_ref().map(|failure| failure.message.clone())
    }

    fn workloads(&self) -> Value {
        self.migration.request.workloads.iter().map(|workload| workload.to_string().into()).collect()
    }

    fn workloads_migrated(&self) -> Value {
        self.migration.moved.iter().map(|moved| moved.workload.to_string().into()).collect()
    }
}
