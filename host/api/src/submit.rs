//! What the routes that start runs share: the choice of a workflow, idempotency keys and trace context.

use std::convert::Infallible;

use axum::{
    extract::FromRequestParts,
    http::{HeaderName, HeaderValue, StatusCode, request::Parts},
    response::Response,
};
use kailash_core::{Error, Map, Value, Workflow};
use kailash_host_base::trace::TraceParent;
use kailash_host_runs::runs::{SubmitKey, SubmittedRun};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::json;

use crate::{
    caller::Caller,
    openapi::Operation,
    problem::Problem,
    run_response::{RunResponse, json_response, with_status_location},
    state::App,
};

pub(crate) static IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
static TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The `Idempotency-Key` and `traceparent` headers of an execute request.
pub(crate) struct ExecuteHeaders {
    pub(crate) key: Option<HeaderValue>,
    pub(crate) parent: Option<TraceParent>,
}

impl FromRequestParts<App> for ExecuteHeaders {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, Infallible> {
        let parent = parts.headers.get(&TRACEPARENT).and_then(|parent| parent.to_str().ok());
        let key = parts.headers.get(&IDEMPOTENCY_KEY).cloned();
        Ok(Self { key, parent: parent.and_then(TraceParent::parse) })
    }
}

/// Deserializes a version number. Accepts both `2` and `2.0`, which JSON does not distinguish.
pub(crate) fn deserialize_version<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<u32>, D::Error> {
    let Some(number) = Option::<f64>::deserialize(deserializer)? else { return Ok(None) };
    let version = Value::from(number).as_i64().and_then(|number| u32::try_from(number).ok());
    version
        .map(Some)
        .ok_or_else(|| D::Error::custom(format!("{number} is not a version: versions are integers from 1")))
}

pub(crate) fn find_workflow(app: &App, name: &str, version: Option<u32>) -> Result<(Workflow, u32), Problem> {
    let workflows = &app.0.host.workflows;
    let selected = match version {
        Some(version) => workflows.version(name, version)?,
        None => workflows.newest(name)?,
    };
    Ok((selected.workflow, selected.number))
}

pub(crate) async fn accepted_response(app: &App, submitted: SubmittedRun) -> Result<Response, Problem> {
    submitted.recorded().await?;
    let run = submitted.run;
    let summary = app.0.host.runs.summary(run)?;
    Ok(with_status_location(
        run,
        json_response(StatusCode::ACCEPTED, &RunResponse::from_summary(run, &summary))?,
    ))
}

/// Returns the key in the `Idempotency-Key` header, which has up to 255 printable characters, in the caller's namespace.
pub(crate) fn callers_key(caller: &Caller, key: &HeaderValue) -> Result<String, Problem> {
    let key = key.to_str().ok().filter(|key| !key.is_empty() && key.len() <= 255);
    let invalid_key =
        || Error::invalid("submit.key", "an idempotency key must have 1 to 255 printable ASCII characters");
    let key = key.ok_or_else(invalid_key)?;
    // A header cannot contain a line break, so these prefixes form separate namespaces.
    Ok(match &caller.key {
        // Replaying the request of another caller would reveal the outputs.
        Some(api_key) if !caller.can_see_outputs() => format!("{}\n{key}", api_key.id),
        // The keys of schedules are predictable: using one would suppress a scheduled run.
        _ if key.starts_with("schedule/") => format!("\n{key}"),
        _ => key.to_owned(),
    })
}

/// Builds the submit key from the `Idempotency-Key` header.
pub(crate) fn submit_key(
    caller: &Caller,
    workflow: &Workflow,
    version: u32,
    inputs: &Map,
    key: &HeaderValue,
) -> Result<SubmitKey, Problem> {
    let key = callers_key(caller, key)?;
    let mut payload = Value::from(inputs.clone()).to_json()?.into_bytes();
    if version == 0 {
        payload.extend_from_slice(&workflow.fingerprint().to_be_bytes());
    }
    Ok(SubmitKey::new(workflow.name(), &key, &payload))
}

/// Describes the header `Idempotency-Key` of a request that starts a run.
pub(crate) fn idempotency_key(operation: Operation) -> Operation {
    let description = "A request to the same workflow with the same key and inputs returns the run of the first \
                       request. The same key with other inputs is rejected with 409.";
    key_header(operation, description)
}

/// Describes the header `Idempotency-Key`.
pub(crate) fn key_header(operation: Operation, description: &str) -> Operation {
    let schema = json!({ "type": "string", "minLength": 1, "maxLength": 255, "pattern": "^[!-~][\\t -~]*$" });
    operation.parameter("header", "Idempotency-Key", description, schema)
}
