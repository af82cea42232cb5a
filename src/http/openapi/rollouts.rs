//! OpenAPI operations and schemas for rollouts and the fleet.

use schemars::{JsonSchema, generate::SchemaSettings};
use serde_json::{Value as Json, json};

use super::{
    data_schemas::unreadable,
    operation::{OperationBuilder, in_path, json_content, list_of, nullable, object, reference},
    schemas::count,
};
use crate::host::{
    keys::Scope,
    rollouts::{FleetHostStatus, HostSelector, RolloutOptions, RolloutStatus},
};

pub(super) fn paths() -> Json {
    let operation = |scope, id, summary| OperationBuilder::new(scope, id, "rollouts", summary);
    let named = |scope, id, summary| {
        let kind = in_path(
            "kind",
            "What is rolled out.",
            &json!({ "enum": ["workflow", "flow", "pipeline", "function"] }),
        );
        operation(scope, id, summary)
            .parameters([kind, in_path("name", "Its name.", &json!({ "type": "string" }))])
            .error_response(404, "There is no such rollout.")
    };
    let with_status = |scope, id, summary| {
        Json::from(
            named(scope, id, summary)
                .response(200, "The status of the rollout.", json_content("Rollout"))
                .error_response(
                    409,
                    "The state of the rollout does not allow this, or this release cannot read it.",
                ),
        )
    };
    let list = operation(Scope::Read, "listRollouts", "List the latest rollout of each name").response(
        200,
        "The rollouts, and the versions of placed flows.",
        json_content("Rollouts"),
    );
    let example = json!({
        "kind": "workflow", "name": "answer", "version": "2", "options": { "strategy": "canary", "min_calls": 100 },
        "document": { "format": "1.0", "nodes": { "sum": { "type": "Expression", "config": { "expression": "40 + 2" } } } },
    });
    let start = operation(Scope::Manage, "startRollout", "Start the rollout of a workflow, a flow or a pipeline")
        .description("The document is checked as for `PUT /workflows/{name}`. Repeating the request of a running or completed rollout changes nothing. `PUT /functions/{name}` starts the rollout of a function.")
        .body(json!({ "application/json": { "schema": reference("RolloutRequest"), "example": example } }))
        .response(202, "The rollout has started.", json_content("Rollout"))
        .header(202, "Location", true, json!({ "description": "The path of the rollout.", "schema": { "type": "string" } }))
        .error_response(404, "The selector names an unknown host.")
        .error_response(409, "Another rollout of the name has not ended, something else owns the name, or no host matches.");
    let remove = named(Scope::Manage, "removeRollout", "Delete a rollout, and its versions on all hosts")
        .description("Each host returns to what it had under the name before the first rollout, if anything.")
        .empty_response(204, "The rollout was deleted.");
    let hosts = operation(Scope::Read, "listFleet", "List the hosts with their status, load and health")
        .response(200, "The hosts, ordered by id.", json_content("FleetHosts"));
    let drain = |id, summary| {
        let operation = operation(Scope::Manage, id, summary)
            .parameters([in_path("host", "The id of the host.", &json!({ "type": "string" }))])
            .empty_response(204, "The change is stored.");
        Json::from(operation.error_response(404, "There is no such host."))
    };
    let rebalance = operation(Scope::Manage, "rebalanceFleet", "Move replicas off overloaded hosts")
        .response(200, "The moves that have started.", json_content("FleetMoves"));
    json!({
        "/rollouts": { "get": Json::from(list), "post": Json::from(start) },
        "/rollouts/{kind}/{name}": {
            "get": with_status(Scope::Read, "getRollout", "Get the status of a rollout and its hosts"), "delete": Json::from(remove),
        },
        "/rollouts/{kind}/{name}/pause": { "post": with_status(Scope::Manage, "pauseRollout", "Stop further hosts from switching") },
        "/rollouts/{kind}/{name}/resume": { "post": with_status(Scope::Manage, "resumeRollout", "Continue a paused or failed rollout") },
        "/rollouts/{kind}/{name}/undo": { "post": with_status(Scope::Manage, "undoRollout", "Return all hosts to the previous version") },
        "/fleet": { "get": Json::from(hosts) },
        "/fleet/{host}/drain": {
            "put": drain("drainHost", "Give a host nothing new, and move its replicas to other hosts"),
            "delete": drain("undrainHost", "Give a drained host work again"),
        },
        "/fleet/rebalance": { "post": Json::from(rebalance) },
    })
}

pub(super) fn schemas() -> Json {
    let typed = |kind: &str, description: &str| json!({ "type": kind, "description": description });
    let text = |description| typed("string", description);
    let flag = |description| typed("boolean", description);
    let texts = |description| list_of(description, &json!({ "type": "string" }));
    let mut request = object(
        "The request to roll out a document.",
        &json!({
            "kind": { "enum": ["workflow", "flow", "pipeline"] },
            "name": reference("Name"),
            "version": nullable(text("The name of the version; the start of its hash by default.")),
            "document": typed("object", "A workflow document or a FlowMason pipeline."),
            "parameters": nullable(typed("object", "The input values of a flow.")),
            "selector": derived::<HostSelector>(),
            "options": derived::<RolloutOptions>(),
        }),
        &["version", "parameters", "selector", "options"],
    );
    request["additionalProperties"] = false.into();
    let placed = object(
        "",
        &json!({
            "name": reference("Name"), "status": text("The status of the flow."), "version": count("Its newest version."),
            "parts": count("The number of its parts."), "updated_parts": count("The number of parts that run that version."),
        }),
        &[],
    );
    let host = object(
        "",
        &json!({
            "id": text("The id of the host."),
            "url": nullable(text("The URL of its API.")),
            "status": { "enum": FleetHostStatus::ALL },
            "labels": typed("object", "Its labels."),
            "capabilities": texts("Its capabilities."),
            "is_draining": flag("Whether it takes nothing new."),
            "is_overloaded": flag("Whether more than 90 % of its CPU or memory is in use."),
            "functions": texts("What it serves: functions by name, and the other kinds as `KIND/NAME`."),
            "max_functions": nullable(count("The largest number of these that it takes.")),
            "load": typed("object", "Its load, with `cpu` and `memory` as shares."),
            "monitor": nullable(text("The health of the machine according to its monitor.")),
            "heartbeat_age_s": typed("number", "The seconds since the last contact."),
            "healthy": flag("Whether it is online and answers."),
            "is_flapping": flag("Whether its health has changed at least three times in ten minutes."),
            "advice": text("What an operator should do."),
        }),
        &[],
    );
    let step = object(
        "",
        &json!({
            "function": text("What moves."), "from": text("The host that gives it up."), "to": text("The host that takes it."),
        }),
        &[],
    );
    json!({
        "RolloutRequest": request,
        "Rollout": derived::<RolloutStatus>(),
        "Rollouts": object("All rollouts.", &json!({
            "rollouts": list_of("Ordered by kind and name.", &reference("Rollout")),
            "placed_flows": list_of("The placed flows, which `PUT /flows/{name}` updates part by part.", &placed),
            "unreadable": unreadable(),
        }), &["unreadable"]),
        "FleetHosts": object("The fleet.", &json!({ "hosts": list_of("The hosts.", &host) }), &[]),
        "FleetMoves": object("The result of rebalancing.", &json!({ "moves": list_of("The moves.", &step) }), &[]),
    })
}

/// Returns the schema of `T` without references.
fn derived<T: JsonSchema>() -> Json {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        (settings.inline_subschemas, settings.meta_schema) = (true, None);
    });
    settings.into_generator().into_root_schema_for::<T>().to_value()
}
