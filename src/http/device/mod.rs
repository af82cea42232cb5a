//! The routes of a device: those of FlowMason Edge in both of its spellings, and those for results and shared entries.
//!
//! ```text
//! TCP ──> guard (API key) ──────────┐
//! `kailash edge` ──> `owner` ───────┴──> execute, pipelines, results, entries, status ──> Device
//! ```

mod entries;
mod execute;
#[cfg(feature = "cli")]
mod owner;
mod pipelines;
mod problem;
mod results;
mod status;

use axum::routing::MethodFilter;
use kailash_core::{Error, Result};
use kailash_runtime::task;

use self::entries::{SettingEntries, StateEntries};
#[cfg(feature = "cli")]
pub(crate) use self::owner::{ControlSocket, OwnerApi, SocketPath};
pub(super) use self::{execute::execute_body, results::run_status};
use super::{
    app::{ApiRoute, route},
    problem::Problem,
    state::App,
};
use crate::host::device::Device;

/// Returns the routes that only a device has.
pub(super) fn routes() -> Vec<ApiRoute> {
    const GET: MethodFilter = MethodFilter::GET;
    const POST: MethodFilter = MethodFilter::POST;
    const PUT: MethodFilter = MethodFilter::PUT;
    const DELETE: MethodFilter = MethodFilter::DELETE;
    vec![
        route(GET, "/status", status::status),
        route(GET, "/models", status::models),
        route(POST, "/sync", status::sync),
        route(POST, "/execute/{name}", execute::execute_named),
        route(POST, "/run/{name}", execute::run_named),
        route(GET, "/pipelines", pipelines::list),
        route(POST, "/pipelines", pipelines::cache),
        route(GET, "/pipelines/{name}", pipelines::get),
        route(DELETE, "/pipelines/{name}", pipelines::remove),
        route(GET, "/results", results::list),
        route(GET, "/dead-letters", results::dead_letters),
        route(POST, "/dead-letters/retry", results::retry_dead_letters),
        route(GET, "/settings", entries::list::<SettingEntries>),
        route(GET, "/settings/{key}", entries::get::<SettingEntries>),
        route(PUT, "/settings/{key}", entries::put::<SettingEntries>),
        route(DELETE, "/settings/{key}", entries::delete::<SettingEntries>),
        route(GET, "/state", entries::list::<StateEntries>),
        route(GET, "/state/{key}", entries::get::<StateEntries>),
        route(PUT, "/state/{key}", entries::put::<StateEntries>),
        route(DELETE, "/state/{key}", entries::delete::<StateEntries>),
        route(GET, "/conflicts", entries::conflicts),
        route(POST, "/conflicts/{*key}", entries::resolve),
    ]
}

/// Returns the device. The router of any other host does not have these routes.
fn device_of(app: &App) -> Result<&Device, Problem> {
    app.0.host.device.as_ref().ok_or_else(|| Error::internal("the host is no device").into())
}

/// Completes a change even if its client disconnects, which would leave an entry stored but not in effect.
async fn detached<T: Send + 'static>(change: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    task::spawn(change)
        .await
        .map_err(|error| Error::internal(format!("a change of the device failed: {error}")))?
}
