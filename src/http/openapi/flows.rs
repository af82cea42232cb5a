//! OpenAPI operations and schemas for flows.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, json_content, list_of, nullable, object, reference},
    placement::place_section,
    schemas::{count, time},
    workflows::{ROLLED_OUT, name_parameter},
};
use crate::host::keys::Scope;

const NOT_FOUND: &str = "There is no such flow.";

pub(super) fn paths() -> Json {
    let manage = |id, summary| OperationBuilder::new(Scope::Manage, id, "flows", summary);
    let list = OperationBuilder::new(Scope::Read, "listFlows", "flows", "List flows, ordered by name")
        .response(200, "The flows.", json_content("Flows"));
    let get =
        OperationBuilder::new(Scope::Read, "getFlow", "flows", "Get the status of a flow and its nodes")
            .parameters([name_parameter()])
            .response(200, "The flow.", json_content("Flow"))
            .error_response(404, NOT_FOUND);
    let deploy = manage("deployFlow", "Deploy a registered workflow as a flow")
        .description("A running flow is updated. If its links are unchanged, only the changed nodes restart; otherwise the whole flow does. Items in durable links are preserved. The flow starts whenever the host starts.\n\nWith `place` in the request or in the document, the cluster places the nodes on its hosts, and every member serves the flow. Such a flow is updated part by part, and its nodes and links cannot change.")
        .parameters([name_parameter()])
        .body(json!({ "application/json": {
            "schema": reference("WantedFlow"), "example": { "parameters": { "read": { "file_path": "today.jsonl" } } },
        }}))
        .response(200, "The flow was started.", json_content("Flow"))
        .error_response(404, "There is no such workflow or version.")
        .error_response(409, "The workflow cannot run as a flow with these parameters or hosts, other durable links still hold items, or a rollout owns the name. A placed flow is refused without a cluster (`place.no_cluster`), if no host satisfies its rules, or if the name belongs to a flow of this host, and the reverse (`flow.placed`).");
    let links = OperationBuilder::unauthenticated("openLinks", "flows", "Open the links of a flow to another host")
        .description("Used by the other hosts of the flow, which authenticate with its secret and use a dedicated protocol.")
        .parameters([name_parameter()])
        .empty_response(101, "The connection was upgraded to `kailash-flow`.")
        .error_response(404, "No flow with this name has this secret.")
        .error_response(422, "The request is not an upgrade to the protocol `kailash-flow`.");
    let change = |id, summary| {
        manage(id, summary)
            .parameters([name_parameter()])
            .response(200, "The new status of the flow.", json_content("Flow"))
            .error_response(404, NOT_FOUND)
            .error_response(409, "The flow can no longer be started.")
    };
    let remove = manage("removeFlow", "Stop a flow and delete it, including the items in its durable links")
        .parameters([name_parameter()])
        .empty_response(204, "The flow was deleted.")
        .error_response(404, NOT_FOUND)
        .error_response(409, ROLLED_OUT);
    json!({
        "/flows": { "get": Json::from(list) },
        "/flows/{name}": { "get": Json::from(get), "put": Json::from(deploy), "delete": Json::from(remove) },
        "/flows/{name}/links": { "get": Json::from(links) },
        "/flows/{name}/stop": { "post": Json::from(change("stopFlow", "Stop a flow until it is restarted")) },
        "/flows/{name}/restart": { "post": Json::from(change("restartFlow", "Restart a flow, or start a stopped one")) },
    })
}

pub(super) fn schemas() -> Json {
    let summary = json!({
        "name": reference("Name"),
        "version": { "type": "integer", "minimum": 1, "description": "The version of the workflow." },
        "status": { "enum": ["running", "ended", "stopped", "failed"] },
        "since": time("When the flow entered this status."),
        "restarts": count("The number of restarts after a failure."),
        "note": { "type": ["string", "null"], "description": "The latest entry of the flow's log." },
        "placed": { "const": true, "description": "Present if the cluster places the nodes." },
        "hosts": {
            "type": "object", "additionalProperties": { "type": "string" },
            "description": "In a placed flow, the id of the host of each node. Otherwise the nodes that run on other hosts, each with the URL of its host.",
        },
        "parts": list_of("The parts of a placed flow, ordered by name.", &reference("FlowPart")),
    });
    let text = |description: &str| json!({ "type": "string", "description": description });
    let mut details = summary.clone();
    details["results"] = json!({ "type": "object", "description": "The declared outputs, or else the outputs by node and output name, if the flow has ended." });
    details["nodes"] = json!({ "type": "array", "items": reference("FlowNode") });
    details["notes"] = json!({
        "type": "array", "description": "The log of the flow, oldest entry first.",
        "items": object("", &json!({ "at": time("The time of the entry."), "what": { "type": "string" } }), &[]),
    });
    let age = |quantile: &str| json!({ "type": "number", "description": format!("The age of items when the node receives them, in ms: {quantile}") });
    json!({
        "WantedFlow": {
            "type": "object", "additionalProperties": false,
            "properties": {
                "version": { "type": "integer", "minimum": 1, "maximum": u32::MAX, "description": "The version of the workflow; the latest by default." },
                "parameters": { "type": "object", "description": "Input values, by node or for all nodes that have the input." },
                "hosts": {
                    "type": "object", "additionalProperties": { "type": "string" },
                    "description": "The nodes that run on other hosts, each with the URL of its host, or `redis` to connect through the configured Redis.",
                },
                "place": place_section("Placement rules by node or `*`, which override those of the document; `{}` places automatically. It excludes `hosts` and `isolate`."),
                "isolate": { "enum": ["process", null], "description": "Whether each node runs in a separate process." },
                "secret": {
                    "type": "string",
                    "description": "The secret that all hosts of the flow share. A flow on several hosts needs at least 32 characters.",
                },
            },
        },
        "Flows": object("All flows.", &json!({ "flows": { "type": "array", "items": reference("FlowGlance") } }), &[]),
        "FlowGlance": object("The summary of a flow.", &summary, &["placed", "hosts", "parts"]),
        "Flow": object("A flow.", &details, &["placed", "parts"]),
        "FlowPart": object("The unit of placement: one node, or the nodes of a cycle.", &json!({
            "name": text("The id of its first node."),
            "nodes": list_of("The ids of its nodes.", &json!({ "type": "string" })),
            "host": nullable(text("The host that owns it, once it is placed.")),
            "status": { "enum": ["pending", "starting", "running", "stopped", "ended", "failed", "unreachable"] },
            "epoch": count("The number of its starts, which is its fencing token."),
            "version": nullable(count("The version of the flow that it runs.")),
            "standbys": {
                "type": "object", "additionalProperties": { "enum": ["in_sync", "joining", "failed"] },
                "description": "The hosts with a standby copy. Only one that is in sync can take over.",
            },
            "moving_to": nullable(text("The host that a migration moves it to.")),
            "state_bytes": count("The size of its stored state and durable links."),
            "error": nullable(text("Why it does not run.")),
        }), &[]),
        "FlowNode": object("The statistics of one node of a flow.", &json!({
            "node": { "type": "string" },
            "taken": count("The number of items received."),
            "given": count("The number of items emitted."),
            "missed": count("The number of items dropped: newer ones arrived while the node was busy, or their counterparts at other inputs never arrived."),
            "failed": count("The number of items on which the node failed."),
            "waiting": count("The number of items queued for the node."),
            "age_p50_ms": age("the median."),
            "age_p99_ms": age("the 99th percentile."),
            "ended": { "type": "boolean" },
            "error": { "type": ["string", "null"], "description": "The last error of the node." },
        }), &[]),
    })
}
