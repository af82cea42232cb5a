//! `EdgeMigration`: spec and config of the node that moves workloads between hosts.

use kailash_core::{
    Kind, Map, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Effect, NodeType, Output, Setup, Spec},
    ports,
};
use kailash_edge::orchestration::{Orchestration, TransferOptions};
use kailash_nodes_kit::output_form::OutputForm;
use schemars::JsonSchema;
use serde::Deserialize;

use super::operations::{self, OPERATIONS};

/// Moves nodes of placed flows, runs, data sets and models from one host of a cluster to another.
///
/// The cluster stores each migration, so any workflow on any of its hosts can continue it by its id. A migration also
/// continues if the run that waits for it is cancelled.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct EdgeMigration {
    /// Output format: `own`, or `sdk` to match the Kailash SDK for Python.
    outputs: OutputForm,
    /// Whether a failed or refused operation fails the node. By default it does, unless a connection or a declared output
    /// reads its report. With false, the results of a run may hold the report.
    fail_on_error: Option<bool>,
}

ports! {
    inputs In {
        OPERATION as Selector: required(
            Kind::Text,
            "One of plan_migration, execute_migration, get_progress, pause_migration, resume_migration, \
             rollback_migration, get_active_migrations, get_history, get_metrics, start_migrator and stop_migrator.",
        ),
        SOURCE_EDGE as Selector: optional(
            Kind::Text,
            "The host that has the workloads; for plan_migration. By default, the plan finds it.",
        ),
        TARGET_EDGE as Selector: optional(
            Kind::Text,
            "The host that gets the workloads; for plan_migration. By default, the placer chooses it.",
        ),
        WORKLOADS as Selector: optional(
            Kind::List,
            "The names of 1 to 256 workloads: FLOW, FLOW/NODE, run:ID, data:NAME or model:NAME; for plan_migration.",
        ),
        STRATEGY as Data: with_default(
            Kind::Text,
            "live",
            "One of live, staged, bulk, incremental and emergency; for plan_migration.",
        ),
        CONSTRAINTS as Data: with_default(
            Kind::Map,
            Map::new(),
            "Placement rules for the target, and `max_duration_s`; for plan_migration. Other keys are only stored.",
        ),
        PRIORITY: with_default(
            Kind::Int,
            5,
            "From 1 to 10; for plan_migration. Of the migrations that wait for each other, the highest goes first.",
        ),
        MIGRATION_ID as Data: optional(
            Kind::Text,
            "The id from the plan; for get_progress, and to execute, pause, resume or roll back.",
        ),
        CHECKPOINT_ID as Data: optional(
            Kind::Text,
            "The checkpoint that rollback_migration returns to. By default, it undoes the whole migration.",
        ),
        CHECKPOINT_INTERVAL: with_default(
            Kind::Int,
            TransferOptions::default().checkpoint_interval,
            "The interval at which a long transfer stores a checkpoint, in seconds; for plan_migration.",
        ),
        SYNC_BATCH_SIZE: with_default(
            Kind::Int,
            TransferOptions::default().sync_batch_size,
            "The backlog in records at which an incremental migration cuts over; for plan_migration.",
        ),
        BANDWIDTH_LIMIT_MBPS: optional(
            Kind::Number,
            "The bandwidth limit in megabits per second, at least 0.01; for plan_migration.",
        ),
        ENABLE_COMPRESSION: with_default(
            Kind::Bool,
            TransferOptions::default().enable_compression,
            "Whether the transfer is compressed; for plan_migration.",
        ),
        WAIT: with_default(
            Kind::Bool,
            true,
            "Whether execute_migration and rollback_migration wait for the end.",
        ),
    }
}

impl NodeType for EdgeMigration {
    fn spec() -> Spec {
        Spec::new("EdgeMigration", "edge", "Moves running workloads between the hosts of a cluster.")
            .ports(In)
            .open_inputs()
            .outputs(outputs())
            .effect(Effect::Effectful)
            .requires::<Orchestration>("orchestration")
            .host_local()
            .reports_failures(crate::edge::FAILURE_REPORT)
            .seconds(&["checkpoint_interval"])
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().set("outputs", "sdk")
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        OPERATIONS.validate_config(setup)?;
        // Each plan gets a new id. Repeating any other operation changes nothing.
        let operation = setup.config.get("operation").and_then(Value::as_str);
        if operation.is_some_and(|name| name != "plan_migration") {
            setup.effect = Effect::Idempotent;
        }
        Ok(())
    }

    fn always_emits(&self, output: &str) -> bool {
        output == "status"
    }

    fn reads_open_inputs() -> bool {
        false
    }

    fn fail_on_error(&self) -> Option<bool> {
        self.fail_on_error
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        OPERATIONS.body(Self::spec().ports, self.outputs, cx, operations::run)
    }
}

fn outputs() -> impl IntoIterator<Item = Output> {
    [
        Output::new(
            "status",
            Kind::Text,
            "`success`, or `error` if the operation was refused or has not succeeded.",
        ),
        Output::new(
            "migration_id",
            Kind::Text,
            "The id of the migration; for each operation on a single one.",
        ),
        Output::new(
            "plan",
            Kind::Map,
            "The plan: migration_id, source_edge, target_edge, strategy, workloads, data_size_estimate (bytes), \
             priority, constraints, created_at and the transfer options; for plan_migration.",
        ),
        Output::new(
            "estimated_duration",
            Kind::Number,
            "The estimated duration in seconds; for plan_migration.",
        ),
        Output::new(
            "result",
            Kind::Map,
            "The result of executing, pausing, resuming or rolling back: status, migration_id, phase, duration, \
             data_transferred, workloads_migrated, moved (workload, pause_ms, content_hash) and checkpoints.",
        ),
        Output::new(
            "progress",
            Kind::Map,
            "The state, phase, progress_percent, data_transferred, workloads_migrated, start_time, \
             estimated_completion, errors, metrics, waits_for, moved and checkpoints; for get_progress.",
        ),
        Output::new(
            "migrations",
            Kind::List,
            "The migrations that have not ended, or for get_history the stored ones that have, oldest first. Each has \
             the keys of a plan, its state and its results.",
        ),
        Output::new("count", Kind::Int, "The number of migrations."),
        Output::new(
            "metrics",
            Kind::Map,
            "Counts, bytes, durations and pauses of the stored migrations; for get_metrics.",
        ),
        Output::new(
            "migrator_active",
            Kind::Bool,
            "Whether migrations may proceed; for start_migrator and stop_migrator.",
        ),
        Output::new("error", Kind::Text, "The reason for a failure."),
        Output::new("code", Kind::Text, "The error code of a failure."),
        Output::new("hint", Kind::Text, "The way out of a failure, if one is known."),
    ]
}
