//! Handlers for the results and the events that devices have uploaded.

use std::cell::Cell;

use axum::{
    extract::{Query, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{MAX_DEPTH, RunStatus, Text, Value, json::Lenient};
use kailash_host_base::keys::Scope::Read;
use kailash_host_devices::{
    hub::{
        DEFAULT_PAGE_SIZE, EventKindSchema, EventPage, EventQuery, Hub, MAX_PAGE_SIZE, ResultPage,
        ResultQuery, ResultStatusSchema,
    },
    uplink::{RecordKind, ResultError},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{HostHub, on_device, on_hub};
use crate::{
    access::Visibility::WholeHost,
    caller::Caller,
    device_gate::off_executor,
    openapi::Operation,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/devices/{name}/results", device_results).access(Read, WholeHost).describe(|api| {
            api.named("listDeviceResults", "List the results of a device")
                .with(on_device)
                .with(result_listing)
        }),
        Route::get("/devices/{name}/events", events).access(Read, WholeHost).describe(|api| {
            api.named("listDeviceEvents", "List the alerts, log lines and samples of a device")
                .with(on_device)
                .description("If the API key hides outputs, the content of a log line is null.")
                .query::<DeviceEventsQuery>()
                .returns::<EventPage>(200, "A page of events, newest first.")
        }),
        Route::get("/hub/results", all_results).access(Read, WholeHost).describe(|api| {
            api.named("listHubResults", "List the results of all devices").with(on_hub).with(result_listing)
        }),
    ]
}

fn result_listing(api: Operation) -> Operation {
    api.description("If the API key hides outputs, `output` is null and the message of an error is empty.")
        .query::<DeviceResultsQuery>()
        .returns::<ResultPage>(200, "A page of results, in reverse order of arrival.")
}

/// The levels of JSON around a value in a page, and one to spare.
const PAGE_DEPTH: usize = 4;

/// The query parameters of a list of results.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DeviceResultsQuery {
    /// Only results of this pipeline.
    pipeline: Option<Text>,
    /// Only results with this status.
    #[schemars(with = "Option<ResultStatusSchema>")]
    status: Option<RunStatus>,
    /// The `next` of the previous page.
    before: Option<u64>,
    /// The size of the page.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
}

/// The query parameters of a list of events.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DeviceEventsQuery {
    /// Only events of this kind.
    #[schemars(with = "Option<EventKindSchema>")]
    kind: Option<RecordKind>,
    /// The `next` of the previous page.
    before: Option<u64>,
    /// The size of the page.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = DEFAULT_PAGE_SIZE))]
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
    let mut query = ResultQuery::default();
    query.device = device;
    query.pipeline = pipeline;
    query.status = status;
    query.before = before;
    query.limit = limit;
    let mut page = hub.results(&query).await?;
    if !caller.can_see_outputs() {
        for result in &mut page.results {
            result.output = Value::Null;
            result.metadata = Value::Null;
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
    let mut query = EventQuery::default();
    query.kind = kind;
    query.before = before;
    query.limit = limit;
    let mut page = hub.events(&name, &query).await?;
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
