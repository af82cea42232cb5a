//! The JSON representation of a run, with one shape for every status.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use kailash_core::{Error, ErrorKind, RunId, RunStatus, Text, exec::Timestamp};
use kailash_host_base::config::FailedRunStatus;
use kailash_host_runs::runs::{BriefError, RunFacts, RunOrigin, RunOutcome, RunSummary, Runs};
use kailash_runtime::{NodeError, NodeWarning, Results, ResumeCondition};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{
    caller::Caller,
    problem::Problem,
    run_outputs::{RunOutputs, outputs_schema},
    run_status::failure_status,
    state::App,
};

/// Replaces a message that the caller's key may not read.
pub(crate) const REDACTED_MESSAGE: &str = "hidden from this API key";

/// What every response about a run has.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RunOverview {
    /// The id of the run.
    pub run_id: RunId,
    /// The status.
    pub status: RunStatus,
    /// The workflow's name.
    pub workflow_id: Text,
    /// When the run started.
    pub began: Timestamp,
    /// When the run ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<Timestamp>,
    /// What started the run: `api`, `retry`, `schedule NAME`, `alert`, `node StartRun` or `library`. Only in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Text>,
    /// The time that a scheduled run or a retry is for, which `now()` yields. Only in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// Why the run failed or was cancelled. Only in lists; the status of a run has `errors`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<BriefError>,
    /// The retry of this run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retried_by: Option<RunId>,
}

impl RunOverview {
    /// Describes a run of which nothing else is known.
    #[must_use]
    pub fn new(
        run_id: RunId,
        workflow_id: Text,
        status: RunStatus,
        began: Timestamp,
        ended: Option<Timestamp>,
    ) -> Self {
        Self {
            run_id,
            status,
            workflow_id,
            began,
            ended,
            trigger: None,
            time: None,
            failure: None,
            retried_by: None,
        }
    }
}

/// A run.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Run")]
pub(crate) struct RunResponse<'a> {
    #[serde(flatten)]
    overview: RunOverview,
    /// The same as `run_id`, under the name that clients of Kailash's workflow API expect.
    #[schemars(with = "String", extend("format" = "uuid"))]
    execution_id: RunId,
    /// The workflow's version; 0 for a document that was sent with the request.
    version: u32,
    /// The duration of the run, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    execution_time: Option<f64>,
    /// The outputs of the run. NaN and infinite numbers are null.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "outputs_schema")]
    outputs: Option<RunOutputs<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1))]
    errors: Vec<RunFailure>,
    /// Faults in the data that did not fail a node. A run that is read from its journal has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1))]
    warnings: Vec<RunWarning>,
    /// Nodes that were not run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1))]
    skipped: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waits: Option<&'a ResumeCondition>,
    /// Who started the run. Present only in the status of a single run, and only with a journal.
    #[serde(skip_serializing_if = "Option::is_none")]
    started_by: Option<RunOrigin>,
    /// The run was active during `runs.max_crashes` consecutive crashes of the host, and waits to be resumed or
    /// cancelled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("const" = true))]
    quarantined: bool,
}

/// An error of a node, or of the run itself.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Failure")]
pub struct RunFailure {
    /// The node that failed; null for an error of the run itself.
    pub node: Option<Text>,
    kind: ErrorKind,
    /// The stable code.
    pub code: Text,
    /// What went wrong.
    pub message: String,
    #[schemars(with = "Json", extend("$ref" = "#/components/schemas/Retry"))]
    retry: Text,
    /// Where it went wrong.
    pub place: Option<String>,
    /// The way out.
    pub hint: Option<String>,
}

impl RunFailure {
    fn new(node: Option<&str>, error: &Error) -> Self {
        Self {
            node: node.map(Text::from),
            kind: error.kind(),
            code: error.code().into(),
            message: error.message().to_owned(),
            retry: error.retry().as_str().into(),
            place: error.place().map(str::to_owned),
            hint: error.hint().map(str::to_owned),
        }
    }
}

/// The cases of one fault in the data of a node.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "RunWarning")]
pub struct RunWarning {
    /// The number of cases. The other members describe one of them.
    pub count: u64,
    /// One of the cases.
    #[serde(flatten)]
    pub example: RunFailure,
}

impl From<&NodeWarning> for RunWarning {
    fn from(warning: &NodeWarning) -> Self {
        Self { count: warning.count, example: RunFailure::new(Some(&warning.node), &warning.example) }
    }
}

impl<'a> RunResponse<'a> {
    /// Describes a run that has ended or is suspended.
    pub(crate) fn from_outcome(outcome: &'a RunOutcome) -> Self {
        let has_ended = outcome.status.is_end();
        let outputs = outcome.results.as_ref().filter(|_| has_ended).map(RunOutputs::of).transpose();
        let mut failures = run_failures(&outcome.errors, outcome.error.as_ref());
        failures.extend(run_failures(&[], outputs.as_ref().err()));
        Self {
            overview: RunOverview::new(
                outcome.run,
                outcome.workflow.clone(),
                outcome.status,
                outcome.began,
                has_ended.then_some(outcome.at),
            ),
            execution_id: outcome.run,
            version: outcome.version,
            execution_time: has_ended.then(|| outcome.at.saturating_since(outcome.began).as_secs_f64()),
            outputs: outputs.ok().flatten(),
            errors: failures,
            warnings: outcome.results.iter().flat_map(Results::warnings).map(RunWarning::from).collect(),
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
    pub(crate) fn suspended(run: RunId, summary: &'a RunSummary, wait: Option<&'a ResumeCondition>) -> Self {
        Self { waits: wait, ..Self::from_summary(run, summary) }
    }

    /// Describes a run from its summary alone.
    pub(crate) fn from_summary(run: RunId, summary: &'a RunSummary) -> Self {
        Self {
            overview: RunOverview::new(
                run,
                summary.workflow.clone(),
                summary.status,
                summary.began,
                summary.ended,
            ),
            execution_id: run,
            version: summary.version,
            execution_time: summary.ended.map(|ended| ended.saturating_since(summary.began).as_secs_f64()),
            outputs: None,
            errors: Vec::new(),
            warnings: Vec::new(),
            skipped: Vec::new(),
            waits: None,
            started_by: None,
            quarantined: false,
        }
    }

    pub(crate) fn started_by(self, origin: Option<RunOrigin>) -> Self {
        Self { started_by: origin, ..self }
    }

    pub(crate) fn with_facts(mut self, facts: &RunFacts) -> Self {
        self.overview.trigger = Some(facts.trigger.clone()).filter(|trigger| !trigger.is_empty());
        self.overview.time = facts.logical_time;
        self.overview.failure = facts.error.as_deref().cloned();
        self
    }

    pub(crate) fn with_retry(mut self, runs: &Runs) -> Self {
        let RunOverview { run_id, status, workflow_id, retried_by, .. } = &mut self.overview;
        if matches!(status, RunStatus::Failed | RunStatus::Cancelled) {
            *retried_by = runs.retry_of(*run_id, workflow_id);
        }
        self
    }

    /// Adds the reason why a suspended run cannot resume.
    pub(crate) fn with_resume_error(mut self, error: Option<&Error>) -> Self {
        self.errors.extend(run_failures(&[], error));
        self
    }

    pub(crate) fn quarantined(self, quarantined: bool) -> Self {
        Self { quarantined, ..self }
    }

    /// Removes outputs, and messages that may quote values, unless `caller` may read them.
    pub(crate) fn visible_to(mut self, caller: &Caller) -> Self {
        if !caller.can_see_outputs() {
            self.outputs = None;
            self.overview
                .failure
                .iter_mut()
                .for_each(|failure| REDACTED_MESSAGE.clone_into(&mut failure.message));
            let examples = self.warnings.iter_mut().map(|warning| &mut warning.example);
            for error in self.errors.iter_mut().chain(examples) {
                REDACTED_MESSAGE.clone_into(&mut error.message);
                error.place = None;
                error.hint = None;
            }
        }
        self
    }
}

/// Returns the errors of the failed nodes, or the run's own error if no node failed.
fn run_failures(nodes: &[NodeError], run_error: Option<&Error>) -> Vec<RunFailure> {
    if nodes.is_empty() {
        return run_error.map(|error| RunFailure::new(None, error)).into_iter().collect();
    }
    nodes.iter().map(|failed| RunFailure::new(Some(&failed.node), &failed.error)).collect()
}

/// Builds the response to a synchronous execution.
pub(crate) fn outcome_response(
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
pub(crate) fn with_status_location(run: RunId, mut response: Response) -> Response {
    if let Ok(location) = HeaderValue::try_from(format!("/status/{run}")) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}

/// Marks the response as the replay of an earlier request with the same idempotency key.
pub(crate) fn mark_replayed(mut response: Response) -> Response {
    let name = HeaderName::from_static("idempotency-replayed");
    response.headers_mut().insert(name, HeaderValue::from_static("true"));
    response
}

/// Builds a JSON response.
pub(crate) fn json_response(status: StatusCode, content: &impl Serialize) -> Result<Response, Problem> {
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

pub(crate) async fn status_response(app: &App, caller: &Caller, run: RunId) -> Result<Response, Problem> {
    with_status(app, caller, run, |response| json_response(StatusCode::OK, response)).await
}

/// Passes the status of `run`, as `caller` may see it, to `encode`.
pub(crate) async fn with_status<T>(
    app: &App,
    caller: &Caller,
    run: RunId,
    encode: fn(&RunResponse<'_>) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let runs = &app.0.host.runs;
    let summary = runs.summary(run)?;
    let origin = runs.origin(run).await;
    let respond =
        |response: RunResponse<'_>| encode(&response.started_by(origin).with_retry(runs).visible_to(caller));
    match summary.status {
        status if status.is_end() => respond(RunResponse::from_outcome(&*runs.load_outcome(run).await?)),
        RunStatus::Suspended => {
            let wait = runs.waits_for(run).await?;
            let response = RunResponse::suspended(run, &summary, wait.as_ref())
                .quarantined(runs.is_quarantined(run))
                .with_resume_error(runs.resume_error(run).as_ref());
            respond(response)
        }
        _ => respond(RunResponse::from_summary(run, &summary)),
    }
}
