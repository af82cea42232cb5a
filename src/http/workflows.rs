//! Handlers that register, list, show and delete workflows.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{
    Error, Text,
    format::write,
    secrets::mask_json,
    workflow::{Dialect, Document, OpenInputs},
};
use kailash_nodes::pipeline::{self, Includes};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    access::Visibility::{ByWorkflow, WholeHost},
    audit::Audit,
    body::RequestBody,
    caller::Caller,
    path::{PathParams, parse_query},
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};
use crate::host::{
    caller_params::InputRights,
    keys::Scope::{self, Manage, Read},
    workflows::Version,
};

pub(super) const TOPIC: Topic =
    Topic { name: "workflows", description: "Registered workflows and their versions.", routes: &[routes] };

fn routes() -> Vec<Route> {
    vec![
        Route::get("/workflows", list).access(Read, ByWorkflow),
        Route::post("/workflows", register).access(Manage, ByWorkflow),
        Route::get("/workflows/{name}", get).access(Read, ByWorkflow),
        Route::put("/workflows/{name}", put).access(Manage, ByWorkflow),
        Route::delete("/workflows/{name}", delete).access(Manage, ByWorkflow),
        Route::get("/workflows/{name}/versions", versions).access(Read, ByWorkflow),
        Route::get("/workflows/{name}/schema", schema).access(Read, ByWorkflow),
        Route::post("/validate", validate).access(Manage, WholeHost).audit(Audit::Activity),
    ]
}

/// The query parameter that selects a workflow version.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct VersionQuery {
    version: Option<u32>,
}

/// The query parameters of `GET /workflows`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListWorkflowsQuery {
    after: Option<String>,
    limit: Option<usize>,
}

/// The default and the maximum number of workflows in a page.
const PAGE_LIMITS: (usize, usize) = (100, 1000);

async fn list(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<ListWorkflowsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let ListWorkflowsQuery { after, limit } = parse_query(params)?;
    let limit = limit.unwrap_or(PAGE_LIMITS.0);
    if limit == 0 || limit > PAGE_LIMITS.1 {
        let message = format!("the page size must be from 1 to {}", PAGE_LIMITS.1);
        return Err(Error::invalid("http.query", message).at("limit").into());
    }
    let workflows = &app.0.host.workflows;
    let is_after = |name: &Text| after.as_ref().is_none_or(|after| name.as_str() > after.as_str());
    let visible = workflows.names().into_iter().filter(|name| caller.can_see_workflow(name));
    let names: Vec<Text> = visible.filter(is_after).take(limit).collect();
    let mut summaries = Vec::with_capacity(names.len());
    for name in &names {
        // Skip a workflow that was deleted in the meantime.
        if let Ok(version) = workflows.newest(name) {
            summaries.push(summary_json(&version));
        }
    }
    let next = names.last().filter(|_| names.len() == limit);
    json_response(StatusCode::OK, &json!({ "workflows": summaries, "next": next }))
}

async fn register(State(app): State<App>, content: RequestBody) -> Result<Response, Problem> {
    register_document(&app, parse_document(&content)?).await
}

async fn put(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let mut document = parse_document(&content)?;
    if document.name.is_empty() {
        document.name = name.as_str().into();
    }
    if document.name != *name.as_str() {
        let message =
            format!("the document is named `{}`, which differs from the name in the path", document.name);
        return Err(Error::invalid("workflow.name", message).at("name").into());
    }
    register_document(&app, document).await
}

/// Reports the issues that registering the document would report, and stores nothing.
async fn validate(State(app): State<App>, content: RequestBody) -> Result<Response, Problem> {
    let (text, syntax) = content.document()?;
    let document = pipeline::read(text, syntax, &Includes::new());
    let built = document.and_then(|document| app.0.host.workflows.build(document));
    let issues = built.as_ref().map_or_else(|issues| issues.0.as_slice(), |workflow| workflow.warnings());
    json_response(StatusCode::OK, &json!({ "valid": built.is_ok(), "issues": issues }))
}

/// Reads a workflow document, or translates a pipeline. That cannot use other pipelines: the caller's key may not be
/// allowed to see them.
fn parse_document(content: &RequestBody) -> Result<Document, Problem> {
    let (text, syntax) = content.document()?;
    Ok(pipeline::read(text, syntax, &Includes::new())?)
}

async fn register_document(app: &App, document: Document) -> Result<Response, Problem> {
    let workflows = &app.0.host.workflows;
    let workflow = workflows.build(document)?;
    let (version, is_new) = workflows.register(workflow).await?;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = json_response(status, &detail_json(&version)?)?;
    let location = format!("/workflows/{}?version={}", version.workflow.name(), version.number);
    if let (true, Ok(location)) = (is_new, HeaderValue::try_from(location)) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}

async fn get(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &detail_json(&find_version(&app, &name, parse_query(params)?)?)?)
}

async fn versions(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let versions = app.0.host.workflows.versions(&name)?;
    let summaries: Vec<Json> = versions.iter().map(summary_json).collect();
    json_response(StatusCode::OK, &json!({ "versions": summaries }))
}

/// Returns the input schema. A key that executes gets only the inputs that it may set.
/// The schema of declared outputs is under `$defs`, where it has no effect on a client that validates inputs.
async fn schema(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let workflow = find_version(&app, &name, parse_query(params)?)?.workflow;
    let only_open = caller.allows(Scope::Execute) && caller.input_rights(&app.0.config) == InputRights::Open;
    let mut schema = if only_open { OpenInputs::of(&workflow).schema() } else { workflow.input_schema() };
    if workflow.outputs().is_some() {
        schema["$defs"] = json!({ "outputs": subschema(workflow.output_schema()) });
    }
    json_response(StatusCode::OK, &schema)
}

async fn delete(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    app.0.host.workflows.remove(&name, parse_query(params)?.version).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) fn find_version(app: &App, name: &str, params: VersionQuery) -> Result<Version, Problem> {
    let workflows = &app.0.host.workflows;
    Ok(match params.version {
        Some(version) => workflows.version(name, version)?,
        None => workflows.newest(name)?,
    })
}

/// Removes `$schema`, which only the root of a JSON Schema may have.
pub(super) fn subschema(mut schema: Json) -> Json {
    if let Some(fields) = schema.as_object_mut() {
        fields.remove("$schema");
    }
    schema
}

fn summary_json(version: &Version) -> Json {
    let workflow = &version.workflow;
    json!({
        "name": workflow.name(), "version": version.number, "registered": version.registered,
        "nodes": workflow.nodes().len(), "connections": workflow.edges().len(),
        "fingerprint": format!("{:032x}", workflow.fingerprint()),
    })
}

fn detail_json(version: &Version) -> Result<Json, Problem> {
    let mut body = summary_json(version);
    let document = write(version.workflow.document(), Dialect::Own)?;
    body["document"] = serde_json::to_value(&document).map_err(|error| Error::internal(error.to_string()))?;
    mask_json(&mut body["document"]);
    body["warnings"] = version.workflow.warnings().iter().map(|warning| warning.message.clone()).collect();
    Ok(body)
}
