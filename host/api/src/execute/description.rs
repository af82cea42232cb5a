//! Describes the requests and responses of the routes that execute a workflow.

use kailash_host_base::config::FailedRunStatus;
use serde_json::{Value as Json, json};

use super::ExecuteRequest;
use crate::{
    events::sent_event_schema,
    openapi::{Operation, example_document, problem_schema, reference, remove},
    run_response::RunResponse,
    submit::idempotency_key,
};

const EXECUTE_DESCRIPTION: &str = "\
With `mode` `sync` the host responds when the run has completed (200), has failed (a problem with the fields of the run), or \
is suspended to wait for a timer or a signal (202). With `async` it responds when the run is in the journal (202). With \
`stream` it sends server-sent events (200), of which the schema describes one: the events of the run, then `result` with \
the run or `error` with a problem.";

/// The operations that take the id of a started run.
const LINKED_OPERATIONS: [&str; 6] =
    ["getStatus", "getRun", "getHistory", "signalRun", "cancelRun", "forgetRun"];

/// The errors that may describe a run, if its status follows from the kind of its error.
const ERRORS_BY_KIND: &[(u16, &str)] = &[
    (403, "The key lacks a scope or may not set an input, the Host header is wrong, or the run was denied."),
    (404, "There is no such workflow or version, or something that the run needs does not exist."),
    (409, "The idempotency key belongs to another request, or the run failed with a conflict."),
    (422, "The request, its inputs or the document are invalid, or the run failed on invalid data."),
    (429, "Too many requests or waiting runs, or the run reached a limit."),
    (499, "The run was cancelled."),
    (500, "A node failed, or the host had an internal error."),
    (503, "The host is shutting down, or a service that the run needs is unavailable."),
    (504, "The run timed out."),
];

/// The errors that may describe a run, if a failed run is a server error.
const SERVER_ERRORS: &[(u16, &str)] = &[
    (422, "The request or the document is invalid, or the workflow rejected its input (`input.rejected`)."),
    (500, "The run failed or was cancelled, or the host had an internal error."),
    (503, "The host is shutting down, or a service that the host needs is unavailable."),
    (504, "The run exceeded its timeout."),
];

/// Describes the route whose path names the workflow.
pub(super) fn of_registered(mut api: Operation) -> Operation {
    let mut request = request_schema(&mut api, Vec::new());
    remove(&mut request["properties"], "workflow");
    let request = api.define("Execute", request);
    describe(api, request).example(&json!({ "inputs": { "sum": { "a": 1, "b": 2 } } }))
}

/// Describes the route whose body names or holds the workflow.
pub(super) fn of_any(mut api: Operation) -> Operation {
    let version_of_document = json!({
        "required": ["version", "workflow"],
        "properties": { "workflow": { "type": "object" }, "version": { "type": "integer" } },
    });
    let request = request_schema(&mut api, vec![version_of_document]);
    let request = api.define("ExecuteAny", request);
    api.json["requestBody"]["content"]["application/json"]["examples"] = json!({
        "registered": { "value": { "workflow": "add", "inputs": { "a": 1, "b": 2 }, "mode": "async" } },
        "document": { "value": { "workflow": example_document(), "inputs": { "a": 3 } } },
    });
    describe(api, request)
}

fn request_schema(api: &mut Operation, mut forbidden: Vec<Json>) -> Json {
    let mut schema = api.request_schema::<ExecuteRequest>();
    schema["properties"]["parameters"] =
        json!({ "type": ["object", "null"], "description": "An alias of `inputs`." });
    forbidden.push(json!({ "required": ["inputs", "parameters"] }));
    schema["not"]["anyOf"] = forbidden.into();
    schema
}

fn describe(mut api: Operation, request: Json) -> Operation {
    let completed = "The completed run, or the stream of its events.";
    let end = api.define("SentEnd", last_event_schema());
    api = api
        .description(EXECUTE_DESCRIPTION)
        .with(idempotency_key)
        .body_as("application/json", request)
        .returns::<RunResponse<'_>>(200, completed)
        .returns_as(200, completed, "text/event-stream", json!({ "anyOf": [reference("SentEvent"), end] }))
        .returns::<RunResponse<'_>>(
            202,
            "The run is recorded and in progress, or waits for a timer or a signal.",
        )
        .header(202, "Location", "The status URL of the run.")
        .error(403, "The key lacks a scope or may not set an input, or the Host header is wrong.")
        .error(404, "There is no such workflow or version.")
        .error(409, "The idempotency key belongs to another request.")
        .error(429, "Too many requests or waiting runs.");
    for status in [200, 202] {
        api = may_replay(api, status).links(status, &LINKED_OPERATIONS, "run", "$response.body#/run_id");
    }
    let problem = api.define("RunProblem", run_problem_schema(&api.component("Run")));
    let errors = match api.host.failed_run_status {
        FailedRunStatus::ServerError => SERVER_ERRORS,
        _ => ERRORS_BY_KIND,
    };
    errors
        .iter()
        .fold(api, |api, &(status, text)| may_replay(api.error_as(status, text, problem.clone()), status))
}

fn may_replay(api: Operation, status: u16) -> Operation {
    let description = "`true` if an earlier request with the same key started the run.";
    api.optional_header(status, "Idempotency-Replayed", description, json!({ "const": "true" }))
}

fn last_event_schema() -> Json {
    let mut event = sent_event_schema(&json!(["result", "error"]), &[reference("Run"), reference("Problem")]);
    event["properties"]["id"] =
        json!({ "type": "string", "description": "Absent, so that clients keep the last id." });
    event
}

fn run_problem_schema(run: &Json) -> Json {
    let mut problem = problem_schema();
    problem["description"] =
        "A problem. If a run failed or was cancelled, it includes the fields of the run.".into();
    for (name, member) in run["properties"].as_object().into_iter().flatten() {
        // `status` is the HTTP status.
        let name = if name == "status" { "run_status" } else { name };
        problem["properties"][name] = member.clone();
    }
    problem
}
