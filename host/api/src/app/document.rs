//! Assembles the OpenAPI document from the declarations of the routes, and serves it.

use axum::{Extension, extract::State, http::StatusCode, response::Response};
use kailash_host_base::keys::Scope;
use serde_json::{Map as JsonMap, Value as Json, json};

use super::{topics, workflow_operations};
#[cfg(feature = "sql")]
use crate::access::DeviceCredential;
use crate::{
    access::Access,
    caller::Caller,
    openapi::{HostProfile, Operation, remove, shared_components, shared_responses},
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
    system,
};

pub(super) const TOPIC: Topic = Topic { routes: &[routes], ..system::TOPIC };

fn routes() -> Vec<Route> {
    vec![Route::get("/openapi.json", serve).open().describe(|api| {
        let schema = json!({ "type": "object", "required": ["openapi", "info", "paths"] });
        api.named("openapi", "Get this OpenAPI document")
            .description(
                "The scope `read` adds an operation for each workflow that declares inputs or outputs.",
            )
            .returns_as(200, "The document, OpenAPI 3.1.", "application/json", schema)
    })]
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

async fn serve(caller: Option<Extension<Caller>>, State(app): State<App>) -> Result<Response, Problem> {
    let host = &app.0.host;
    let profile =
        HostProfile { is_device: host.device.is_some(), failed_run_status: app.0.config.failed_run_status };
    let mut document = app.0.openapi.get_or_init(|| document(profile)).clone();
    if !app.0.guard.key_needed(&host.keys) {
        make_key_optional(&mut document);
    }
    if let Some(Extension(caller)) = caller.filter(|caller| caller.allows(Scope::Read)) {
        workflow_operations::add_operations(&mut document, &host.workflows, &caller);
    }
    json_response(StatusCode::OK, &document)
}

pub(super) fn document(host: HostProfile) -> Json {
    let mut components = shared_components();
    let mut paths = json!({});
    let mut tags = Vec::new();
    for topic in topics(host.is_device) {
        tags.push(json!({ "name": topic.name, "description": topic.description }));
        for route in topic.all_routes() {
            let json = base_operation(topic.name, route.access);
            let operation = (route.describe)(Operation { json, components, host });
            components = operation.components;
            // OpenAPI has no notation for a parameter that may contain slashes.
            paths[route.path.replace("{*", "{")][route.method.as_str().to_lowercase()] = operation.json;
        }
    }
    tags.dedup();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Kailash", "version": env!("CARGO_PKG_VERSION"), "summary": "The HTTP API of a Kailash host.",
            "description": API_DESCRIPTION, "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "/" }],
        "tags": tags,
        "paths": paths,
        "components": {
            "schemas": components.0,
            "responses": shared_responses(),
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

/// Returns what follows from the access of a route: its security, and the errors of the guard.
fn base_operation(tag: &str, access: Access) -> Json {
    let response = |name: &str| json!({ "$ref": format!("#/components/responses/{name}") });
    let mut operation = json!({
        "tags": [tag], "security": [], "parameters": [],
        "responses": {
            "401": response("Unauthorized"), "403": response("Forbidden"), "429": response("TooMany"),
            "500": response("Defect"), "503": response("Unavailable"),
        },
    });
    match access {
        Access::Key(scope, _) => {
            let scope = scope.as_str();
            operation["security"] = json!([{ "bearer": [scope] }, { "key": [scope] }]);
            operation["description"] = format!("Scope: `{scope}`.").into();
        }
        Access::Probe => {
            remove(&mut operation["responses"], "401");
            remove(&mut operation["responses"], "429");
        }
        #[cfg(feature = "sql")]
        Access::Device(DeviceCredential::Key) => operation["security"] = json!([{ "device": [] }]),
        _ => {}
    }
    operation
}

/// Marks the API key as optional on each operation that takes one.
pub(super) fn make_key_optional(document: &mut Json) {
    let paths = document["paths"].as_object_mut().into_iter().flat_map(JsonMap::values_mut);
    for operation in paths.filter_map(Json::as_object_mut).flat_map(JsonMap::values_mut) {
        if let Json::Array(requirements) = &mut operation["security"]
            && requirements.iter().any(|requirement| requirement["bearer"].is_array())
        {
            requirements.push(json!({}));
        }
    }
}
