//! Handlers that execute a workflow: synchronously, in the background, or with an event stream.

use std::convert::Infallible;

use axum::{
    extract::{FromRequestParts, State},
    http::{HeaderValue, StatusCode, request::Parts},
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use kailash_core::{Error, Map, Text, Value, Workflow, exec::Priority, format::document_of};
use serde::{Deserialize, Deserializer, de::Error as _};

use super::{
    audit::RunStarted,
    body::RequestBody,
    caller::{Caller, ExecuteAccess},
    device, events,
    path::PathParams,
    problem::Problem,
    run_response::{RunResponse, json_response, mark_replayed, outcome_response, with_status_location},
    state::App,
    streams::StreamPermit,
};
use crate::host::{
    caller_params,
    keys::Scope,
    runs::{ExecutedRun, Request, SubmitKey, SubmittedRun, Submitter},
    trace::TraceParent,
};

/// When and how the host responds to an execute request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ExecuteMode {
    /// Respond when the run has ended.
    #[default]
    Sync,
    /// Respond when the run is in the journal.
    Async,
    /// Respond immediately, and stream the run's events and its result.
    Stream,
}

/// The body of an execute request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ExecuteRequest {
    /// Values for inputs: `{node: {name: value}}` or `{name: value}`.
    #[serde(default, alias = "parameters")]
    inputs: Option<Map>,
    #[serde(default)]
    mode: ExecuteMode,
    #[serde(default)]
    priority: Priority,
    /// The workflow version; the latest by default.
    #[serde(default, deserialize_with = "deserialize_version")]
    version: Option<u32>,
    /// The name of a registered workflow, or a document.
    #[serde(default)]
    workflow: Option<Value>,
}

/// The `Idempotency-Key` and `traceparent` headers of an execute request.
pub(super) struct ExecuteHeaders {
    pub(super) key: Option<HeaderValue>,
    pub(super) parent: Option<TraceParent>,
}

impl FromRequestParts<App> for ExecuteHeaders {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, Infallible> {
        let parent = parts.headers.get("traceparent").and_then(|parent| parent.to_str().ok());
        let key = parts.headers.get("idempotency-key").cloned();
        Ok(Self { key, parent: parent.and_then(TraceParent::parse) })
    }
}

/// Deserializes a version number. Accepts both `2` and `2.0`, which JSON does not distinguish.
pub(super) fn deserialize_version<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<u32>, D::Error> {
    let Some(number) = Option::<f64>::deserialize(deserializer)? else { return Ok(None) };
    let version = Value::from(number).as_i64().and_then(|number| u32::try_from(number).ok());
    version
        .map(Some)
        .ok_or_else(|| D::Error::custom(format!("{number} is not a version: versions are integers from 1")))
}

/// `POST /workflows/{name}/execute`
pub(super) async fn execute_registered(
    ExecuteAccess { 0: caller }: ExecuteAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    headers: ExecuteHeaders,
    content: RequestBody,
) -> Result<Response, Problem> {
    let body = content.json::<ExecuteRequest>()?;
    if body.workflow.is_some() {
        let error = Error::invalid("http.json", "the path already names the workflow").at("workflow");
        return Err(error.into());
    }
    let selected = find_workflow(&app, &name, body.version)?;
    execute(&app, &caller, "POST /workflows/{name}/execute", selected, body, headers).await
}

/// `POST /execute`
pub(super) async fn execute_any(
    ExecuteAccess { 0: caller }: ExecuteAccess,
    State(app): State<App>,
    headers: ExecuteHeaders,
    content: RequestBody,
) -> Result<Response, Problem> {
    let body = match content.json::<ExecuteRequest>() {
        Ok(body) => body,
        // Boxed, so that the future of a request for a workflow does not grow.
        Err(rejection) => {
            return device::execute_body(&app, &caller, headers, &content, rejection).boxed().await;
        }
    };
    let (workflow, version) = match &body.workflow {
        Some(Value::Str(name)) => {
            caller.require_workflow(name)?;
            find_workflow(&app, name, body.version)?
        }
        Some(document @ Value::Map(_)) => {
            caller.require(Scope::Manage)?;
            if body.version.is_some() {
                let error = Error::invalid("http.json", "a document has no registered version").at("version");
                return Err(error.into());
            }
            (app.0.host.workflows.build(document_of(document)?)?, 0)
        }
        Some(other) => {
            let message = format!("`workflow` must be a name or a document, not {}", other.kind());
            return Err(Error::invalid("http.json", message).at("workflow").into());
        }
        None => match visible_names(&app, &caller).as_slice() {
            [only] => find_workflow(&app, only, body.version)?,
            names => {
                let message = format!("the request names no workflow, and {} are registered", names.len());
                let error = Error::missing("workflow.unnamed", message).at("workflow");
                return Err(error.with_hint("name one, or send a document").into());
            }
        },
    };
    execute(&app, &caller, "POST /execute", (workflow, version), body, headers).await
}

fn visible_names(app: &App, caller: &Caller) -> Vec<Text> {
    app.0.host.workflows.names().into_iter().filter(|name| caller.can_see_workflow(name)).collect()
}

pub(super) fn find_workflow(app: &App, name: &str, version: Option<u32>) -> Result<(Workflow, u32), Problem> {
    let workflows = &app.0.host.workflows;
    let selected = match version {
        Some(version) => workflows.version(name, version)?,
        None => workflows.newest(name)?,
    };
    Ok((selected.workflow, selected.number))
}

async fn execute(
    app: &App,
    caller: &Caller,
    route: &'static str,
    (workflow, version): (Workflow, u32),
    body: ExecuteRequest,
    headers: ExecuteHeaders,
) -> Result<Response, Problem> {
    let inputs = body.inputs.unwrap_or_default();
    let ExecuteHeaders { key, parent } = headers;
    let key = key.map(|key| submit_key(caller, &workflow, version, &inputs, &key)).transpose()?;
    // Check the inputs before the idempotency key is looked up: a caller must not get the result of a run that it may
    // not start.
    let params = caller_params::params(&workflow, inputs, caller.input_rights(&app.0.config))?;
    let with_events = body.mode == ExecuteMode::Stream;
    let priority = body.priority;
    let request = Request { workflow, version, params, priority, key, listened: with_events, parent };
    let submitter = Submitter {
        key: caller.key.clone(),
        address: Some(caller.connection.address()),
        route: route.into(),
    };
    let runs = &app.0.host.runs;
    let (mut response, is_replay) = match body.mode {
        ExecuteMode::Sync => {
            let ExecutedRun { ended, repeated } = runs.execute_as(request, submitter).await?;
            let response = outcome_response(&ended, app.0.config.failed_run_status);
            (response.unwrap_or_else(IntoResponse::into_response), repeated)
        }
        ExecuteMode::Async => {
            let submitted = runs.submit_as(request, submitter).await?;
            let repeated = submitted.repeated;
            (accepted_response(app, submitted).boxed().await?, repeated)
        }
        ExecuteMode::Stream => {
            let permit = StreamPermit::acquire(app, caller)?;
            let submitted = runs.submit_as(request, submitter).await?;
            let repeated = submitted.repeated;
            (events::stream_submitted(app, permit, caller, submitted), repeated)
        }
    };
    if is_replay {
        return Ok(mark_replayed(response));
    }
    response.extensions_mut().insert(RunStarted);
    Ok(response)
}

pub(super) async fn accepted_response(app: &App, submitted: SubmittedRun) -> Result<Response, Problem> {
    submitted.recorded().await?;
    let run = submitted.run;
    let summary = app.0.host.runs.summary(run)?;
    Ok(with_status_location(
        run,
        json_response(StatusCode::ACCEPTED, &RunResponse::from_summary(run, &summary))?,
    ))
}

/// Builds the submit key from the `Idempotency-Key` header, which has up to 255 printable characters.
pub(super) fn submit_key(
    caller: &Caller,
    workflow: &Workflow,
    version: u32,
    inputs: &Map,
    key: &HeaderValue,
) -> Result<SubmitKey, Problem> {
    let key = key.to_str().ok().filter(|key| !key.is_empty() && key.len() <= 255);
    let invalid_key =
        || Error::invalid("submit.key", "an idempotency key must have 1 to 255 printable ASCII characters");
    let key = key.ok_or_else(invalid_key)?;
    // A header cannot contain a line break, so these prefixes form separate namespaces.
    let key = match &caller.key {
        // Replaying the request of another caller would reveal the outputs.
        Some(api_key) if !caller.can_see_outputs() => format!("{}\n{key}", api_key.id),
        // The keys of schedules are predictable: using one would suppress a scheduled run.
        _ if key.starts_with("schedule/") => format!("\n{key}"),
        _ => key.to_owned(),
    };
    let mut payload = Value::from(inputs.clone()).to_json()?.into_bytes();
    if version == 0 {
        payload.extend_from_slice(&workflow.fingerprint().to_be_bytes());
    }
    Ok(SubmitKey::new(workflow.name(), &key, &payload))
}
