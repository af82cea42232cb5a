//! Handlers that read the stored results of a device, and its dead letters.

use std::cell::Cell;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Error, RunId, RunStatus, Text, Value, exec::Timestamp, json::Lenient};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map as JsonMap, Value as Json, json};

use super::{device_of, problem::DeviceProblem};
use crate::{
    host::{
        device::{DeliveryState, ResultFilter, StoredResult},
        keys::Scope::{Execute, Read},
    },
    http::{
        access::Visibility::{ByWorkflow, WholeHost},
        caller::Caller,
        path::{PathParams, parse_query, resolve_run},
        problem::Problem,
        route::Route,
        run_response::{REDACTED_MESSAGE, json_response, status_response, with_status},
        state::App,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/results", list).access(Read, ByWorkflow),
        Route::get("/dead-letters", dead_letters).access(Read, WholeHost),
        Route::post("/dead-letters/retry", retry_dead_letters).access(Execute, WholeHost),
    ]
}

const MAX_PAGE_RESULTS: usize = 10_000;

/// A result as the API returns it. The first five members are FlowMason's.
#[derive(Serialize)]
pub(super) struct ResultResponse<'a> {
    run_id: RunId,
    status: RunStatus,
    /// Whole milliseconds, because FlowMason's clients may read it into an integer.
    duration_ms: u64,
    #[serde(serialize_with = "serialize_leniently")]
    output: &'a Value,
    error: Option<&'a str>,
    error_code: Option<&'a str>,
    failed_stage: Option<&'a str>,
    pipeline_name: &'a str,
    pipeline_version: &'a str,
    started_at: Timestamp,
    completed_at: Timestamp,
    delivery: DeliveryState,
}

impl<'a> ResultResponse<'a> {
    pub(super) fn of(result: &'a StoredResult) -> Self {
        let error = result.error.as_ref();
        Self {
            run_id: result.run_id,
            status: result.status,
            duration_ms: result.duration_ms.round() as u64,
            output: &result.output,
            error: error.map(|error| error.message.as_str()),
            error_code: error.map(|error| error.code.as_str()),
            failed_stage: error.and_then(|error| error.stage.as_deref()),
            pipeline_name: &result.pipeline_name,
            pipeline_version: &result.pipeline_version,
            started_at: result.started_at,
            completed_at: result.completed_at,
            delivery: result.delivery,
        }
    }

    /// Removes the output, and the message that may quote values, unless `caller` may read them.
    fn visible_to(self, caller: &Caller) -> Self {
        static NO_OUTPUT: Value = Value::Null;
        if caller.can_see_outputs() {
            return self;
        }
        Self { output: &NO_OUTPUT, error: self.error.and(Some(REDACTED_MESSAGE)), ..self }
    }
}

/// Nodes can return NaN, which JSON lacks.
fn serialize_leniently<S: Serializer>(value: &Value, serializer: S) -> Result<S::Ok, S::Error> {
    Lenient(value, &Cell::new(0)).serialize(serializer)
}

/// The query parameters of `GET /results`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListResultsQuery {
    pipeline: Option<String>,
    before: Option<u64>,
    limit: Option<usize>,
}

#[derive(Serialize)]
struct ResultListResponse<'a> {
    results: Vec<ResultResponse<'a>>,
    next: Option<u64>,
}

async fn list(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<ListResultsQuery>, QueryRejection>,
) -> Result<Response, DeviceProblem> {
    let ListResultsQuery { pipeline, before, limit } = parse_query(params)?;
    let limit = limit.unwrap_or(ResultFilter::default().limit);
    if !(1..=MAX_PAGE_RESULTS).contains(&limit) {
        let message = format!("the page size must be from 1 to {MAX_PAGE_RESULTS}");
        return Err(Error::invalid("http.query", message).at("limit").into());
    }
    let page =
        device_of(&app)?.results(ResultFilter { pipeline: pipeline.map(Text::from), before, limit }).await?;
    let visible = page.results.iter().filter(|result| caller.can_see_workflow(&result.pipeline_name));
    let results = visible.map(|result| ResultResponse::of(result).visible_to(&caller)).collect();
    Ok(json_response(StatusCode::OK, &ResultListResponse { results, next: page.next })?)
}

/// `GET /status/{run}`. A device adds the members of the run's result, which outlives the host's memory of the run.
pub(in crate::http) async fn run_status(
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
    let letters = device_of(&app)?.dead_letters().await?;
    Ok(json_response(StatusCode::OK, &json!({ "dead_letters": letters }))?)
}

async fn retry_dead_letters(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let retried = device_of(&app)?.retry_dead_letters().await?;
    Ok(json_response(StatusCode::OK, &json!({ "retried": retried }))?)
}
