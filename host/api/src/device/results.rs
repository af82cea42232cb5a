//! Handlers that read the stored results of a device, and its dead letters.

use std::{borrow::Cow, cell::Cell};

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, RunId, RunStatus, Text, Value, exec::Timestamp, json::Lenient};
use kailash_host_base::keys::Scope::{Execute, Read};
use kailash_host_devices::device::{DeadLetter, DeliveryState, ResultFilter, StoredResult};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map as JsonMap, Value as Json};

use super::{device_of, problem::DeviceProblem};
use crate::{
    access::Visibility::{ByWorkflow, WholeHost},
    caller::Caller,
    path::{PathParams, page_limit, parse_query, resolve_run},
    problem::Problem,
    route::Route,
    run_response::{REDACTED_MESSAGE, json_response, status_response, with_status},
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/results", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listStoredResults", "List the stored results, newest first")
                .query::<ListResultsQuery>()
                .returns::<ResultListResponse<'_>>(200, "A page of results.")
        }),
        Route::get("/dead-letters", dead_letters).access(Read, WholeHost).describe(|api| {
            api.named("listRejectedRecords", "List the records that the hub has rejected")
                .returns::<DeadLetterList>(200, "The records, oldest first.")
        }),
        Route::post("/dead-letters/retry", retry_dead_letters).access(Execute, WholeHost).describe(|api| {
            api.named("retryRejectedRecords", "Put the rejected records back into the outbox")
                .returns::<RetryResponse>(200, "The next sync sends them.")
        }),
    ]
}

const MAX_PAGE_RESULTS: usize = 10_000;

/// A run of a pipeline. The required members are FlowMason's; the others are present once it has ended.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "PipelineResult")]
pub struct ResultResponse<'a> {
    /// The id of the run.
    pub run_id: RunId,
    /// The status.
    pub status: RunStatus,
    /// The duration of the run, once it has ended. FlowMason's clients may read it into an integer.
    duration_ms: Option<u64>,
    /// The output of the pipeline; null unless the run has completed.
    #[serde(serialize_with = "serialize_leniently")]
    output: Cow<'a, Value>,
    /// Why the run did not complete.
    pub error: Option<String>,
    /// `None` until the result is stored.
    #[serde(flatten)]
    pub details: Option<ResultDetails>,
}

/// What is known about a run of a pipeline once it has ended.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ResultDetails {
    /// The code of the error.
    #[schemars(extend("type" = ["null", "string"]))]
    error_code: Option<Text>,
    /// The stage that failed.
    #[schemars(extend("type" = ["null", "string"]))]
    pub failed_stage: Option<Text>,
    /// The name of the pipeline.
    pub pipeline_name: Text,
    /// Its version; empty if it has none.
    pipeline_version: Text,
    /// When the run started.
    started_at: Timestamp,
    /// When it ended.
    pub completed_at: Timestamp,
    /// Whether the hub has the result.
    pub delivery: DeliveryState,
}

impl<'a> ResultResponse<'a> {
    pub(super) fn of(result: &'a StoredResult) -> Self {
        let error = result.error.as_ref();
        let details = ResultDetails {
            error_code: error.map(|error| error.code.as_str().into()),
            failed_stage: error.and_then(|error| error.stage.as_deref()).map(Text::from),
            pipeline_name: result.pipeline_name.clone(),
            pipeline_version: result.pipeline_version.clone(),
            started_at: result.started_at,
            completed_at: result.completed_at,
            delivery: result.delivery,
        };
        Self {
            run_id: result.run_id,
            status: result.status,
            duration_ms: Some(result.duration_ms.round() as u64),
            output: Cow::Borrowed(&result.output),
            error: error.map(|error| error.message.as_str().into()),
            details: Some(details),
        }
    }

    pub(super) fn unfinished(run_id: RunId, status: RunStatus) -> Self {
        Self { run_id, status, duration_ms: None, output: Cow::default(), error: None, details: None }
    }

    /// Removes the output, and the message that may quote values, unless `caller` may read them.
    fn visible_to(self, caller: &Caller) -> Self {
        if caller.can_see_outputs() {
            return self;
        }
        Self { output: Cow::default(), error: self.error.map(|_| REDACTED_MESSAGE.into()), ..self }
    }
}

/// Nodes can return NaN, which JSON lacks.
fn serialize_leniently<S: Serializer>(value: &Value, serializer: S) -> Result<S::Ok, S::Error> {
    Lenient(value, &Cell::new(0)).serialize(serializer)
}

/// The query parameters of `GET /results`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListResultsQuery {
    /// Only results of this pipeline.
    pipeline: Option<String>,
    /// `next` of the previous page.
    before: Option<u64>,
    /// The maximum number of results in the page.
    #[schemars(range(min = 1, max = MAX_PAGE_RESULTS), extend("default" = ResultFilter::default().limit))]
    limit: Option<usize>,
}

/// A page of results.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "PipelineResults")]
struct ResultListResponse<'a> {
    results: Vec<ResultResponse<'a>>,
    /// The `before` of the next page, or null on the last. A page may be empty and still have one.
    next: Option<u64>,
}

/// The records that the hub has rejected.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "RejectedRecords")]
struct DeadLetterList {
    dead_letters: Vec<DeadLetter>,
}

/// The number of records that are back in the outbox.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "RetriedRecords")]
struct RetryResponse {
    retried: usize,
}

async fn list(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<ListResultsQuery>, QueryRejection>,
) -> Result<Response, DeviceProblem> {
    let ListResultsQuery { pipeline, before, limit } = parse_query(params)?;
    let limit = page_limit(limit, ResultFilter::default().limit, MAX_PAGE_RESULTS)?;
    let mut filter = ResultFilter::default();
    filter.pipeline = pipeline.map(Text::from);
    filter.before = before;
    filter.limit = limit;
    let page = device_of(&app)?.results(filter).await?;
    let visible = page.results.iter().filter(|result| caller.can_see_workflow(&result.pipeline_name));
    let results = visible.map(|result| ResultResponse::of(result).visible_to(&caller)).collect();
    Ok(json_response(StatusCode::OK, &ResultListResponse { results, next: page.next })?)
}

/// `GET /status/{run}`. A device adds the members of the run's result, which outlives the host's memory of the run.
pub(crate) async fn run_status(
    caller: Caller,
    State(app): State<App>,
    PathParams(run): PathParams<String>,
) -> Result<Response, Problem> {
    let run = resolve_run(&app, &run).await?;
    let Some(device) = &app.0.host.device else { return status_response(&app, &caller, run).await };
    // In this order, because a run that ends in between already has its result.
    let known = with_status(&app, &caller, run, |response| members_of(response)).await;
    let is_open = app.0.host.runs.summary(run).is_ok_and(|summary| !summary.status.is_end());
    let result = if is_open { None } else { device.result(run).await? };
    let body = match result.filter(|result| caller.can_see_workflow(&result.pipeline_name)) {
        Some(result) => {
            let mut body = known.unwrap_or_default();
            body.extend(members_of(&ResultResponse::of(&result).visible_to(&caller))?);
            body
        }
        None => {
            let mut body = known?;
            body.extend(["duration_ms", "output", "error"].map(|name| (name.to_owned(), Json::Null)));
            body
        }
    };
    json_response(StatusCode::OK, &body)
}

pub(super) fn members_of(object: &impl Serialize) -> Result<JsonMap<String, Json>, Problem> {
    match serde_json::to_value(object) {
        Ok(Json::Object(members)) => Ok(members),
        Ok(_) => Err(Error::internal("the response is no object").into()),
        Err(error) => Err(Error::internal(format!("cannot encode the response: {error}")).into()),
    }
}

async fn dead_letters(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let dead_letters = device_of(&app)?.dead_letters().await?;
    Ok(json_response(StatusCode::OK, &DeadLetterList { dead_letters })?)
}

async fn retry_dead_letters(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let retried = device_of(&app)?.retry_dead_letters().await?;
    Ok(json_response(StatusCode::OK, &RetryResponse { retried })?)
}
