//! Handlers for the results and the events that devices have uploaded.

use std::cell::Cell;

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{MAX_DEPTH, RunStatus, Text, Value, json::Lenient};
use serde::Deserialize;

use super::HostHub;
use crate::{
    host::{
        hub::{EventQuery, Hub, ResultQuery},
        keys::Scope::Read,
        uplink::{RecordKind, ResultError},
    },
    http::{
        access::Visibility::WholeHost,
        caller::Caller,
        device_gate::off_executor,
        path::{PathParams, parse_query},
        problem::Problem,
        route::Route,
        run_response::json_response,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/devices/{name}/results", device_results).access(Read, WholeHost),
        Route::get("/devices/{name}/events", events).access(Read, WholeHost),
        Route::get("/hub/results", all_results).access(Read, WholeHost),
    ]
}

/// The levels of JSON around a value in a page, and one to spare.
const PAGE_DEPTH: usize = 4;

/// The query parameters of a list of results.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeviceResultsQuery {
    pipeline: Option<Text>,
    status: Option<RunStatus>,
    before: Option<u64>,
    limit: Option<usize>,
}

/// The query parameters of a list of events.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeviceEventsQuery {
    kind: Option<RecordKind>,
    before: Option<u64>,
    limit: Option<usize>,
}

async fn all_results(
    caller: Caller,
    HostHub(hub): HostHub,
    params: Result<Query<DeviceResultsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    results(&caller, &hub, None, parse_query(params)?).await
}

async fn device_results(
    caller: Caller,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<Text>,
    params: Result<Query<DeviceResultsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    results(&caller, &hub, Some(name), parse_query(params)?).await
}

async fn results(
    caller: &Caller,
    hub: &Hub,
    device: Option<Text>,
    DeviceResultsQuery { pipeline, status, before, limit }: DeviceResultsQuery,
) -> Result<Response, Problem> {
    let mut page = hub.results(&ResultQuery { device, pipeline, status, before, limit }).await?;
    if !caller.can_see_outputs() {
        for result in &mut page.results {
            (result.output, result.metadata) = (Value::Null, Value::Null);
            hide_message(&mut result.error);
        }
    }
    let respond = move || {
        let values = page.results.iter_mut().flat_map(|result| [&mut result.output, &mut result.metadata]);
        values.for_each(fit_json);
        json_response(StatusCode::OK, &page)
    };
    off_executor(respond).await?
}

async fn events(
    caller: Caller,
    HostHub(hub): HostHub,
    PathParams(name): PathParams<String>,
    params: Result<Query<DeviceEventsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let DeviceEventsQuery { kind, before, limit } = parse_query(params)?;
    let mut page = hub.events(&name, &EventQuery { kind, before, limit }).await?;
    if !caller.can_see_outputs() {
        // A log line may quote the error of a run.
        let logs = page.events.iter_mut().filter(|event| event.kind == RecordKind::Log);
        logs.for_each(|event| event.content = Value::Null);
    }
    let respond = move || {
        page.events.iter_mut().for_each(|event| fit_json(&mut event.content));
        json_response(StatusCode::OK, &page)
    };
    off_executor(respond).await?
}

/// Replaces NaN and infinite numbers with null. JSON lacks them, and one such reading must not make a whole page fail.
/// For the same reason, a value that is nested too deeply for clients becomes its JSON text.
pub(super) fn fit_json(value: &mut Value) {
    if serde_json::to_writer(std::io::sink(), &*value).is_err() {
        *value = serde_json::to_value(Lenient(value, &Cell::new(0))).unwrap_or_default().into();
    }
    if value.is_deeper(MAX_DEPTH - PAGE_DEPTH) {
        *value = serde_json::to_string(value).unwrap_or_default().into();
    }
}

/// Removes the message of an error, which may quote values.
pub(super) fn hide_message(error: &mut Option<ResultError>) {
    if let Some(error) = error {
        error.message.clear();
    }
}
