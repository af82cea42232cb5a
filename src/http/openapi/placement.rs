//! OpenAPI operations and schemas for the directory of hosts and for placement.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, json_content, list_of, nullable, object, reference},
    schemas::count,
};
use crate::host::keys::Scope;

/// The description of status 409 on routes that need a cluster.
pub(super) const NO_CLUSTER: &str = "The host has no `[cluster]` section (`place.no_cluster`).";

pub(super) fn paths() -> Json {
    let read = |id, summary| OperationBuilder::new(Scope::Read, id, "placement", summary);
    let hosts = read("listHosts", "List the hosts that placement chooses from, ordered by id")
        .description("These are the members of the cluster and the hosts that discovery has found. A host without a cluster lists itself.")
        .response(200, "The hosts.", json_content("Hosts"));
    let explain = read("explainPlacement", "Explain where the nodes of a flow would run")
        .description("Nothing is deployed or moved. A document or `parameters` also need the scope `manage`.")
        .body(json!({ "application/json": {
            "schema": reference("PlacementQuestion"),
            "example": { "workflow": "add", "place": { "*": { "zones": ["gdpr"] } } },
        }}))
        .response(200, "The verdict on each host for each part.", json_content("Placement"))
        .error_response(404, "There is no such workflow, version or placed flow.")
        .error_response(409, &format!("{NO_CLUSTER} Or the workflow cannot run as a flow."));
    json!({ "/hosts": { "get": Json::from(hosts) }, "/placement": { "post": Json::from(explain) } })
}

/// Returns the schema of a `place` section in a request.
pub(super) fn place_section(description: &str) -> Json {
    json!({
        "type": ["object", "null"], "description": description, "additionalProperties": reference("DocumentPlaceRules"),
    })
}

pub(super) fn schemas() -> Json {
    let text = |description: &str| json!({ "type": "string", "description": description });
    let number = |description: &str| json!({ "type": "number", "description": description });
    let texts = |description: &str| list_of(description, &json!({ "type": "string" }));
    let map_of = |kind: &str, description: &str| json!({ "type": "object", "description": description, "additionalProperties": { "type": kind } });
    let location = json!({ "latitude": number("Degrees north."), "longitude": number("Degrees east.") });
    json!({
        "Hosts": object("The directory of hosts.", &json!({ "hosts": list_of("The hosts.", &reference("Host")) }), &[]),
        "Host": object("A host, as its `[identity]` describes it, with its load.", &json!({
            "id": text("The id of the host."),
            "url": nullable(text("The URL of its API, if it is known.")),
            "member": { "type": "boolean", "description": "Whether it belongs to the cluster. Only members run placed flows." },
            "unavailable": nullable(text("Why it takes no workloads now, such as `offline`.")),
            "maintenance": { "type": "boolean", "description": "Whether it is in maintenance, and gives up its workloads." },
            "labels": map_of("string", "Its labels."),
            "region": nullable(text("Its region.")),
            "location": nullable(object("Its position.", &location, &[])),
            "zones": texts("The compliance zones that it is in."),
            "capabilities": texts("Its capabilities."),
            "capacity": map_of("number", "The resources that workloads may reserve."),
            "reserved": map_of("number", "The resources that its workloads have reserved."),
            "gpu_type": nullable(text("The model of its GPUs.")),
            "cost_per_hour": nullable(number("The cost of using it for an hour.")),
            "workloads": texts("The parts of flows that it runs, as `FLOW/NODE`."),
            "load": reference("HostLoad"),
        }), &[]),
        "HostLoad": object("Recent measurements of a host. A value that was not measured is null.", &json!({
            "cpu": nullable(number("The share of the CPU time that is in use, from 0 to 1.")),
            "memory": nullable(number("The share of the memory that is in use.")),
            "error_rate": nullable(number("The share of the work that fails.")),
            "failed_checks": count("The number of consecutive health checks that it has failed."),
            "free_disk_bytes": nullable(count("The free space on the disk of its data folder.")),
            "round_trips_ms": map_of("number", "The round-trip time to each other host."),
        }), &[]),
        "PlacementQuestion": {
            "description": "What to place: a workflow as if it were deployed now, or the parts of a placed flow.",
            "oneOf": [
                {
                    "type": "object", "additionalProperties": false, "required": ["workflow"],
                    "properties": {
                        "workflow": { "anyOf": [reference("Name"), reference("AnyDocument")] },
                        "version": { "type": ["integer", "null"], "minimum": 1, "maximum": u32::MAX, "description": "The version of a registered workflow; the latest by default." },
                        "parameters": { "type": ["object", "null"], "description": "Input values, as in a deployment." },
                        "place": place_section("Rules by node or `*`, which override those of the document."),
                    },
                },
                {
                    "type": "object", "additionalProperties": false, "required": ["flow"],
                    "properties": { "flow": reference("Name") },
                },
            ],
        },
        "Placement": object("The placement of a flow.", &json!({
            "name": text("The name of the flow."),
            "parts": list_of("The parts, ordered by name.", &reference("PartPlacement")),
        }), &[]),
        "PartPlacement": object("The placement of one node, or of the nodes of a cycle.", &json!({
            "name": text("The id of the part's first node."),
            "host": nullable(text("The host that runs the part of a placed flow now.")),
            "chosen": nullable(text("The best host, or null if all are rejected.")),
            "hosts": list_of("The eligible hosts, the best first, and then the rejected ones.", &reference("HostVerdict")),
        }), &[]),
        "HostVerdict": object("Why a host was chosen or rejected.", &json!({
            "host": text("The id of the host."),
            "score": nullable(number("The total score from 0 to 1, or null if the host is rejected. Higher is better.")),
            "scores": list_of("The parts of the score.", &object("", &json!({
                "name": text("The name, such as `latency`."),
                "score": number("The score from 0 to 1."),
                "weight": number("Its share of the total."),
                "reason": text("The facts behind it."),
            }), &[])),
            "rejections": list_of("The hard rules that the host breaks.", &object("", &json!({
                "rule": text("The rule, such as `zones`."),
                "reason": text("What the host lacks."),
            }), &[])),
        }), &[]),
    })
}
