//! Handlers that run a pipeline and answer as FlowMason does: a run that fails is a 200 with its `status`.

use std::sync::Arc;

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use kailash_core::{Error, Map, RunId, RunStatus, Value, Workflow, exec::Priority};
use kailash_host_base::{
    caller_params,
    keys::Scope::{self, Execute},
};
use kailash_host_devices::device::PipelineRun;
use kailash_host_runs::runs::{Request, RunOutcome, SubmittedRun};
use kailash_nodes::pipeline::Includes;
use schemars::JsonSchema;
use serde::{Deserialize, de::IgnoredAny};

use super::{
    device_of,
    pipelines::pipeline_in_path,
    problem::{DeviceProblem, MALFORMED},
    results::ResultResponse,
};
use crate::{
    access::Visibility::ByWorkflow,
    audit::{Audit, RunStarted},
    body::RequestBody,
    caller::Caller,
    openapi::{Operation, remove},
    path::PathParams,
    problem::Problem,
    route::Route,
    run_response::{json_response, mark_replayed, with_status_location},
    state::App,
    submit::{ExecuteHeaders, idempotency_key, submit_key},
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/execute/{name}", execute_named)
            .access(Execute, ByWorkflow)
            .audit(Audit::Run)
            .describe(|api| api.named("executePipeline", "Run a cached pipeline").with(runs_pipeline)),
        Route::post("/run/{name}", execute_named).access(Execute, ByWorkflow).audit(Audit::Run).describe(
            |api| {
                api.named("runPipeline", "Run a cached pipeline, as `/execute/{name}` does")
                    .with(runs_pipeline)
            },
        ),
    ]
}

fn runs_pipeline(mut api: Operation) -> Operation {
    let mut request = api.request_schema::<PipelineRequest>();
    remove(&mut request["properties"], "pipeline");
    remove(&mut request["properties"], "includes");
    let request = api.define("ExecutePipeline", request);
    let description = "The result is stored and sent to the hub, also if the run fails, times out or is cancelled. \
                       Each of these is a 200 with its `status`.";
    api.description(description)
        .with(pipeline_in_path)
        .with(idempotency_key)
        .body_as("application/json", request)
        .body_optional()
        .returns::<ResultResponse<'_>>(200, "The run has ended, and its result is stored.")
        .returns::<ResultResponse<'_>>(202, "The run is recorded and in progress; see `Location`.")
        .error(400, MALFORMED)
        .error(409, "The idempotency key belongs to another request.")
}

/// The body of a request that runs a pipeline.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PipelineRequest {
    /// The name of a cached pipeline, or a pipeline, which also needs the scope `manage`. The response is that of
    /// `/execute/{name}`.
    #[schemars(extend("type" = ["string", "object"]))]
    pipeline: Option<Value>,
    /// What an inline pipeline extends, calls or composes, by `NAME` or `NAME@VERSION`, besides the cached pipelines.
    #[schemars(extend("additionalProperties" = { "type": "object" }))]
    includes: Includes,
    /// The inputs of the pipeline.
    inputs: Option<Map>,
    mode: ResponseMode,
    priority: Priority,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("default" = "sync"))]
enum ResponseMode {
    /// Respond when the result is stored.
    #[default]
    Sync,
    /// Respond when the run is in the journal.
    Async,
}

/// The member that distinguishes a request for a pipeline from one for a workflow.
#[derive(Deserialize)]
struct PipelineMember {
    pipeline: Option<IgnoredAny>,
}

/// A request that has passed the guard.
struct PipelineCall<'a> {
    app: &'a App,
    caller: &'a Caller,
    headers: ExecuteHeaders,
}

async fn execute_named(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    headers: ExecuteHeaders,
    content: RequestBody,
) -> Result<Response, DeviceProblem> {
    let call = PipelineCall { app: &app, caller: &caller, headers };
    Ok(call.with_name(&name, &content).await?)
}

/// Handles a body of `POST /execute` that is no request for a workflow. Returns `rejection` unless this is a device and
/// the body has a `pipeline` or is no JSON object.
pub(crate) async fn execute_body(
    app: &App,
    caller: &Caller,
    headers: ExecuteHeaders,
    content: &RequestBody,
    rejection: Problem,
) -> Result<Response, Problem> {
    let lacks_pipeline = || content.json::<PipelineMember>().is_ok_and(|member| member.pipeline.is_none());
    if app.0.host.device.is_none() || lacks_pipeline() {
        return Err(rejection);
    }
    let call = PipelineCall { app, caller, headers };
    Ok(call.with_body(content).await.unwrap_or_else(|problem| DeviceProblem::from(problem).into_response()))
}

impl PipelineCall<'_> {
    async fn with_name(self, name: &str, content: &RequestBody) -> Result<Response, Problem> {
        let body = if content.bytes.is_empty() { PipelineRequest::default() } else { content.json()? };
        if body.pipeline.is_some() {
            return Err(Error::invalid("http.json", "the path already names the pipeline")
                .at("pipeline")
                .into());
        }
        let selected = self.find_cached(name, &body)?;
        self.execute(selected, body).await
    }

    async fn with_body(self, content: &RequestBody) -> Result<Response, Problem> {
        let mut body = content.json::<PipelineRequest>()?;
        let selected = match body.pipeline.take().unwrap_or_default() {
            Value::Str(name) => self.find_cached(&name, &body)?,
            document @ Value::Map(_) => {
                self.caller.require(Scope::Manage)?;
                (device_of(self.app)?.build_document(document, &body.includes, true)?, 0)
            }
            other => {
                let message = format!("`pipeline` must be a name or a pipeline, not {}", other.kind());
                return Err(Error::invalid("http.json", message).at("pipeline").into());
            }
        };
        self.execute(selected, body).await
    }

    fn find_cached(&self, name: &str, body: &PipelineRequest) -> Result<(Workflow, u32), Problem> {
        self.caller.require_workflow(name)?;
        if !body.includes.is_empty() {
            return Err(Error::invalid("http.json", "a cached pipeline has its own includes")
                .at("includes")
                .into());
        }
        let version = device_of(self.app)?.workflow(name)?;
        Ok((version.workflow, version.number))
    }

    async fn execute(
        self,
        (workflow, version): (Workflow, u32),
        body: PipelineRequest,
    ) -> Result<Response, Problem> {
        let Self { app, caller, headers: ExecuteHeaders { key, parent } } = self;
        let inputs = body.inputs.unwrap_or_default();
        let key = key.map(|key| submit_key(caller, &workflow, version, &inputs, &key)).transpose()?;
        let params = caller_params::params(&workflow, inputs, caller.input_rights())?;
        let priority = body.priority;
        let request =
            Request { workflow: workflow.clone(), version, params, priority, key, listened: false, parent };
        let submitter = caller.submitter();
        let runs = &app.0.host.runs;
        let mut response = if body.mode == ResponseMode::Sync && key.is_none() {
            outcome_response(&workflow, runs.execute_as(request, submitter).await?.ended)?
        } else {
            let submitted = runs.submit_as(request, submitter).await?;
            let is_replay = submitted.repeated;
            // Boxed, because few requests take this branch.
            let response = submitted_response(app, &workflow, submitted, body.mode).boxed().await?;
            if is_replay {
                return Ok(mark_replayed(response));
            }
            response
        };
        response.extensions_mut().insert(RunStarted);
        Ok(response)
    }
}

async fn submitted_response(
    app: &App,
    workflow: &Workflow,
    submitted: SubmittedRun,
    mode: ResponseMode,
) -> Result<Response, Problem> {
    let device = device_of(app)?;
    let run = submitted.run;
    // The host forgets the outcome of an earlier request long before its result expires.
    if submitted.repeated
        && !submitted.is_live()
        && let Some(result) = device.result(run).await?
    {
        return json_response(StatusCode::OK, &ResultResponse::of(&result));
    }
    match mode {
        ResponseMode::Sync => outcome_response(workflow, submitted.ended().await?),
        ResponseMode::Async => {
            submitted.recorded().await?;
            accepted_response(run, app.0.host.runs.summary(run).map_or(RunStatus::Running, |run| run.status))
        }
    }
}

fn outcome_response(workflow: &Workflow, outcome: Arc<RunOutcome>) -> Result<Response, Problem> {
    if !outcome.status.is_end() {
        return accepted_response(outcome.run, outcome.status);
    }
    json_response(StatusCode::OK, &ResultResponse::of(&PipelineRun::new(workflow, outcome).result))
}

fn accepted_response(run: RunId, status: RunStatus) -> Result<Response, Problem> {
    let body = ResultResponse::unfinished(run, status);
    Ok(with_status_location(run, json_response(StatusCode::ACCEPTED, &body)?))
}
