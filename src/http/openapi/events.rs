//! OpenAPI operations and schemas for event streams.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, in_query, object, reference},
    runs::run_parameter,
    schemas::{count, time},
};
use crate::host::keys::Scope;

const STREAM_DESCRIPTION: &str = "\
A stream of server-sent events; the schema describes one event. An idle stream sends a comment every 15 s.";

pub(super) fn paths() -> Json {
    let read = |id, summary| OperationBuilder::new(Scope::Read, id, "events", summary);
    let run = || in_query("run", "Only events of this run.", &reference("RunId"));
    let stream = json!({ "text/event-stream": { "schema": reference("SentEvent") } });
    let all = read("watchEvents", "Stream new events of all runs")
        .description(&format!("{STREAM_DESCRIPTION} The stream stays open while the host runs."))
        .parameters([run()])
        .response(200, "The events.", stream.clone());
    let of_run = read("watchRun", "Stream new events of a run")
        .description(&format!("{STREAM_DESCRIPTION} The stream ends when the run ends or is suspended."))
        .parameters([run_parameter()])
        .response(200, "The events; none if the run has ended.", stream)
        .error_response(404, "There is no such run.");
    let socket = read("openSocket", "Stream new events of all runs over a WebSocket")
        .description(
            "Each text message is an `Event`, or `{\"type\": \"lagged\", \"data\": {\"missed\": count}}` for a client that \
             is too slow. Messages from the client are ignored and limited to 4096 bytes.",
        )
        .parameters([run()])
        .empty_response(101, "The WebSocket is open.")
        .error_response(422, "The query is invalid, or the request is not a WebSocket upgrade.");
    json!({
        "/events": { "get": Json::from(all) },
        "/runs/{run}/events": { "get": Json::from(of_run) },
        "/ws": { "get": Json::from(socket) },
    })
}

/// Returns the event types with the schemas of their data.
fn event_types() -> [(&'static str, Option<Json>); 14] {
    let text = json!({ "type": "string" });
    let number = |description: &str| json!({ "type": "number", "minimum": 0, "description": description });
    let data = |properties: &Json, optional: &[&str]| Some(object("", properties, optional));
    [
        (
            "run.started",
            data(&json!({ "workflow": text, "nodes": count("The number of nodes in the workflow.") }), &[]),
        ),
        (
            "run.resumed",
            data(&json!({ "workflow": text, "nodes": count("The number of nodes in the workflow.") }), &[]),
        ),
        (
            "run.finished",
            data(
                &json!({ "status": reference("RunStatus"), "duration_ms": number("Wall time in milliseconds since the run started.") }),
                &[],
            ),
        ),
        (
            "run.suspended",
            data(
                &json!({ "until": time("When the run resumes at the latest."), "signals": { "type": "array", "items": text } }),
                &["until"],
            ),
        ),
        ("node.started", None),
        (
            "node.finished",
            data(&json!({ "duration_ms": number("Wall time of the attempt in milliseconds.") }), &[]),
        ),
        ("node.failed", data(&json!({ "kind": reference("ErrorKind"), "code": text, "message": text }), &[])),
        (
            "node.retrying",
            data(
                &json!({ "message": text, "delay_ms": number("The delay before the next attempt, in milliseconds.") }),
                &[],
            ),
        ),
        ("node.skipped", None),
        (
            "node.suspended",
            data(
                &json!({ "until": time("When the node resumes at the latest."), "signal": text }),
                &["until", "signal"],
            ),
        ),
        (
            "node.woken",
            data(
                &json!({ "signal": { "type": "boolean", "description": "Whether a signal resumed the node, rather than its timer." } }),
                &[],
            ),
        ),
        (
            "cycle.turned",
            data(
                &json!({ "iteration": count("The iteration of the cycle, from 0."), "converged": { "type": "boolean" } }),
                &[],
            ),
        ),
        (
            "node.progress",
            data(
                &json!({ "message": text, "done": count("The amount of work completed."), "total": count("The total amount of work.") }),
                &["total"],
            ),
        ),
        ("lagged", data(&json!({ "missed": count("The number of dropped events.") }), &[])),
    ]
}

pub(super) fn schemas() -> Json {
    let types = event_types();
    let names: Vec<&str> = types.iter().map(|(name, _)| *name).collect();
    let shapes: Vec<Json> = types
        .iter()
        .map(|(name, data)| match data {
            Some(data) => {
                json!({ "properties": { "type": { "const": name }, "data": data }, "required": ["data"] })
            }
            None => json!({ "properties": { "type": { "const": name } } }),
        })
        .collect();
    let mut event = object(
        "An event of a run. Types and fields may be added; clients must ignore unknown ones.",
        &json!({
            "v": { "const": kailash_core::event::EVENT_VERSION, "description": "The version of the event format." },
            "run": reference("RunId"),
            "seq": count("The sequence number in the run, from 0. There are gaps only where the host crashed."),
            "at": time("The time of the event."),
            "unit": { "type": "string", "description": "The node, with its iteration or item; absent for events of the run itself." },
            "attempt": { "type": "integer", "minimum": 1, "description": "The attempt number of the unit." },
            "type": { "enum": names },
            "data": { "type": "object", "description": "Depends on the type; absent for types without data." },
        }),
        &["unit", "attempt", "data"],
    );
    event["oneOf"] = shapes.into();
    let missed = object("", &json!({ "missed": count("The number of dropped events.") }), &[]);
    json!({
        "Event": event,
        "SentEvent": object("A server-sent event of a run, or `lagged` if the client was too slow.", &json!({
            "id": { "type": "string", "pattern": "^[0-9]+$", "description": "The sequence number in the run. `lagged` has no id, so that clients keep the last one." },
            "event": { "enum": names, "description": "The event's type." },
            "data": {
                "type": "string", "contentMediaType": "application/json",
                "contentSchema": { "anyOf": [reference("Event"), missed] },
            },
        }), &["id"]),
    })
}
