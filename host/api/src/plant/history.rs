//! Handlers that list and query the series of the history.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{Value, reading::time_zone};
use kailash_edge::plant::{
    NamePattern,
    history::{Answer, History, Interval, Listing, MAX_POINTS, Point},
};
use kailash_host_base::keys::Scope::Read;
use kailash_nodes::plant::QueryRange;
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use crate::{
    access::Visibility::Entries,
    caller::Caller,
    openapi::Operation,
    path::{page_limit, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

const DEFAULT_LIMIT: usize = 10_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/history", list).access(Read, Entries).describe(|api| {
            api.named("listSeries", "List the series of the history, each with its newest sample")
                .query::<SeriesListQuery>()
                .returns::<Listing>(200, "The series.")
        }),
        Route::get("/history/points", points).access(Read, Entries).describe(|api| {
            api.named("queryHistory", "Read the samples of a series, or its intervals").with(returns_points)
        }),
    ]
}

/// Describes a query of one series.
pub(super) fn returns_points(mut api: Operation) -> Operation {
    let answers = [api.response_schema::<Answer<Point>>(), api.response_schema::<Answer<Interval>>()];
    api.query::<PointsQuery>()
        .returns_as(
            200,
            "The samples, or with `every` the intervals.",
            "application/json",
            json!({ "anyOf": answers }),
        )
        .error(404, "There is no such series.")
}

/// The query parameters of `GET /history`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SeriesListQuery {
    /// Only the series with this name, in which one `*` stands for any text.
    name: Option<String>,
}

/// The query parameters for the points of a series.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PointsQuery {
    /// The name of the series.
    pub(super) name: String,
    /// The start: a time, or an age such as `7d`. Defaults to a day before `to`.
    from: Option<String>,
    /// The first time after the end, or an age. Defaults to now.
    to: Option<String>,
    /// The intervals: a length in seconds or as in `1h`, `week`, `month`, `year`, or the starts of shifts such as
    /// `06:00,18:00`. Without it, the samples are returned.
    every: Option<String>,
    /// The time zone of the days, shifts and months in `every`, and of times without an offset. Defaults to UTC.
    timezone: Option<String>,
    /// The maximum number of samples.
    #[schemars(range(min = 1, max = MAX_POINTS), extend("default" = DEFAULT_LIMIT))]
    limit: Option<usize>,
}

async fn list(
    caller: Caller,
    State(app): State<App>,
    query: Result<Query<SeriesListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    caller.check_may_see_values(false)?;
    let pattern = NamePattern::parse(parse_query(query)?.name.as_deref().unwrap_or("*"))?;

    let history = app.0.host.plant.history.clone();
    task::blocking(move || Ok(json_response(StatusCode::OK, &history.list(&pattern)?))).await?
}

async fn points(
    caller: Caller,
    State(app): State<App>,
    query: Result<Query<PointsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    caller.check_may_see_values(false)?;
    answer(app.0.host.plant.history.clone(), parse_query(query)?).await
}

pub(super) async fn answer(history: History, query: PointsQuery) -> Result<Response, Problem> {
    let PointsQuery { name, from, to, every, timezone, limit } = query;
    let limit = page_limit(limit, DEFAULT_LIMIT, MAX_POINTS)?;
    let zone = time_zone(timezone.as_deref())?;
    let borders = [from, to, every].map(|text| text.map(Value::from));
    let QueryRange { times, every } =
        QueryRange::parse(borders.each_ref().map(Option::as_ref), history.now(), &zone)?;

    task::blocking(move || match every {
        Some(every) => Ok(json_response(StatusCode::OK, &history.intervals(&name, times, &every)?)),
        None => Ok(json_response(StatusCode::OK, &history.samples(&name, times, limit)?)),
    })
    .await?
}
