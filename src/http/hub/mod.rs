//! The routes of a hub: those that devices call with their own keys, and those of operators.
//!
//! ```text
//! /api/v1/…          ──> gate (device key, limits) ──> uplink, flowmason ──────────────────┐
//! /devices…, /hub…   ──> guard (API key, audit) ─────> devices, history, entries, pipelines ┴─> Hub
//! ```

mod devices;
mod entries;
mod flowmason;
mod gate;
mod history;
mod masking;
mod pipelines;
mod uplink;

use axum::{
    extract::FromRequestParts,
    http::{HeaderValue, StatusCode, header, request::Parts},
    response::Response,
    routing::MethodFilter,
};
use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_runtime::task;

pub(super) use self::gate::{DeviceGate, admit, is_device_route};
use super::{
    app::{ApiRoute, route},
    problem::Problem,
    state::App,
};
use crate::host::{
    hub::Hub,
    uplink::{ENROL_PATH, HEALTH_PATH, SYNC_PATH, UPLOAD_PATH},
};

pub(super) fn routes() -> Vec<ApiRoute> {
    const GET: MethodFilter = MethodFilter::GET;
    const POST: MethodFilter = MethodFilter::POST;
    const PUT: MethodFilter = MethodFilter::PUT;
    const PATCH: MethodFilter = MethodFilter::PATCH;
    const DELETE: MethodFilter = MethodFilter::DELETE;
    vec![
        route(GET, HEALTH_PATH, uplink::health),
        route(POST, ENROL_PATH, uplink::enrol),
        route(POST, UPLOAD_PATH, uplink::upload),
        route(POST, SYNC_PATH, uplink::sync),
        route(POST, "/api/v1/edge/results", flowmason::store_result),
        route(GET, "/api/v1/edge/pipelines", flowmason::list_pipelines),
        route(GET, "/api/v1/edge/pipelines/{name}", flowmason::get_pipeline),
        route(GET, "/devices", devices::list),
        route(POST, "/devices", devices::add),
        route(POST, "/devices/codes", devices::create_code),
        route(GET, "/devices/{name}", devices::get),
        route(PATCH, "/devices/{name}", devices::update),
        route(DELETE, "/devices/{name}", devices::remove),
        route(POST, "/devices/{name}/revoke", devices::revoke),
        route(GET, "/devices/{name}/results", history::device_results),
        route(GET, "/devices/{name}/events", history::events),
        route(GET, "/devices/{name}/entries", entries::list),
        route(PUT, "/devices/{name}/entries/{*key}", entries::put),
        route(DELETE, "/devices/{name}/entries/{*key}", entries::delete),
        route(GET, "/devices/{name}/conflicts", entries::conflicts),
        route(POST, "/devices/{name}/conflicts/{*key}", entries::resolve),
        route(GET, "/hub", devices::summary),
        route(POST, "/hub/backup", devices::backup),
        route(GET, "/hub/results", history::all_results),
        route(GET, "/hub/pipelines", pipelines::list),
        route(GET, "/hub/pipelines/{name}", pipelines::get),
        route(PUT, "/hub/pipelines/{name}", pipelines::put),
        route(DELETE, "/hub/pipelines/{name}", pipelines::remove),
        route(POST, "/hub/pipelines/{name}/test", pipelines::test),
        route(POST, "/hub/pipelines/{name}/publish", pipelines::publish),
        route(POST, "/hub/pipelines/{name}/rollback", pipelines::rollback),
        route(PUT, "/hub/pipelines/{name}/assignment", pipelines::assign),
    ]
}

/// Extracts the hub of the host.
struct HostHub(Hub);

impl FromRequestParts<App> for HostHub {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, app: &App) -> Result<Self, Problem> {
        app.0.host.hub.clone().map(Self).ok_or_else(|| {
            let hint =
                "add the section `[devices]` to its config, or start it with `--set devices.keep_days=90`";
            Error::missing("hub.disabled", "this host is not a hub").with_hint(hint).into()
        })
    }
}

/// Reports a limit of size as 413. Its kind alone would give 429, which clients retry.
fn size_problem(error: Error) -> Problem {
    let is_size = error.kind() == ErrorKind::Limit && error.retry() == Retry::Never;
    let problem = Problem::from(error);
    if is_size { problem.with_status(StatusCode::PAYLOAD_TOO_LARGE) } else { problem }
}

/// Names what a request has created, for the client and for the audit log.
fn with_location(mut response: Response, location: String) -> Response {
    response.headers_mut().extend(HeaderValue::try_from(location).ok().map(|path| (header::LOCATION, path)));
    response
}

/// Runs `work` off the executor, because its time grows with a message.
async fn off_executor<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let result = task::spawn_blocking(work).await;
    result.map_err(|error| Error::internal(format!("cannot process a message: {error}")))
}
