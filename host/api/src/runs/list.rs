//! The handler that searches the runs.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{RunId, RunStatus, exec::Timestamp};
use kailash_host_base::keys::Scope::Read;
use kailash_host_runs::runs::{Filter, RunQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE};
use crate::{
    access::Visibility::ByWorkflow,
    caller::Caller,
    path::{page_limit, parse_query},
    problem::Problem,
    route::Route,
    run_response::{RunResponse, json_response},
    state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/runs", list).access(Read, ByWorkflow).describe(|api| {
        api.named("listRuns", "List runs, newest first")
            .query::<ListRunsQuery>()
            .returns::<RunPage<RunResponse<'_>>>(200, "A page of runs, without their outputs.")
    })]
}

/// A page of runs.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Runs")]
pub struct RunPage<R> {
    /// The runs, newest first.
    pub runs: Vec<R>,
    /// The value of `before` for the next page; null on the last page.
    #[schemars(with = "Option<String>", extend("format" = "uuid"))]
    pub next: Option<RunId>,
}

/// The query parameters of `GET /runs`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListRunsQuery {
    /// Only runs of this workflow.
    workflow: Option<String>,
    /// Only runs with this status.
    status: Option<RunStatus>,
    /// Only runs that started at this time or later.
    since: Option<Timestamp>,
    /// Only runs that started before this time.
    until: Option<Timestamp>,
    /// Only runs with this `trigger`, or with one that starts with this word.
    trigger: Option<String>,
    /// Only runs whose `failure` has this text in its code or its message.
    error: Option<String>,
    /// Only runs that started before this one: `next` of the previous page.
    before: Option<RunId>,
    /// The maximum number of runs in the page.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
}

async fn list(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<ListRunsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let ListRunsQuery { workflow, status, since, until, trigger, error, before, limit } =
        parse_query(params)?;
    let limit = page_limit(limit, DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE)?;
    let filter = Filter { workflow, status, before };
    let query = RunQuery { filter, since, until, trigger, error, hides_messages: !caller.can_see_outputs() };
    let runs = &app.0.host.runs;
    let found = runs.search(&query, limit, |workflow| caller.can_see_workflow(workflow));
    let next = found.last().filter(|_| found.len() == limit).map(|(run, ..)| *run);
    let page = found.iter().map(|(run, summary, facts)| {
        let response = RunResponse::from_summary(*run, summary).with_facts(facts).with_retry(runs);
        response.quarantined(runs.is_quarantined(*run)).visible_to(&caller)
    });
    json_response(StatusCode::OK, &RunPage { runs: page.collect(), next })
}
