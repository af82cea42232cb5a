//! The whole document, and how it is answered.

use axum::{Extension, extract::State, http::StatusCode, response::Response};
use serde_json::{Map as JsonMap, Value as Json, json};

use super::{
    super::{answer::json_answer, app::App, caller::Caller, problem::Problem},
    cluster, declared, events, execute, flows, monitor, nodes, runs, schemas, system, workflows,
};
use crate::host::keys::Scope;

const ABOUT: &str = "\
Workflows are registered, executed and watched here.

Every refusal is a problem (RFC 9457) with a stable `code`. An unknown path is answered with 404, a method that a path \
does not take with 405 and `Allow`; `HEAD` is taken wherever `GET` is. What is no HTTP, or has a head of more than 64 KiB, \
is refused before it reaches the API, without a problem.

A host on a loopback address needs no key until the first one is made; on any other address it always does. A key is \
sent as `Authorization: Bearer KEY` or as `X-API-Key: KEY`, and has scopes: `read` (look), `execute` (execute registered \
workflows, signal, cancel, acknowledge alerts, change entries and leases of the cluster) and `manage` (change workflows, \
execute documents that come with a request, forget runs, say who takes part in the cluster). A key without `manage` sets only \
those inputs of a workflow that its document leaves open. A \
request with a wrong key is refused on every path. So is one that calls the host by a name that it does not have, or that \
a page of another origin sent.";

/// `GET /openapi.json`: for anybody. Callers who may read also get the workflows that declare their inputs.
pub(in crate::http) async fn answer(
    caller: Option<Extension<Caller>>,
    State(app): State<App>,
) -> Result<Response, Problem> {
    let mut document = document(app.0.guard.key_needed(&app.0.host.keys));
    if let Some(Extension(caller)) = caller.filter(|caller| caller.allows(Scope::Read)) {
        declared::add(&mut document, &app.0.host.workflows, &caller);
    }
    json_answer(StatusCode::OK, &document)
}

/// The document of a host, which may ask for a key.
pub(super) fn document(key_needed: bool) -> Json {
    let mut paths = merged([
        system::paths(),
        nodes::paths(),
        workflows::paths(),
        execute::paths(),
        runs::paths(),
        flows::paths(),
        monitor::paths(),
        events::paths(),
        cluster::paths(),
    ]);
    if !key_needed {
        paths.values_mut().for_each(without_key);
    }
    let schemas = merged([
        schemas::schemas(),
        system::schemas(),
        nodes::schemas(),
        workflows::schemas(),
        execute::schemas(),
        runs::schemas(),
        flows::schemas(),
        monitor::schemas(),
        events::schemas(),
        cluster::schemas(),
    ]);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Kailash", "version": env!("CARGO_PKG_VERSION"), "summary": "The API of a host of workflows.",
            "description": ABOUT, "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/" }],
        "tags": [
            { "name": "workflows", "description": "Registered workflows and their versions." },
            { "name": "execute", "description": "Beginning runs." },
            { "name": "runs", "description": "Runs: how they stand, what they gave, what can be done with them." },
            { "name": "flows", "description": "Workflows that run without end, and that the host keeps running." },
            { "name": "monitor", "description": "What was measured, how edges are, and what is wrong." },
            { "name": "events", "description": "What happens in runs, as it happens." },
            { "name": "cluster", "description": "The hosts that act together: members, replicated map, leases, what changes." },
            { "name": "nodes", "description": "The node types that documents may use." },
            { "name": "system", "description": "The host itself." },
        ],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": schemas::responses(),
            "securitySchemes": {
                "bearer": {
                    "type": "http", "scheme": "bearer", "description": "An API key: `kailash keys add NAME`.",
                },
                "key": { "type": "apiKey", "in": "header", "name": "X-API-Key", "description": "The same." },
            },
        },
    })
}

/// Says of each operation that needs a key that it does without one, too.
fn without_key(path: &mut Json) {
    for operation in path.as_object_mut().into_iter().flat_map(JsonMap::values_mut) {
        if let Some(ways) = operation["security"].as_array_mut().filter(|ways| !ways.is_empty()) {
            ways.push(json!({}));
        }
    }
}

fn merged(parts: impl IntoIterator<Item = Json>) -> JsonMap<String, Json> {
    let parts = parts.into_iter().filter_map(|part| match part {
        Json::Object(part) => Some(part),
        _ => None,
    });
    parts.flatten().collect()
}
