//! Handlers that list the host's node types and their schemas.

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::{
    RegisteredType,
    node::{Input, Output},
};
use serde_json::{Value as Json, json};

use super::{
    access::Visibility::ByWorkflow,
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};
use crate::host::keys::Scope::Read;

pub(super) const TOPIC: Topic =
    Topic { name: "nodes", description: "The node types that documents may use.", routes: &[routes] };

fn routes() -> Vec<Route> {
    vec![
        Route::get("/nodes", list).access(Read, ByWorkflow),
        Route::get("/nodes/{type}", get).access(Read, ByWorkflow),
    ]
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    let types = app.0.host.workflows.registry().types();
    let summaries: Vec<Json> = types.iter().map(|registered| summary_json(registered)).collect();
    json_response(StatusCode::OK, &json!({ "nodes": summaries }))
}

async fn get(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let registered = app.0.host.workflows.registry().get(&name)?;
    let spec = registered.spec();
    let mut body = summary_json(registered);
    body["inputs"] = spec.ports.inputs.iter().map(input_json).collect();
    body["outputs"] = spec.ports.outputs.iter().map(output_json).collect();
    body["schema"] = registered.schema().clone();
    json_response(StatusCode::OK, &body)
}

fn summary_json(registered: &RegisteredType) -> Json {
    let spec = registered.spec();
    json!({
        "type": spec.name, "category": spec.category, "summary": spec.summary, "effect": spec.effect,
        "aliases": spec.aliases, "version": spec.version,
    })
}

fn input_json(input: &Input) -> Json {
    json!({
        "name": input.name, "kind": input.kind.to_string(), "required": input.required, "default": input.default,
        "streams": input.streams, "description": input.doc,
    })
}

fn output_json(output: &Output) -> Json {
    json!({
        "name": output.name, "kind": output.kind.to_string(), "streams": output.streams, "description": output.doc,
    })
}
