//! OpenAPI operations of a device.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, in_path, in_query, json_content, reference},
    workflows::ROLLED_OUT,
};
use crate::host::keys::Scope;

const MALFORMED: &str = "The request body is no valid JSON, or has an unknown or wrong member.";
const NO_PIPELINE: &str = "The device has no such pipeline.";

const EXECUTE_DESCRIPTION: &str = "\
The result is stored and sent to the hub, also if the run fails, times out or is cancelled. Each of these is a 200 with \
its `status`. The body may be omitted. An `Idempotency-Key` works as for workflows.";

fn operation(scope: Scope, id: &str, summary: &str) -> OperationBuilder {
    OperationBuilder::new(scope, id, "device", summary)
}

fn pipeline_parameter() -> Json {
    in_path("name", "The name of the pipeline.", &reference("Name"))
}

/// Returns the operations that only a device has.
pub(super) fn paths() -> Json {
    let status = operation(Scope::Read, "getDeviceStatus", "Get the status of the device")
        .description("Waits at most half a second for the model server, and never for the hub.")
        .response(200, "The status.", json_content("DeviceStatus"));
    let models = operation(Scope::Read, "listModelFiles", "List the model files").response(
        200,
        "The files, by name.",
        json_content("ModelFiles"),
    );
    let sync = operation(Scope::Execute, "syncDevice", "Sync with the hub now")
        .description("Sends the outbox, and exchanges pipelines, settings and state.")
        .response(200, "What the sync has done, or its `error`.", json_content("DeviceSync"));
    let list = operation(Scope::Read, "listCachedPipelines", "List the cached pipelines").response(
        200,
        "The pipelines, by name.",
        json_content("CachedPipelines"),
    );
    let cache = operation(Scope::Manage, "cachePipeline", "Cache a pipeline")
        .description("Replaces a pipeline of the same name. The pipelines that it needs are copied with it.")
        .body(json_content("CachePipeline"))
        .response(200, "The pipeline is stored and can run.", json_content("CachedPipeline"))
        .error_response(400, MALFORMED)
        .error_response(409, ROLLED_OUT);
    let get = operation(Scope::Read, "getCachedPipeline", "Get a cached pipeline with its document")
        .parameters([pipeline_parameter()])
        .response(200, "The pipeline. Secrets in `config` are masked.", json_content("CachedPipeline"))
        .error_response(404, NO_PIPELINE);
    let remove = operation(Scope::Manage, "removeCachedPipeline", "Remove a cached pipeline")
        .parameters([pipeline_parameter()])
        .empty_response(204, "The pipeline is removed. Its results stay.")
        .error_response(404, NO_PIPELINE)
        .error_response(409, ROLLED_OUT);
    let results = operation(Scope::Read, "listStoredResults", "List the stored results, newest first")
        .parameters([
            in_query("pipeline", "Only results of this pipeline.", &json!({ "type": "string" })),
            in_query("before", "`next` of the previous page.", &json!({ "type": "integer", "minimum": 0 })),
            in_query(
                "limit",
                "The maximum number of results in the page.",
                &json!({ "type": "integer", "minimum": 1, "maximum": 10_000, "default": 100 }),
            ),
        ])
        .response(200, "A page of results.", json_content("PipelineResults"));
    let dead_letters = operation(
        Scope::Read,
        "listRejectedRecords",
        "List the records that the hub has rejected",
    )
    .response(200, "The records, oldest first.", json_content("RejectedRecords"));
    let retry =
        operation(Scope::Execute, "retryRejectedRecords", "Put the rejected records back into the outbox")
            .response(200, "The next sync sends them.", json_content("RetriedRecords"));
    let conflicts =
        operation(Scope::Read, "listSharedConflicts", "List the entries that conflict with the hub's")
            .description("The hub's version applies until a conflict is settled on either side.")
            .response(200, "The conflicts.", json_content("SharedConflicts"));
    let key =
        in_path("key", "`pipelines/NAME`, `settings/KEY` or `state/KEY`.", &json!({ "type": "string" }));
    let resolve = operation(Scope::Manage, "resolveSharedConflict", "Settle a conflict")
        .parameters([key])
        .body(json_content("DataResolution"))
        .empty_response(204, "The conflict is settled. The hub gets the outcome at the next sync.")
        .error_response(400, MALFORMED)
        .error_response(404, "There is no such conflict or version.")
        .error_response(409, "The conflict has changed since its `id` was read.");
    json!({
        "/status": { "get": Json::from(status) },
        "/models": { "get": Json::from(models) },
        "/sync": { "post": Json::from(sync) },
        "/execute/{name}": { "post": execute("executePipeline", "Run a cached pipeline") },
        "/run/{name}": { "post": execute("runPipeline", "Run a cached pipeline, as `/execute/{name}` does") },
        "/pipelines": { "get": Json::from(list), "post": Json::from(cache) },
        "/pipelines/{name}": { "get": Json::from(get), "delete": Json::from(remove) },
        "/results": { "get": Json::from(results) },
        "/dead-letters": { "get": Json::from(dead_letters) },
        "/dead-letters/retry": { "post": Json::from(retry) },
        "/settings": entry_list("Setting", "List the settings, which pipelines read as `{{env.KEY}}`"),
        "/settings/{key}": entry("Setting", "a setting", Scope::Manage),
        "/state": entry_list("SharedState", "List the state that the device shares with its hub"),
        "/state/{key}": entry("SharedState", "an entry of the shared state", Scope::Execute),
        "/conflicts": { "get": Json::from(conflicts) },
        "/conflicts/{key}": { "post": Json::from(resolve) },
    })
}

fn execute(id: &str, summary: &str) -> Json {
    operation(Scope::Execute, id, summary)
        .description(EXECUTE_DESCRIPTION)
        .parameters([pipeline_parameter(), super::execute::idempotency_key()])
        .optional_body(json_content("ExecutePipeline"))
        .response(200, "The run has ended, and its result is stored.", json_content("PipelineResult"))
        .response(202, "The run is recorded and in progress; see `Location`.", json_content("PipelineResult"))
        .error_response(400, MALFORMED)
        .error_response(404, NO_PIPELINE)
        .error_response(409, "The idempotency key belongs to another request.")
        .into()
}

fn entry_list(noun: &str, summary: &str) -> Json {
    let list = operation(Scope::Read, &format!("list{noun}Entries"), summary);
    json!({ "get": Json::from(list.response(200, "The entries, by key.", json_content("SharedEntries"))) })
}

fn entry(noun: &str, subject: &str, write_scope: Scope) -> Json {
    let on_key = |scope, verb: &str| {
        operation(scope, &format!("{}{noun}", verb.to_lowercase()), &format!("{verb} {subject}"))
            .parameters([in_path("key", "The key.", &json!({ "type": "string" }))])
    };
    let get = on_key(Scope::Read, "Get")
        .response(200, "The entry.", json_content("SharedEntry"))
        .error_response(404, "There is no such entry.");
    let put = on_key(write_scope, "Set")
        .body(json!({ "application/json": { "schema": { "description": "Any value." } } }))
        .empty_response(204, "The value is stored. The hub gets it at the next sync.")
        .error_response(400, MALFORMED);
    let delete = on_key(write_scope, "Delete").empty_response(204, "The entry is deleted, or did not exist.");
    json!({ "get": Json::from(get), "put": Json::from(put), "delete": Json::from(delete) })
}

/// Removes the operations and schemas of a device from the document of any other host.
pub(super) fn remove_from(document: &mut Json) {
    for (pointer, own) in [("/paths", paths()), ("/components/schemas", super::device_schemas::schemas())] {
        if let Some(members) = document.pointer_mut(pointer).and_then(Json::as_object_mut) {
            members.retain(|name, _| own.get(name).is_none());
        }
    }
    if let Some(tags) = document["tags"].as_array_mut() {
        tags.retain(|tag| tag["name"] != "device");
    }
}

/// Adds to `POST /execute` and `GET /status/{run}` what they do only on a device.
pub(super) fn extend_shared_operations(document: &mut Json) {
    let allow = |content: &mut Json, other: Json| {
        let schema = &mut content["application/json"]["schema"];
        *schema = json!({ "anyOf": [schema.take(), other] });
    };
    let mut request = document["components"]["schemas"]["ExecutePipeline"].clone();
    request["required"] = json!(["pipeline"]);
    request["properties"]["includes"] = super::device_schemas::includes();
    request["properties"]["pipeline"] = json!({
        "type": ["string", "object"],
        "description": "The name of a cached pipeline, or a pipeline, which also needs the scope `manage`. \
                        The response is that of `/execute/{name}`.",
    });
    let execute = &mut document["paths"]["/execute"]["post"];
    allow(&mut execute["requestBody"]["content"], request);
    for status in ["200", "202"] {
        allow(&mut execute["responses"][status]["content"], reference("PipelineResult"));
    }
    execute["responses"]["400"] = json!({
        "description": MALFORMED, "content": { "application/problem+json": { "schema": reference("Problem") } },
    });
    let status = &mut document["paths"]["/status/{run}"]["get"]["responses"]["200"];
    allow(&mut status["content"], reference("PipelineResult"));
}
