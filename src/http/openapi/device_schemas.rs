//! OpenAPI schemas of a device.

use serde_json::{Value as Json, json};

use super::{
    operation::{list_of, nullable, object, reference},
    schemas::{count, time},
};

fn text(description: &str) -> Json {
    json!({ "type": "string", "description": description })
}

fn flag(description: &str) -> Json {
    json!({ "type": "boolean", "description": description })
}

/// Returns the schema of the member `includes` of a request.
pub(super) fn includes() -> Json {
    json!({
        "type": "object", "additionalProperties": { "type": "object" },
        "description": "The pipelines that it extends, calls or composes, by `NAME` or `NAME@VERSION`. Cached ones need not be sent.",
    })
}

pub(super) fn schemas() -> Json {
    let mut schemas = json!({
        "ExecutePipeline": {
            "type": "object", "additionalProperties": false,
            "properties": {
                "inputs": { "type": ["object", "null"], "description": "The inputs of the pipeline." },
                "mode": { "enum": ["sync", "async"], "default": "sync" },
                "priority": { "enum": ["high", "normal", "low"], "default": "normal" },
            },
        },
        "CachePipeline": {
            "type": "object", "additionalProperties": false, "required": ["config"],
            "properties": {
                "name": nullable(text("The name. The default is the pipeline's own.")),
                "config": { "type": "object", "description": "A pipeline of either dialect, or a workflow document." },
                "version": nullable(text("The version. The default is the pipeline's own.")),
                "includes": includes(),
            },
        },
        "CachedPipeline": cached_pipeline(),
        "CachedPipelines": object("", &json!({ "pipelines": list_of("The pipelines.", &reference("CachedPipeline")) }), &[]),
        "PipelineResult": pipeline_result(),
        "PipelineResults": object("A page of results.", &json!({
            "results": list_of("The results.", &reference("PipelineResult")),
            "next": nullable(count("The `before` of the next page, or null on the last. A page may be empty and still have one.")),
        }), &[]),
        "RetriedRecords": object("", &json!({ "retried": count("The number of records.") }), &[]),
        "SharedEntries": object("", &json!({ "entries": list_of("The entries.", &reference("SharedEntry")) }), &[]),
        "SharedConflicts": object("", &json!({ "conflicts": list_of("The conflicts.", &reference("DataConflict")) }), &[]),
    });
    schemas["SharedEntry"] = object(
        "A setting, or an entry of the shared state.",
        &json!({
            "key": text("The key."),
            "value": { "description": "The value. Secrets in a setting are masked unless the key has the scope `manage`." },
            "version": count("The version of the entry."),
            "timestamp": time("When it was written, by the clock of its writer."),
            "host": text("Its writer: `device` or `hub`."),
            "has_conflict": flag("Whether both have changed it at the same time."),
        }),
        &[],
    );
    schemas["RejectedRecords"] = object(
        "",
        &json!({
            "dead_letters": list_of("The records.", &object("", &json!({
                "id": reference("RunId"),
                "kind": { "enum": ["result", "alert", "log", "sample"] },
                "pipeline": nullable(text("The pipeline of a result.")),
                "created_at": time("When the record was made."),
                "bytes": count("Its size."),
                "reason": text("The hub's reason."),
            }), &[])),
        }),
        &[],
    );
    schemas["ModelFiles"] = object("", &json!({ "models": list_of("The files.", &model_file()) }), &[]);
    (schemas["DeviceStatus"], schemas["DeviceSync"]) = (device_status(), device_sync());
    schemas
}

fn cached_pipeline() -> Json {
    let properties = json!({
        "name": text("The name."),
        "version": text("The version; empty if it has none."),
        "hash": text("The first 16 hex digits of the BLAKE3 hash of the document."),
        "cached_at": time("When this version was written."),
        "size_bytes": count("The size of the document as JSON."),
        "source": { "enum": ["local", "cloud"] },
        "stale": flag("Whether no sync has confirmed it within `edge.pipeline_ttl_days`. It still runs."),
        "has_conflict": flag("Whether the device and the hub have changed it at the same time."),
        "problem": nullable(text("Why this device cannot run it.")),
        "cached": text("The name; only in the response to `POST /pipelines`."),
        "config": { "type": "object", "description": "The document; only in the response to `GET /pipelines/{name}`." },
    });
    object("A pipeline that the device has.", &properties, &["cached", "config"])
}

fn pipeline_result() -> Json {
    let properties = json!({
        "run_id": reference("RunId"),
        "status": reference("RunStatus"),
        "duration_ms": nullable(count("The duration of the run, once it has ended.")),
        "output": { "description": "The output of the pipeline; null unless the run has completed." },
        "error": nullable(text("Why the run did not complete.")),
        "error_code": nullable(text("The code of that error.")),
        "failed_stage": nullable(text("The stage that failed.")),
        "pipeline_name": text("The name of the pipeline."),
        "pipeline_version": text("Its version; empty if it has none."),
        "started_at": time("When the run started."),
        "completed_at": time("When it ended."),
        "delivery": { "enum": ["pending", "synced", "rejected"], "description": "Whether the hub has the result." },
    });
    let once_ended = [
        "error_code",
        "failed_stage",
        "pipeline_name",
        "pipeline_version",
        "started_at",
        "completed_at",
        "delivery",
    ];
    object(
        "A run of a pipeline. The optional members are present once it has ended.",
        &properties,
        &once_ended,
    )
}

fn model_file() -> Json {
    let properties = json!({
        "name": text("The name in the cache."),
        "filename": text("The original name of the file."),
        "size_bytes": count("The size."),
        "size_gb": { "type": "number", "description": "The size in gigabytes." },
        "quantization": nullable(text("The quantization in `filename`, such as `Q4_K_M`.")),
        "family": text("The model family in `filename`, or `unknown`."),
        "cached_at": time("When the file was added."),
        "last_used": time("When it was last used."),
        "source_url": nullable(text("The URL that it was downloaded from.")),
        "checksum": text("Its SHA-256 checksum."),
        "path": text("Its path on the device."),
        "artifact": nullable(text("Its hash as an artifact; null for a file of the user.")),
    });
    object("", &properties, &[])
}

fn device_status() -> Json {
    let sync = json!({
        "hub": text("The URL of the hub."),
        "device": nullable(text("The name of the device there, if it was enrolled with a code.")),
        "status": { "enum": ["idle", "syncing", "error", "offline"] },
        "connection": { "enum": ["connected", "disconnected", "checking"] },
        "last_sync": nullable(time("When the last complete sync ended.")),
        "last_error": nullable(text("Why the last sync failed.")),
    });
    let properties = json!({
        "running": flag("Whether the host is up and not shutting down."),
        "executor_ready": flag("Whether a run could start and end now."),
        "llm_available": flag("Whether the model server answers."),
        "cached_pipelines": count("The number of pipelines."),
        "cached_models": count("The number of model files."),
        "stored_results": count("The number of results in the log, delivered or not."),
        "pending_results": count("The number of results that the hub does not have yet."),
        "oldest_pending": nullable(time("When the oldest undelivered record was made.")),
        "dropped_results": count("The number of undelivered results that a full outbox has dropped, ever."),
        "dead_letters": count("The number of records that the hub has rejected."),
        "conflicts": count("The number of entries with a conflict."),
        "outbox_bytes": count("The size of the result log."),
        "outbox_max_bytes": count("Its limit."),
        "is_disk_full": flag("Whether results are waiting for free disk space."),
        "uptime_seconds": count("The time since the start."),
        "sync": nullable(object("The state of the sync; null without a hub.", &sync, &[])),
    });
    object("The status of a device.", &properties, &[])
}

fn device_sync() -> Json {
    let results = json!({
        "synced": count("The number of results that the hub has acknowledged. A sync that fails counts none."),
        "failed": count("The number that it has rejected, which are in the dead letters."),
        "pending": count("The number that remain in the outbox."),
        "offline": flag("Whether the sync failed because the hub could not be reached."),
        "error": text("Why the sync failed."),
    });
    let properties = json!({
        "results": object("Absent if the device has no hub.", &results, &["offline", "error"]),
        "pipelines": {
            "type": "object", "additionalProperties": { "type": "boolean" },
            "description": "Whether the device can run each pipeline from the hub, by name.",
        },
        "changed_pipelines": list_of("The pipelines that this sync has added, changed or removed.", &json!({ "type": "string" })),
        "conflicts": count("The number of entries with a conflict."),
        "error": text("Why the sync failed; `Sync not configured` if the device has no hub or no key."),
        "code": text("The code of that error."),
        "detail": text("What is not configured."),
        "hint": nullable(text("How to fix the error.")),
    });
    let all = ["results", "pipelines", "changed_pipelines", "conflicts", "error", "code", "detail", "hint"];
    object("The outcome of a sync.", &properties, &all)
}
