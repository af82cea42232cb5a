//! Handlers that execute a workflow: synchronously, in the background, or with an event stream.

mod description;
mod elsewhere;

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use kailash_core::{Error, Map, Text, Value, Workflow, exec::Priority, format::document_of};
use kailash_host_base::{
    caller_params,
    keys::Scope::{self, Execute},
};
use kailash_host_runs::runs::{ExecutedRun, Request};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::elsewhere::{RejectedRun, with_local_version};
use crate::{
    access::Visibility::ByWorkflow,
    audit::{Audit, RunStarted},
    body::RequestBody,
    caller::Caller,
    device, events,
    openapi::{reference, workflow_in_path},
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::{mark_replayed, outcome_response},
    state::App,
    streams::StreamPermit,
    submit::{ExecuteHeaders, accepted_response, deserialize_version, find_workflow, submit_key},
};

pub(crate) const TOPIC: Topic = Topic { name: "execute", description: "Starting runs.", routes: &[routes] };

fn routes() -> Vec<Route> {
    vec![
        Route::post("/workflows/{name}/execute", execute_registered)
            .access(Execute, ByWorkflow)
            .audit(Audit::Run)
            .describe(|api| {
                api.named("executeWorkflow", "Execute a registered workflow")
                    .with(workflow_in_path)
                    .with(description::of_registered)
            }),
        Route::post("/execute", execute_any).access(Execute, ByWorkflow).audit(Audit::Run).describe(|api| {
            api.named("execute", "Execute a workflow or a document")
                .description("Sending a document with the request also needs the scope `manage`.")
                .with(description::of_any)
                .with(device::extend_execute)
        }),
    ]
}

/// When and how the host responds to an execute request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("default" = "sync"))]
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
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ExecuteRequest {
    /// Input values, by the names that the document declares under `inputs`. If it declares none, use
    /// `{node: {name: value}}`, or `{name: value}` for every node that has the name. A key without the scope `manage`
    /// cannot set what the document connects or configures (403, `param.closed`).
    #[serde(default, alias = "parameters")]
    inputs: Option<Map>,
    #[serde(default)]
    mode: ExecuteMode,
    /// The priority of the run while it waits to start, and of its nodes while they wait for workers.
    #[serde(default)]
    priority: Priority,
    /// The version of a registered workflow; the latest by default.
    #[serde(default, deserialize_with = "deserialize_version")]
    #[schemars(range(min = 1, max = u32::MAX))]
    version: Option<u32>,
    /// The name of a registered workflow, or a document. May be omitted if exactly one workflow is registered.
    #[serde(default)]
    #[schemars(extend("anyOf" = [{ "type": "string" }, reference("AnyDocument"), { "type": "null" }]))]
    workflow: Option<Value>,
}

async fn execute_registered(
    caller: Caller,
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
    execute(&app, &caller, selected, body, headers).await
}

async fn execute_any(
    caller: Caller,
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
        Some(document @ Value::Map(_)) if caller.is_forwarded_start => {
            let workflow = app.0.host.workflows.build(document_of(document)?)?;
            with_local_version(&app, workflow)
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
    execute(&app, &caller, (workflow, version), body, headers).await
}

fn visible_names(app: &App, caller: &Caller) -> Vec<Text> {
    app.0.host.workflows.names().into_iter().filter(|name| caller.can_see_workflow(name)).collect()
}

async fn execute(
    app: &App,
    caller: &Caller,
    (workflow, version): (Workflow, u32),
    body: ExecuteRequest,
    headers: ExecuteHeaders,
) -> Result<Response, Problem> {
    let inputs = body.inputs.unwrap_or_default();
    // A key outlasts new versions of a registered workflow, also if only the member that forwards has registered it.
    let asked_version = if caller.is_forwarded_start { body.version.unwrap_or(0) } else { version };
    let key = match &headers.key {
        Some(key) => Some(submit_key(caller, &workflow, asked_version, &inputs, key)?),
        None => None,
    };

    let rights = caller.input_rights();
    if let Err(rejection) = app.0.host.runs.check_place(&workflow) {
        caller_params::params(&workflow, inputs.clone(), rights)?;
        let run = RejectedRun {
            workflow,
            version,
            inputs,
            mode: body.mode,
            priority: body.priority,
            headers,
            key,
            rejection,
        };
        // Boxed, so that the future of a request that stays here does not grow.
        return run.forward(app, caller).boxed().await;
    }

    // Check the inputs before the idempotency key is looked up: a caller must not get the result of a run that it may
    // not start.
    let params = caller_params::params(&workflow, inputs, rights)?;
    let parent = headers.parent;
    let with_events = body.mode == ExecuteMode::Stream;
    let priority = body.priority;
    let request = Request { workflow, version, params, priority, key, listened: with_events, parent };
    let submitter = caller.submitter();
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
