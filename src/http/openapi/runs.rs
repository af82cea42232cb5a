//! OpenAPI operations and schemas for runs.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, in_path, in_query, json_content, object, reference},
    schemas::{count, time},
    workflows::name_parameter,
};
use crate::host::keys::Scope;

const NOT_FOUND: &str = "There is no such run.";

/// Returns the path parameter for a run id.
pub(super) fn run_parameter() -> Json {
    in_path("run", "The run id.", &reference("RunId"))
}

pub(super) fn paths() -> Json {
    let read = |id, summary| OperationBuilder::new(Scope::Read, id, "runs", summary);
    let execute = |id, summary| OperationBuilder::new(Scope::Execute, id, "runs", summary);
    let list = read("listRuns", "List runs, newest first")
        .parameters([
            in_query("workflow", "Only runs of this workflow.", &json!({ "type": "string" })),
            in_query("status", "Only runs with this status.", &reference("RunStatus")),
            in_query(
                "before",
                "Only runs that started before this one: `next` of the previous page.",
                &reference("RunId"),
            ),
            in_query(
                "limit",
                "The maximum number of runs in the page.",
                &json!({ "type": "integer", "minimum": 1, "maximum": 1000, "default": 50 }),
            ),
        ])
        .response(200, "A page of runs, without their outputs.", json_content("Runs"));
    let with_run_response = |operation: OperationBuilder| {
        operation
            .response(200, "The status of the run, with its outputs if it has ended.", json_content("Run"))
            .error_response(404, NOT_FOUND)
    };
    let status =
        with_run_response(read("getStatus", "Get the status of a run").parameters([run_parameter()]));
    let run = with_run_response(
        read("getRun", "Get the status of a run")
            .description("The same as `/status/{run}`.")
            .parameters([run_parameter()]),
    );
    let workflow_status = with_run_response(
        read("getWorkflowStatus", "Get the status of a run of this workflow")
            .parameters([name_parameter(), run_parameter()]),
    );
    let history = read("getHistory", "Get the history of a run from the journal")
        .description("Empty if the host has no journal.")
        .parameters([
            run_parameter(),
            in_query(
                "from",
                "The position of the first entry: `next` of the previous page.",
                &json!({ "type": "integer", "minimum": 0, "default": 0 }),
            ),
            in_query(
                "limit",
                "The maximum number of entries in the page.",
                &json!({ "type": "integer", "minimum": 1, "maximum": 1000, "default": 1000 }),
            ),
        ])
        .response(200, "A page of the history.", json_content("History"))
        .error_response(404, NOT_FOUND);
    let cancel = execute("cancelRun", "Cancel a run and wait until it has ended")
        .parameters([run_parameter()])
        .response(
            200,
            "The run has ended; it may have completed just before the cancellation.",
            json_content("Run"),
        )
        .error_response(404, NOT_FOUND)
        .error_response(409, "The run has already ended.");
    let signal = execute("signalRun", "Send a signal to a run")
        .description(
            "The signal is delivered to the node that waits for it, now or later. A run buffers up to 1024 undelivered signals \
             with 16 MiB in total; further signals are rejected with `run.signals`.",
        )
        .parameters([run_parameter()])
        .body(json!({
            "application/json": {
                "schema": reference("Signal"), "example": { "name": "approved", "value": { "by": "Ada" } },
            },
        }))
        .empty_response(204, "The signal is in the journal.")
        .error_response(404, NOT_FOUND)
        .error_response(409, "The run has already ended, or is quarantined.");
    let resume = OperationBuilder::new(Scope::Manage, "resumeRun", "runs", "Resume a quarantined run")
        .parameters([run_parameter()])
        .response(202, "The run was resumed.", json_content("Run"))
        .error_response(404, NOT_FOUND)
        .error_response(409, "The run is not quarantined, or cannot be resumed.");
    let delete = OperationBuilder::new(Scope::Manage, "forgetRun", "runs", "Delete a run that has ended")
        .parameters([run_parameter()])
        .empty_response(204, "The run was deleted.")
        .error_response(404, NOT_FOUND)
        .error_response(409, "The run has not ended.");
    json!({
        "/workflows/{name}/status/{run}": { "get": Json::from(workflow_status) },
        "/status/{run}": { "get": Json::from(status) },
        "/runs": { "get": Json::from(list) },
        "/runs/{run}": { "get": Json::from(run), "delete": Json::from(delete) },
        "/runs/{run}/history": { "get": Json::from(history) },
        "/runs/{run}/cancel": { "post": Json::from(cancel) },
        "/runs/{run}/resume": { "post": Json::from(resume) },
        "/runs/{run}/signal": { "post": Json::from(signal) },
    })
}

/// Returns the properties of the run schema.
pub(super) fn run_properties() -> Json {
    json!({
        "run_id": reference("RunId"),
        "execution_id": { "type": "string", "format": "uuid", "description": "The same as `run_id`." },
        "status": reference("RunStatus"),
        "workflow_id": { "type": "string", "description": "The workflow's name." },
        "version": count("The workflow's version; 0 for a document that was sent with the request."),
        "began": time("When the run started."),
        "ended": time("When the run ended."),
        "execution_time": { "type": "number", "minimum": 0, "description": "The duration of the run, in seconds." },
        "outputs": {
            "type": "object",
            "description": "The outputs of the run. NaN and infinite numbers are null.",
            "anyOf": [
                { "description": "Without declared outputs: by node and output name.", "additionalProperties": { "type": "object" } },
                { "description": "The outputs that the document declares, by name; one without a value is null." },
            ],
        },
        "errors": { "type": "array", "minItems": 1, "items": reference("Failure") },
        "skipped": { "type": "array", "minItems": 1, "description": "Nodes that were not run.", "items": { "type": "string" } },
        "waits": reference("Wait"),
        "started_by": object("Who started the run. Present only in the status of a single run, and only with a journal.", &json!({
            "key": { "type": ["string", "null"], "description": "The id of the API key." },
            "address": { "type": ["string", "null"] },
            "route": { "type": "string", "examples": ["POST /execute", "schedule morning"] },
        }), &[]),
        "quarantined": {
            "const": true,
            "description": "The run was active during `runs.max_crashes` consecutive crashes of the host, and waits to be resumed or cancelled.",
        },
    })
}

pub(super) fn schemas() -> Json {
    let optional =
        ["ended", "execution_time", "outputs", "errors", "skipped", "waits", "started_by", "quarantined"];
    let text = json!({ "type": "string" });
    json!({
        "Run": object("A run.", &run_properties(), &optional),
        "RunStatus": {
            "enum": ["pending", "running", "suspended", "completed", "failed", "cancelled"],
            "description": "`pending`: queued behind other runs. `suspended`: waiting for a timer or a signal. The last three are terminal.",
        },
        "Runs": object("A page of runs.", &json!({
            "runs": { "type": "array", "items": reference("Run") },
            "next": { "type": ["string", "null"], "format": "uuid", "description": "The value of `before` for the next page; null on the last page." },
        }), &[]),
        "Failure": object("An error of a node, or of the run itself.", &json!({
            "node": { "type": ["string", "null"] },
            "kind": reference("ErrorKind"),
            "code": text,
            "message": text,
            "retry": reference("Retry"),
            "place": { "type": ["string", "null"] },
            "hint": { "type": ["string", "null"] },
        }), &[]),
        "Wait": object("The condition on which a suspended run resumes.", &json!({
            "until": { "type": ["string", "null"], "format": "date-time", "description": "When the run resumes at the latest." },
            "signals": { "type": "array", "description": "The signals that resume the run.", "items": text },
        }), &[]),
        "Signal": {
            "type": "object", "required": ["name"], "additionalProperties": false,
            "properties": {
                "name": { "type": "string", "minLength": 1, "maxLength": 255, "description": "At most 255 bytes in UTF-8." },
                "value": { "description": "The value that the waiting node receives." },
            },
        },
        "History": object("A page of a run's history.", &json!({
            "history": { "type": "array", "items": reference("Happened") },
            "next": { "type": ["integer", "null"], "description": "The value of `from` for the next page; null on the last page." },
        }), &[]),
        "Happened": object("An entry of a run's history.", &json!({
            "seq": count("The position in the journal, from 0."),
            "type": { "enum": ["begun", "started", "done", "failed", "suspended", "woken", "signalled", "parked", "resumed", "ended"] },
            "unit": { "type": "string", "description": "The node, with its iteration or item; absent for entries of the run itself." },
            "at": time("The time of the entry; for a suspended unit, the time until which it waits."),
            "signal": { "type": "string", "description": "The signal that was sent or is awaited." },
            "status": reference("RunStatus"),
            "code": { "type": "string", "description": "The stable code of the error." },
            "message": text,
            "started_at": time("When the node started or was last woken."),
            "duration_ms": { "type": "number", "description": "How long the node ran since then." },
        }), &["unit", "at", "signal", "status", "code", "message", "started_at", "duration_ms"]),
    })
}
