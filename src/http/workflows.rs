//! Workflows: registered, listed, shown, deleted.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{
    Error, Text,
    format::{read, write},
    secrets::mask_json,
    workflow::{Dialect, Document, OpenInputs},
};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    answer::json_answer,
    app::App,
    body::Content,
    caller::{Manager, Reader},
    path::Path,
    problem::Problem,
};
use crate::host::{caller_params::InputRights, keys::Scope, workflows::Version};

/// Which version is asked for.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Which {
    version: Option<u32>,
}

/// Which part of the list is asked for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Part {
    after: Option<String>,
    limit: Option<usize>,
}

/// How many workflows a page has, if the client does not say, and at most.
const PAGE: (usize, usize) = (100, 1000);

pub(super) fn query<T>(query: Result<Query<T>, QueryRejection>) -> Result<T, Problem> {
    match query {
        Ok(Query(query)) => Ok(query),
        Err(error) => Err(Error::invalid("http.query", error.body_text()).into()),
    }
}

/// `GET /workflows`
pub(super) async fn list(
    Reader { 0: caller }: Reader,
    State(app): State<App>,
    part: Result<Query<Part>, QueryRejection>,
) -> Result<Response, Problem> {
    let Part { after, limit } = query(part)?;
    let limit = limit.unwrap_or(PAGE.0);
    if limit == 0 || limit > PAGE.1 {
        let message = format!("a page has 1 to {} workflows", PAGE.1);
        return Err(Error::invalid("http.query", message).at("limit").into());
    }
    let workflows = &app.0.host.workflows;
    let behind = |name: &Text| after.as_ref().is_none_or(|after| name.as_str() > after.as_str());
    let visible = workflows.names().into_iter().filter(|name| caller.sees_workflow(name));
    let names: Vec<Text> = visible.filter(behind).take(limit).collect();
    let mut told = Vec::with_capacity(names.len());
    for name in &names {
        // One that was deleted meanwhile is left out.
        if let Ok(version) = workflows.newest(name) {
            told.push(glance(&version));
        }
    }
    let next = names.last().filter(|_| names.len() == limit);
    json_answer(StatusCode::OK, &json!({ "workflows": told, "next": next }))
}

/// `POST /workflows`
pub(super) async fn register(
    _: Manager,
    State(app): State<App>,
    content: Content,
) -> Result<Response, Problem> {
    kept(&app, document(&content)?).await
}

/// `PUT /workflows/{name}`
pub(super) async fn put(
    _: Manager,
    State(app): State<App>,
    Path(name): Path<String>,
    content: Content,
) -> Result<Response, Problem> {
    let mut document = document(&content)?;
    if document.name.is_empty() {
        document.name = name.as_str().into();
    }
    if document.name != *name.as_str() {
        let message = format!("the document is called `{}`", document.name);
        return Err(Error::invalid("workflow.name", message).at("name").into());
    }
    kept(&app, document).await
}

fn document(content: &Content) -> Result<Document, Problem> {
    let (text, syntax) = content.document()?;
    Ok(read(text, syntax)?)
}

async fn kept(app: &App, document: Document) -> Result<Response, Problem> {
    let workflows = &app.0.host.workflows;
    let workflow = workflows.build(document)?;
    let (version, new) = workflows.register(workflow).await?;
    let status = if new { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = json_answer(status, &shown(&version)?)?;
    let place = format!("/workflows/{}?version={}", version.workflow.name(), version.number);
    if let (true, Ok(place)) = (new, HeaderValue::try_from(place)) {
        response.headers_mut().insert(header::LOCATION, place);
    }
    Ok(response)
}

/// `GET /workflows/{name}`
pub(super) async fn one(
    _: Reader,
    State(app): State<App>,
    Path(name): Path<String>,
    which: Result<Query<Which>, QueryRejection>,
) -> Result<Response, Problem> {
    json_answer(StatusCode::OK, &shown(&found(&app, &name, query(which)?)?)?)
}

/// `GET /workflows/{name}/versions`
pub(super) async fn versions(
    _: Reader,
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let versions = app.0.host.workflows.versions(&name)?;
    let told: Vec<Json> = versions.iter().map(glance).collect();
    json_answer(StatusCode::OK, &json!({ "versions": told }))
}

/// `GET /workflows/{name}/schema`: what may be given to a run; for a key that executes, what it may set.
pub(super) async fn schema(
    Reader { 0: caller }: Reader,
    State(app): State<App>,
    Path(name): Path<String>,
    which: Result<Query<Which>, QueryRejection>,
) -> Result<Response, Problem> {
    let workflow = found(&app, &name, query(which)?)?.workflow;
    let only_open = caller.allows(Scope::Execute) && caller.input_rights(&app.0.config) == InputRights::Open;
    let schema = if only_open { OpenInputs::of(&workflow).schema() } else { workflow.input_schema() };
    json_answer(StatusCode::OK, &schema)
}

/// `DELETE /workflows/{name}`
pub(super) async fn delete(
    _: Manager,
    State(app): State<App>,
    Path(name): Path<String>,
    which: Result<Query<Which>, QueryRejection>,
) -> Result<Response, Problem> {
    app.0.host.workflows.remove(&name, query(which)?.version).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) fn found(app: &App, name: &str, which: Which) -> Result<Version, Problem> {
    let workflows = &app.0.host.workflows;
    Ok(match which.version {
        Some(version) => workflows.version(name, version)?,
        None => workflows.newest(name)?,
    })
}

fn glance(version: &Version) -> Json {
    let workflow = &version.workflow;
    json!({
        "name": workflow.name(), "version": version.number, "registered": version.registered,
        "nodes": workflow.nodes().len(), "connections": workflow.edges().len(),
        "fingerprint": format!("{:032x}", workflow.fingerprint()),
    })
}

fn shown(version: &Version) -> Result<Json, Problem> {
    let mut told = glance(version);
    let document = write(version.workflow.document(), Dialect::Own)?;
    told["document"] = serde_json::to_value(&document).map_err(|error| Error::internal(error.to_string()))?;
    mask_json(&mut told["document"]);
    told["warnings"] = version.workflow.warnings().iter().map(|warning| warning.message.clone()).collect();
    Ok(told)
}
