//! OpenAPI operations and schemas for executing workflows.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, object, reference},
    schemas::{self, example_document},
    workflows::name_parameter,
};
use crate::host::{config::FailedRunStatus, keys::Scope};

const EXECUTE_DESCRIPTION: &str = "\
With `mode` `sync` the host responds when the run has completed (200), has failed (a problem with the fields of the run), or \
is suspended to wait for a timer or a signal (202). With `async` it responds when the run is in the journal (202). With \
`stream` it sends server-sent events (200), of which the schema describes one: the events of the run, then `result` with \
the run or `error` with a problem.";

/// The operations that take the id of a started run.
const LINKED_OPERATIONS: [&str; 6] =
    ["getStatus", "getRun", "getHistory", "signalRun", "cancelRun", "forgetRun"];

/// The schema of an error response that may describe a run.
const RUN_PROBLEM: &str = "RunProblem";

pub(super) fn paths(on_failure: FailedRunStatus) -> Json {
    let registered =
        OperationBuilder::new(Scope::Execute, "executeWorkflow", "execute", "Execute a registered workflow")
            .description(EXECUTE_DESCRIPTION)
            .parameters([name_parameter(), idempotency_key()])
            .body(json!({
                "application/json": {
                    "schema": reference("Execute"), "example": { "inputs": { "sum": { "a": 1, "b": 2 } } },
                },
            }));
    let any = OperationBuilder::new(Scope::Execute, "execute", "execute", "Execute a workflow or a document")
        .description(&format!("{EXECUTE_DESCRIPTION}\n\nSending a document with the request also needs the scope `manage`."))
        .parameters([idempotency_key()])
        .body(json!({
            "application/json": {
                "schema": reference("ExecuteAny"),
                "examples": {
                    "registered": { "value": { "workflow": "add", "inputs": { "a": 1, "b": 2 }, "mode": "async" } },
                    "document": { "value": { "workflow": example_document(), "inputs": { "a": 3 } } },
                },
            },
        }));
    json!({
        "/workflows/{name}/execute": { "post": Json::from(with_responses(registered, on_failure)) },
        "/execute": { "post": Json::from(with_responses(any, on_failure)) },
    })
}

pub(super) fn idempotency_key() -> Json {
    json!({
        "name": "Idempotency-Key", "in": "header",
        "description": "A request to the same workflow with the same key and inputs returns the run of the first request. \
                        The same key with other inputs is rejected with 409.",
        "schema": { "type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[!-~][\\t -~]*$" },
    })
}

fn with_responses(operation: OperationBuilder, on_failure: FailedRunStatus) -> OperationBuilder {
    let completed = json!({
        "application/json": { "schema": reference("Run") },
        "text/event-stream": { "schema": { "anyOf": [reference("SentEvent"), reference("SentEnd")] } },
    });
    let accepted = json!({ "application/json": { "schema": reference("Run") } });
    let location = json!({ "description": "The status URL of the run.", "schema": { "type": "string" } });
    let operation = operation
        .response(200, "The completed run, or the stream of its events.", completed)
        .response(202, "The run is recorded and in progress, or waits for a timer or a signal.", accepted)
        .header(202, "Location", true, location);
    let operation = LINKED_OPERATIONS.into_iter().fold(operation, |operation, next| {
        let add_link = |operation: OperationBuilder, status| {
            operation.link(status, next, "run", "$response.body#/run_id")
        };
        add_link(add_link(operation, 200), 202)
    });
    let errors = error_responses(on_failure);
    let operation = errors.iter().fold(operation, |operation, (status, description, schema)| {
        operation.error_response_with(*status, description, schema)
    });
    let of_runs = errors.iter().filter(|(_, _, schema)| *schema == RUN_PROBLEM).map(|(status, ..)| *status);
    [200, 202].into_iter().chain(of_runs).fold(operation, |operation, status| {
        let replayed = json!({
            "description": "`true` if an earlier request with the same key started the run.",
            "schema": { "const": "true" },
        });
        operation.header(status, "Idempotency-Replayed", false, replayed)
    })
}

/// Returns the status, the description and the schema of each error response.
fn error_responses(on_failure: FailedRunStatus) -> &'static [(u16, &'static str, &'static str)] {
    match on_failure {
        FailedRunStatus::ByKind => &[
            (
                403,
                "The key lacks a scope or may not set an input, the Host header does not name this host, or the run was denied access.",
                RUN_PROBLEM,
            ),
            (
                404,
                "There is no such workflow or version, or something that the run needs does not exist.",
                RUN_PROBLEM,
            ),
            (
                409,
                "The idempotency key belongs to another request, or the run failed with a conflict.",
                RUN_PROBLEM,
            ),
            (
                422,
                "The request, its inputs or the document are invalid, or the run failed on invalid data.",
                RUN_PROBLEM,
            ),
            (429, "Too many requests or waiting runs, or the run reached a limit.", RUN_PROBLEM),
            (499, "The run was cancelled.", RUN_PROBLEM),
            (500, "A node failed, or the host had an internal error.", RUN_PROBLEM),
            (503, "The host is shutting down, or a service that the run needs is unavailable.", RUN_PROBLEM),
            (504, "The run timed out.", RUN_PROBLEM),
        ],
        FailedRunStatus::ServerError => &[
            (
                403,
                "The key lacks a scope or may not set an input, or the Host header does not name this host.",
                "Problem",
            ),
            (404, "There is no such workflow or version.", "Problem"),
            (409, "The idempotency key belongs to another request.", "Problem"),
            (
                422,
                "The request, its inputs or the document are invalid, or the workflow rejected its input (`input.rejected`).",
                RUN_PROBLEM,
            ),
            (429, "Too many requests or waiting runs.", "Problem"),
            (500, "The run failed or was cancelled, or the host had an internal error.", RUN_PROBLEM),
            (503, "The host is shutting down, or a service that the host needs is unavailable.", RUN_PROBLEM),
            (504, "The run exceeded its timeout.", RUN_PROBLEM),
        ],
    }
}

pub(super) fn schemas() -> Json {
    let inputs = json!({
        "type": ["object", "null"],
        "description": "Input values, by the names that the document declares under `inputs`. If it declares none, use \
                        `{node: {name: value}}`, or `{name: value}` for every node that has the name. A key without the scope \
                        `manage` cannot set what the document connects or configures (403, `param.closed`).",
    });
    let mut properties = json!({
        "inputs": inputs,
        "parameters": { "type": ["object", "null"], "description": "An alias of `inputs`." },
        "mode": { "enum": ["sync", "async", "stream"], "default": "sync" },
        "priority": {
            "enum": ["high", "normal", "low"], "default": "normal",
            "description": "The priority of the run while it waits to start, and of its nodes while they wait for workers.",
        },
        "version": {
            "type": ["integer", "null"], "minimum": 1, "maximum": u32::MAX,
            "description": "The version of a registered workflow; the latest by default.",
        },
    });
    let request = |properties: &Json, forbidden: &[Json]| {
        json!({
            "type": "object", "additionalProperties": false, "not": { "anyOf": forbidden }, "properties": properties,
        })
    };
    let both = json!({ "required": ["inputs", "parameters"] });
    let registered = request(&properties, std::slice::from_ref(&both));
    properties["workflow"] = json!({
        "description": "The name of a registered workflow, or a document. May be omitted if exactly one workflow is registered.",
        "anyOf": [{ "type": "string" }, reference("AnyDocument"), { "type": "null" }],
    });
    let version_of_document = json!({
        "required": ["version", "workflow"],
        "properties": { "workflow": { "type": "object" }, "version": { "type": "integer" } },
    });
    json!({
        "Execute": registered,
        "ExecuteAny": request(&properties, &[both, version_of_document]),
        "RunProblem": run_problem(),
        "SentEnd": object("The last server-sent event of an executed run, which carries its result.", &json!({
            "id": { "type": "string", "description": "This event sets no id, so that clients keep the last one." },
            "event": { "enum": ["result", "error"] },
            "data": {
                "type": "string", "contentMediaType": "application/json",
                "contentSchema": { "anyOf": [reference("Run"), reference("Problem")] },
            },
        }), &["id"]),
    })
}

/// Returns the schema of a problem that may include the fields of a failed run. `status` is the HTTP status.
fn run_problem() -> Json {
    let mut members = schemas::problem_properties();
    let run = super::runs::run_properties();
    let mut optional = schemas::OPTIONAL_PROBLEM_FIELDS.to_vec();
    for (name, member) in run.as_object().into_iter().flatten().filter(|(name, _)| *name != "status") {
        members[name] = member.clone();
        optional.push(name);
    }
    members["run_status"] = reference("RunStatus");
    optional.push("run_status");
    object(
        "A problem. If a run failed or was cancelled, it includes the fields of the run.",
        &members,
        &optional,
    )
}
