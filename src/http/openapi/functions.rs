//! OpenAPI operations and schemas for functions.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, in_path, in_query, json_content, list_of, object, reference},
    schemas::count,
};
use crate::host::keys::Scope;

fn text(description: &str) -> Json {
    json!({ "type": "string", "description": description })
}

fn texts(description: &str) -> Json {
    list_of(description, &json!({ "type": "string" }))
}

fn number(description: &str) -> Json {
    json!({ "type": "number", "description": description })
}

fn settings(description: &str) -> Json {
    json!({ "type": "object", "description": description })
}

fn content(properties: &Json) -> Json {
    json!({ "application/json": { "schema": object("", properties, &[]) } })
}

pub(super) fn paths() -> Json {
    let named = |scope, id, summary| {
        OperationBuilder::new(scope, id, "functions", summary)
            .parameters([in_path("name", "The name of the function.", &json!({ "type": "string" }))])
            .error_response(404, "There is no such function.")
    };
    let list = OperationBuilder::new(Scope::Read, "listFunctions", "functions", "List the functions")
        .response(
            200,
            "The functions.",
            content(&json!({ "functions": list_of("Ordered by name.", &reference("Function")) })),
        );
    let get = named(Scope::Read, "getFunction", "Describe a function").response(
        200,
        "The function.",
        json_content("Function"),
    );
    let started = json!({ "name": text("The function."), "version": text("The version."), "rollout": text("The path of the rollout.") });
    let put = named(Scope::Manage, "deployFunction", "Start the rollout of a version of a function")
        .description("Upload the code as an artifact first. The hosts check it while they stage it, so follow the rollout.")
        .body(json_content("FunctionDeployment"))
        .response(202, "The rollout has started.", content(&started))
        .error_response(404, "No host has the artifact, or none matches the selector.")
        .error_response(409, "Another rollout of the function has not ended.");
    let delete = named(Scope::Manage, "deleteFunction", "Remove a function from all hosts")
        .empty_response(204, "Its hosts stop serving it.")
        .error_response(409, "The function was changed at the same time.");
    let mode = json!({ "type": "string", "enum": ["sync", "async"], "default": "sync" });
    let call = json!({
        "output": { "description": "What the function returned." }, "host": text("The host that ran it."),
        "version": text("The version that ran."), "duration_ms": number("How long it ran."),
        "cold": { "type": "boolean", "description": "Whether it was a cold start." },
    });
    let invoke = named(Scope::Execute, "invokeFunction", "Call a function")
        .description("A host that does not serve the function forwards the call. With `mode=async`, the call is a run, and `Idempotency-Key` applies.")
        .parameters([in_query("mode", "Whether to respond with the result, or with a run.", &mode)])
        .body(json!({
            "application/json": { "schema": { "description": "A list of arguments, or an object of named arguments." } },
            "application/octet-stream": { "schema": { "type": "string", "format": "binary" } },
        }))
        .response(200, "The function has returned.", content(&call))
        .response(202, "The run is in the journal. Its outputs will have `output`.", json_content("Run"))
        .error_response(409, "The idempotency key was used for another call.")
        .error_response(429, "The function has reached one of its limits.")
        .error_response(504, "The function did not return within `timeout_seconds`.");
    let warm = named(Scope::Execute, "warmFunction", "Prepare a function on its hosts, without calling it")
        .response(
            200,
            "The function is warm.",
            content(&json!({ "hosts": texts("The hosts that are warm.") })),
        )
        .error_response(504, "Loading took longer than `timeout_seconds`.");
    let line = json!({
        "time": { "type": "string", "format": "date-time" }, "host": text("The host."),
        "sequence": count("The number of the line on that host."), "text": text("The line."),
    });
    let logs = named(Scope::Read, "getFunctionLogs", "Read the latest log lines of a function on its hosts")
        .response(
            200,
            "The lines.",
            content(&json!({ "lines": list_of("Oldest first.", &object("", &line, &[])) })),
        );
    json!({
        "/functions": { "get": Json::from(list) },
        "/functions/{name}": { "get": Json::from(get), "put": Json::from(put), "delete": Json::from(delete) },
        "/functions/{name}/invoke": { "post": Json::from(invoke) },
        "/functions/{name}/logs": { "get": Json::from(logs) },
        "/functions/{name}/warm": { "post": Json::from(warm) },
    })
}

pub(super) fn schemas() -> Json {
    let language = json!({ "type": "string", "enum": ["wasm", "python"] });
    let hash = || text("The hash of the artifact with the code.");
    let version = json!({ "version": text("The version."), "hash": hash(), "hosts": texts("The hosts that serve it.") });
    let mut deployment = object(
        "A version of a function, and how it reaches its hosts.",
        &json!({
            "version": text("The version; by default the start of the hash."),
            "hash": hash(), "language": language,
            "spec": settings("`memory_mb`, `timeout_seconds`, `fuel`, `max_output_kb`, `max_concurrent`, `environment`, `required_capabilities` and `grants`."),
            "selector": settings("`hosts`, `labels`, `capabilities` and `replicas`; all hosts by default."),
            "rollout": settings("The strategy and the gates, as `options` of `POST /rollouts`."),
        }),
        &["version", "language", "spec", "selector", "rollout"],
    );
    deployment["additionalProperties"] = false.into();
    json!({
        "FunctionDeployment": deployment,
        "Function": object("A deployed function, described by its stable version.", &json!({
            "name": text("The name."), "version": text("The stable version, or the first one."),
            "hash": hash(), "language": language,
            "memory_mb": count("The most memory of one call."), "timeout_seconds": number("The longest call."),
            "environment": texts("The names of its environment values."), "grants": settings("What it may reach."),
            "state": text("The state of its latest rollout."), "hosts": texts("The hosts that serve it and have replied."),
            "calls": count("The calls since each host began to serve its version."), "errors": count("The failed calls."),
            "cold_starts": count("The calls before a host was warm."),
            "avg_latency_ms": number("The mean duration of the successful calls."),
            "versions": list_of("The previous version, if any, and the latest one.", &object("", &version, &[])),
        }), &[]),
    })
}
