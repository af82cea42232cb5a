//! OpenAPI operations and schemas for migrations.

use kailash_edge::orchestration::{MigrationStrategy, TransferOptions};
use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, in_path, in_query, json_content, list_of, nullable, object, reference},
    placement::NO_CLUSTER,
    schemas::{count, time},
};
use crate::host::keys::Scope;

const NOT_FOUND: &str = "There is no such migration.";

pub(super) fn paths() -> Json {
    let operation = |scope, id, summary| OperationBuilder::new(scope, id, "migrations", summary);
    let id = || in_path("id", "The id of the migration.", &json!({ "type": "string", "minLength": 1 }));
    let list =
        operation(Scope::Read, "listMigrations", "List planned, active and recent migrations, newest first")
            .description(
                "A key that lists its workflows sees a migration only if all its workloads belong to them.",
            )
            .response(200, "The migrations.", json_content("Migrations"))
            .error_response(409, NO_CLUSTER);
    let create = operation(Scope::Manage, "createMigration", "Plan a migration and start it")
        .description("The host responds before the workloads have moved. They keep running on the source if the plan is refused or the migration fails.")
        .body(json!({ "application/json": {
            "schema": reference("WantedMigration"), "example": { "workloads": ["counter/count"], "target": "edge-2" },
        }}))
        .response(201, "The migration was planned, and started unless `execute` is false.", json_content("Migration"))
        .header(201, "Location", true, json!({ "description": "The path of the migration.", "schema": { "type": "string" } }))
        .link(201, "getMigration", "id", "$response.body#/id")
        .error_response(404, "There is no such workload or host.")
        .error_response(409, &format!("{NO_CLUSTER} Or the plan is refused: the target breaks a rule or lacks space, the source does not have the workload, or another migration moves it."));
    let wait = in_query(
        "wait",
        "Whether to wait up to 20 s until the migration ends or is paused.",
        &json!({ "type": "boolean", "default": false }),
    );
    let get = operation(Scope::Read, "getMigration", "Get the progress of a migration")
        .parameters([id(), wait])
        .response(200, "The migration.", json_content("Migration"))
        .error_response(404, NOT_FOUND)
        .error_response(409, NO_CLUSTER);
    let command = |operation_id, summary| {
        operation(Scope::Manage, operation_id, summary)
            .parameters([id()])
            .response(200, "The command was stored. The migration follows it in the background.", json_content("Migration"))
            .error_response(404, NOT_FOUND)
            .error_response(409, &format!("{NO_CLUSTER} Or the phase does not allow the command, or another migration moves a workload."))
    };
    let rollback = command("rollBackMigration", "Undo a migration, in any phase or after its end")
        .optional_body(json_content("MigrationRollback"))
        .error_response(404, "There is no such migration or checkpoint.");
    json!({
        "/migrations": { "get": Json::from(list), "post": Json::from(create) },
        "/migrations/{id}": { "get": Json::from(get) },
        "/migrations/{id}/execute": { "post": Json::from(command("executeMigration", "Start a planned migration")) },
        "/migrations/{id}/pause": { "post": Json::from(command("pauseMigration", "Interrupt a migration while its workloads keep running")) },
        "/migrations/{id}/resume": { "post": Json::from(command("resumeMigration", "Continue a paused migration")) },
        "/migrations/{id}/rollback": { "post": Json::from(rollback) },
    })
}

pub(super) fn schemas() -> Json {
    let text = |description: &str| json!({ "type": "string", "description": description });
    let number = |description: &str| json!({ "type": "number", "minimum": 0, "description": description });
    let positive = |default: u64, description: &str| json!({ "type": ["integer", "null"], "minimum": 1, "default": default, "description": description });
    let defaults = TransferOptions::default();
    json!({
        "Workload": {
            "type": "string", "minLength": 1, "examples": ["counter/count"],
            "description": "`FLOW/NODE` or `FLOW` for nodes of a placed flow, `run:ID`, `data:NAME` or `model:NAME`.",
        },
        "MigrationStrategy": { "description": "How the workloads move; `live` by default.", "enum": MigrationStrategy::ALL },
        "MigrationPhase": {
            "description": "A migration ends as `completed` or `failed`. One that was rolled back ends as `failed`.",
            "enum": ["planning", "pre_sync", "sync", "cutover", "validation", "cleanup", "completed", "failed", "rollback"],
        },
        "WantedMigration": {
            "type": "object", "additionalProperties": false, "required": ["workloads"],
            "properties": {
                "workloads": { "type": "array", "items": reference("Workload"), "minItems": 1, "maxItems": 256 },
                "source": nullable(text("The host that has the workloads. By default, the plan finds it.")),
                "target": nullable(text("The host that gets them. By default, placement chooses it.")),
                "strategy": reference("MigrationStrategy"),
                "constraints": { "type": "object", "description": "Placement rules for the target, and `max_duration_s`." },
                "priority": { "type": ["integer", "null"], "minimum": 1, "maximum": 10, "default": 5, "description": "Of the migrations that wait for each other, the highest starts first." },
                "bandwidth_limit_mbps": { "type": ["number", "null"], "minimum": 0.01, "maximum": 1e7, "description": "The limit in megabits per second; none by default." },
                "enable_compression": { "type": ["boolean", "null"], "default": defaults.enable_compression },
                "sync_batch_size": positive(defaults.sync_batch_size, "The backlog in records at which an incremental migration cuts over."),
                "checkpoint_interval": positive(defaults.checkpoint_interval, "The seconds between the checkpoints of a long transfer."),
                "execute": { "type": ["boolean", "null"], "default": true, "description": "Whether the migration starts at once." },
            },
        },
        "MigrationRollback": {
            "type": "object", "additionalProperties": false,
            "properties": {
                "checkpoint": nullable(text("The id of the checkpoint to return to. Workloads that had finished by then stay on the target.")),
            },
        },
        "Migrations": object("The migrations of the cluster.", &json!({
            "migrations": list_of("The migrations.", &reference("Migration")),
            "may_manage": { "type": "boolean", "description": "Whether the caller may start and control migrations." },
        }), &[]),
        "Migration": object("A migration, from its plan to its end.", &json!({
            "id": text("The id."),
            "source": text("The host that the workloads leave."),
            "target": text("The host that gets them."),
            "workloads": list_of("The workloads. A flow is listed node by node.", &reference("Workload")),
            "strategy": reference("MigrationStrategy"),
            "priority": count("The priority from 1 to 10."),
            "phase": reference("MigrationPhase"),
            "control": { "description": "Whether it is only a plan, may proceed, or is paused.", "enum": ["plan", "run", "pause"] },
            "percent": number("The progress from 0 to 100."),
            "size_estimate": count("The size of the workloads in bytes when the plan was made."),
            "estimated_duration_s": number("The estimated duration."),
            "transferred_bytes": count("The bytes that were sent, before compression."),
            "wire_bytes": count("The same bytes after compression."),
            "waits_for": nullable(text("The id of the migration that this one is queued behind.")),
            "moved": list_of("The workloads that were cut over.", &object("", &json!({
                "workload": reference("Workload"),
                "pause_ms": nullable(number("How long the workload was stopped. Null if it does not pause, or moved by a failover.")),
                "content_hash": nullable(text("The BLAKE3 hash of both copies, if they were compared.")),
            }), &[])),
            "checkpoints": list_of("The positions that a rollback can return to, oldest first.", &object("", &json!({
                "id": text("The id."), "phase": reference("MigrationPhase"), "at": time("The time."),
            }), &[])),
            "rolled_back": { "type": "boolean", "description": "Whether a rollback has restored the workloads on the source." },
            "error": nullable(object("Why it has failed or is being undone, or why its cleanup was incomplete.", &json!({
                "code": text("A stable code."), "message": text("The reason."), "hint": nullable(text("The way out.")),
            }), &[])),
            "cause": nullable(text("Why the cluster started it, or null if a caller did.")),
            "created_at": time("The time of the plan."),
            "started_at": nullable(time("When the first phase started.")),
            "ended_at": nullable(time("When it ended.")),
        }), &[]),
    })
}
