//! Assembles the OpenAPI document and serves it.

use axum::{Extension, extract::State, http::StatusCode, response::Response};
use serde_json::{Map as JsonMap, Value as Json, json};

use super::{
    super::{caller::Caller, problem::Problem, run_response::json_response, state::App},
    artifacts, cluster, data, data_schemas, device, device_schemas, events, execute, flows, functions,
    migrations, monitor, nodes, placement, runs, schedules, schemas, system, workflow_operations, workflows,
};
#[cfg(feature = "sql")]
use super::{hub, hub_schemas};
use crate::{
    host::{config::FailedRunStatus, keys::Scope},
    http::route::{Route, Topic},
};

pub(in crate::http) const TOPIC: Topic = Topic { routes: &[routes], ..crate::http::system::TOPIC };

fn routes() -> Vec<Route> {
    vec![Route::get("/openapi.json", serve).open()]
}

const API_DESCRIPTION: &str = "\
Register, execute and monitor workflows.

Every error response is a problem (RFC 9457) with a stable `code`. An unknown path returns 404, and an unsupported method \
returns 405 with `Allow`. `HEAD` is supported wherever `GET` is. Malformed HTTP and request heads of more than 64 KiB \
are rejected before they reach the API, without a problem body.

A host on a loopback address needs no key until the first one is created; on any other address it always does. A key is \
sent as `Authorization: Bearer KEY` or as `X-API-Key: KEY`, and has scopes: `read` (view), `execute` (execute registered \
workflows, signal, cancel, acknowledge alerts, change entries and leases of the cluster, write entries of collections) and `manage` (change workflows, \
execute documents sent with a request, delete runs, migrate workloads, define collections, change the membership of the cluster). A key without `manage` sets only \
those inputs of a workflow that its document leaves open. A \
request with an invalid key is rejected on every path. So are cross-origin requests and requests whose Host header \
does not name this host.";

/// `GET /openapi.json`: needs no key. Callers with the scope `read` also get the operations of workflows that declare
/// their inputs or outputs.
pub(in crate::http) async fn serve(
    caller: Option<Extension<Caller>>,
    State(app): State<App>,
) -> Result<Response, Problem> {
    let mut document = document(app.0.guard.key_needed(&app.0.host.keys), app.0.config.failed_run_status);
    match app.0.host.device {
        Some(_) => device::extend_shared_operations(&mut document),
        None => device::remove_from(&mut document),
    }
    if let Some(Extension(caller)) = caller.filter(|caller| caller.allows(Scope::Read)) {
        workflow_operations::add_operations(&mut document, &app.0.host.workflows, &caller);
    }
    json_response(StatusCode::OK, &document)
}

/// Builds the document. Unless `key_needed` is set, it marks the API key as optional.
pub(super) fn document(key_needed: bool, on_failure: FailedRunStatus) -> Json {
    let mut paths = merge_objects([
        system::paths(),
        nodes::paths(),
        workflows::paths(),
        execute::paths(on_failure),
        runs::paths(),
        flows::paths(),
        functions::paths(),
        schedules::paths(),
        placement::paths(),
        super::rollouts::paths(),
        migrations::paths(),
        data::paths(),
        artifacts::paths(),
        monitor::paths(),
        events::paths(),
        cluster::paths(),
        device::paths(),
        #[cfg(feature = "sql")]
        hub::hub_paths(),
        #[cfg(feature = "sql")]
        hub::device_paths(),
        #[cfg(feature = "sql")]
        hub::entry_paths(),
        #[cfg(feature = "sql")]
        hub::uplink_paths(),
    ]);
    if !key_needed {
        paths.values_mut().for_each(make_key_optional);
    }
    let schemas = merge_objects([
        schemas::schemas(),
        system::schemas(),
        nodes::schemas(),
        workflows::schemas(),
        execute::schemas(),
        runs::schemas(),
        flows::schemas(),
        functions::schemas(),
        schedules::schemas(),
        placement::schemas(),
        super::rollouts::schemas(),
        migrations::schemas(),
        data_schemas::collection_schemas(),
        data_schemas::entry_schemas(),
        artifacts::schemas(),
        monitor::schemas(),
        events::schemas(),
        cluster::schemas(),
        device_schemas::schemas(),
        #[cfg(feature = "sql")]
        hub_schemas::device_schemas(),
        #[cfg(feature = "sql")]
        hub_schemas::history_schemas(),
        #[cfg(feature = "sql")]
        hub_schemas::pipeline_schemas(),
    ]);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Kailash", "version": env!("CARGO_PKG_VERSION"), "summary": "The HTTP API of a Kailash host.",
            "description": API_DESCRIPTION, "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/" }],
        "tags": [
            { "name": "workflows", "description": "Registered workflows and their versions." },
            { "name": "execute", "description": "Starting runs." },
            { "name": "runs", "description": "The status, outputs and control of runs." },
            { "name": "flows", "description": "Streaming workflows that the host keeps running." },
            { "name": "schedules", "description": "Runs of workflows and functions at set times." },
            { "name": "functions", "description": "WebAssembly and Python functions that hosts serve by name." },
            { "name": "placement", "description": "The hosts of the cluster, and why a node runs on one of them." },
            { "name": "rollouts", "description": "Bringing versions to many hosts, and the hosts that get them." },
            { "name": "migrations", "description": "Moving nodes of flows, runs, data sets and models to another host." },
            { "name": "artifacts", "description": "Files by the hash of their content, with resumable transfers." },
            { "name": "data", "description": "Collections whose replicas take writes on every host, with their entries and conflicts." },
            { "name": "hub", "description": "The devices of a hub, with their results, entries and pipelines." },
            { "name": "uplink", "description": "The routes that devices call on their hub, with a device key instead of an API key." },
            { "name": "device", "description": "The pipelines, results, settings and sync of a device, with the routes of FlowMason Edge. Problems repeat `detail` as `error`." },
            { "name": "monitor", "description": "Samples, edge health and alerts." },
            { "name": "events", "description": "Live events of runs." },
            { "name": "cluster", "description": "Cluster members, the replicated map, leases and the stream of changes." },
            { "name": "nodes", "description": "The node types that documents may use." },
            { "name": "system", "description": "Health, readiness, metrics and security findings of the host." },
        ],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": schemas::responses(),
            "securitySchemes": {
                "bearer": {
                    "type": "http", "scheme": "bearer", "description": "An API key: `kailash keys add NAME`.",
                },
                "device": { "type": "http", "scheme": "bearer", "description": "The key of a device. `X-API-Key` works, too." },
                "key": { "type": "apiKey", "in": "header", "name": "X-API-Key", "description": "An API key, sent in this header instead of `Authorization`." },
            },
        },
    })
}

/// Marks the API key as optional on each operation of `path` that takes one.
fn make_key_optional(path: &mut Json) {
    for operation in path.as_object_mut().into_iter().flat_map(JsonMap::values_mut) {
        if let Some(requirements) =
            operation["security"].as_array_mut().filter(|all| all.iter().any(|one| one["bearer"].is_array()))
        {
            requirements.push(json!({}));
        }
    }
}

fn merge_objects(parts: impl IntoIterator<Item = Json>) -> JsonMap<String, Json> {
    let parts = parts.into_iter().filter_map(|part| match part {
        Json::Object(part) => Some(part),
        _ => None,
    });
    parts.flatten().collect()
}
