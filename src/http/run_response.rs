//! The JSON representation of a run, with one shape for every status.
//!
//! ```text
//! {"run_id", "execution_id", "status", "workflow_id", "version", "began", "ended"?, "execution_time"?,
//!  "outputs"?, "errors"?, "skipped"?, "waits"?, "started_by"?, "quarantined"?}
//! ```

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use kailash_core::{Error, RunId, RunStatus, exec::Timestamp};
use kailash_runtime::{NodeError, ResumeCondition};
use serde::Serialize;
use serde_json::{Value as Json, json};

use super::{
    caller::Caller, problem::Problem, run_outputs::RunOutputs, run_status::failure_status, state::App,
};
use crate::host::{
    config::FailedRunStatus,
    runs::{RunOrigin, RunOutcome, RunSummary},
};

/// Replaces a message that the caller's key may not read.
pub(super) const REDACTED_MESSAGE: &str = "hidden from this API key";

/// A run as the API returns it.
#[derive(Serialize)]
pub(super) struct RunResponse<'a> {
    run_id: RunId,
    /// The same as `run_id`, under the name that clients of Kailash's workflow API expect.
    execution_id: RunId,
    status: RunStatus,
    workflow_id: &'a str,
    version: u32,
    began: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    ended: Option<Timestamp>,
    /// The duration of the run, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    execution_time: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<RunOutputs<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    errors: Vec<Json>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    skipped: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waits: Option<&'a ResumeCondition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_by: Option<RunOrigin>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    quarantined: bool,
}

impl<'a> RunResponse<'a> {
    /// Describes a run that has ended or is suspended.
    pub(super) fn from_outcome(outcome: &'a RunOutcome) -> Self {
        let has_ended = outcome.status.is_end();
        let outputs = outcome.results.as_ref().filter(|_| has_ended).map(RunOutputs::of).transpose();
        let mut failures = errors_json(&outcome.errors, outcome.error.as_ref());
        failures.extend(errors_json(&[], outputs.as_ref().err()));
        Self {
            run_id: outcome.run,
            execution_id: outcome.run,
            status: outcome.status,
            workflow_id: &outcome.workflow,
            version: outcome.version,
            began: outcome.began,
            ended: has_ended.then_some(outcome.at),
            execution_time: has_ended.then(|| outcome.at.saturating_since(outcome.began).as_secs_f64()),
            outputs: outputs.ok().flatten(),
            errors: failures,
            skipped: match &outcome.results {
                Some(results) if has_ended => results.skipped().map(|node| node.as_str()).collect(),
                _ => Vec::new(),
            },
            waits: outcome.wait.as_ref(),
            started_by: None,
            quarantined: false,
        }
    }

    /// Describes a suspended run and its resume condition.
    pub(super) fn suspended(run: RunId, summary: &'a RunSummary, wait: Option<&'a ResumeCondition>) -> Self {
        Self { waits: wait, ..Self::from_summary(run, summary) }
    }

    /// Describes a run from its summary alone.
    pub(super) fn from_summary(run: RunId, summary: &'a RunSummary) -> Self {
        Self {
            run_id: run,
            execution_id: run,
            status: summary.status,
            workflow_id: &summary.workflow,
            version: summary.version,
            began: summary.began,
            ended: summary.ended,
            execution_time: summary.ended.map(|ended| ended.saturating_since(summary.began).as_secs_f64()),
            outputs: None,
            errors: Vec::new(),
            skipped: Vec::new(),
            waits: None,
            started_by: None,
            quarantined: false,
        }
    }

    pub(super) fn started_by(self, origin: Option<RunOrigin>) -> Self {
        Self { started_by: origin, ..self }
    }

    pub(super) fn quarantined(self, quarantined: bool) -> Self {
        Self { quarantined, ..self }
    }

    /// Removes outputs, and messages that may quote values, unless `caller` may read them.
    pub(super) fn visible_to(mut self, caller: &Caller) -> Self {
        if !caller.can_see_outputs() {
            self.outputs = None;
            for error in &mut self.errors {
                (error["message"], error["place"], error["hint"]) =
                    (REDACTED_MESSAGE.into(), Json::Null, Json::Null);
            }
        }
        self
    }
}

/// Returns the errors of the failed nodes, or the run's own error if no node failed.
fn errors_json(nodes: &[NodeError], run_error: Option<&Error>) -> Vec<Json> {
    let to_json = |node: Option<&str>, error: &Error| {
        json!({
            "node": node, "kind": error.kind().as_str(), "code": error.code(), "message": error.message(),
            "retry": error.retry().as_str(), "place": error.place(), "hint": error.hint(),
        })
    };
    if nodes.is_empty() {
        return run_error.map(|error| to_json(None, error)).into_iter().collect();
    }
    nodes.iter().map(|failed| to_json(Some(&failed.node), &failed.error)).collect()
}

/// Builds the response to a synchronous execution.
pub(super) fn outcome_response(
    outcome: &RunOutcome,
    on_failure: FailedRunStatus,
) -> Result<Response, Problem> {
    match outcome.status {
        RunStatus::Completed => json_response(StatusCode::OK, &RunResponse::from_outcome(outcome)),
        RunStatus::Suspended => Ok(with_status_location(
            outcome.run,
            json_response(StatusCode::ACCEPTED, &RunResponse::from_outcome(outcome))?,
        )),
        _ => {
            let fallback = Error::internal("the run ended without a result or an error");
            let error = outcome.error.as_ref().unwrap_or(&fallback);
            let status = failure_status(on_failure, error, &outcome.errors);
            let mut problem = Problem::from(error).with_status(status);
            if status.as_u16() != error.kind().http_status() {
                // The title of the kind could blame the request.
                problem = problem.with("title", "the run failed");
            }
            let body = serde_json::to_value(RunResponse::from_outcome(outcome))
                .map_err(|error| encode_error(&error))?;
            let members = body.as_object().into_iter().flatten().filter(|(name, _)| *name != "status");
            let problem = members.fold(problem, |problem, (name, value)| problem.with(name, value.clone()));
            Err(problem.with("run_status", outcome.status.as_str()))
        }
    }
}

/// Adds a `Location` header with the status URL of the run.
pub(super) fn with_status_location(run: RunId, mut response: Response) -> Response {
    if let Ok(location) = HeaderValue::try_from(format!("/status/{run}")) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}

/// Marks the response as the replay of an earlier request with the same idempotency key.
pub(super) fn mark_replayed(mut response: Response) -> Response {
    let name = HeaderName::from_static("idempotency-replayed");
    response.headers_mut().insert(name, HeaderValue::from_static("true"));
    response
}

/// Builds a JSON response.
pub(super) fn json_response(status: StatusCode, content: &impl Serialize) -> Result<Response, Problem> {
    // Enough for the response about a small run, which would otherwise reallocate twice.
    let mut json = Vec::with_capacity(512);
    serde_json::to_writer(&mut json, content).map_err(|error| encode_error(&error))?;
    let mut response = Response::new(json.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

fn encode_error(error: &serde_json::Error) -> Problem {
    Error::internal(format!("cannot encode the response: {error}")).into()
}

pub(super) async fn status_response(app: &App, caller: &Caller, run: RunId) -> Result<Response, Problem> {
    with_status(app, caller, run, |response| json_response(StatusCode::OK, response)).await
}

/// Passes the status of `run`, as `caller` may see it, to `encode`.
pub(super) async fn with_status<T>(
    app: &App,
    caller: &Caller,
    run: RunId,
    encode: fn(&RunResponse<'_>) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let runs = &app.0.host.runs;
    let summary = runs.summary(run)?;
    let origin = runs.origin(run).await;
    let respond = |response: RunResponse<'_>| encode(&response.started_by(origin).visible_to(caller));
    match summary.status {
        status if status.is_end() => respond(RunResponse::from_outcome(&*runs.load_outcome(run).await?)),
        RunStatus::Suspended => {
            let wait = runs.waits_for(run).await?;
            respond(
                RunResponse::suspended(run, &summary, wait.as_ref()).quarantined(runs.is_quarantined(run)),
            )
        }
        _ => respond(RunResponse::from_summary(run, &summary)),
    }
}
