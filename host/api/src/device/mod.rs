//! The routes of a device: those of FlowMason Edge in both of its spellings, and those for results and shared entries.
//!
//! ```text
//! TCP ──> guard (API key) ──────────┐
//! `kailash edge` ──> `owner` ───────┴──> execute, pipelines, results, entries, status ──> Device
//! ```

mod entries;
mod execute;
mod pipelines;
mod problem;
mod results;
mod shared_routes;
mod status;

use kailash_core::{Error, Result};
use kailash_host_devices::device::Device;
use kailash_runtime::task;

pub(crate) use self::{
    execute::execute_body,
    results::run_status,
    shared_routes::{extend_execute, extend_status},
};
pub use self::{
    pipelines::CachedPipelineList,
    results::ResultResponse,
    status::{StatusResponse, SyncResponse},
};
use crate::{problem::Problem, route::Topic, state::App};

pub(crate) const TOPIC: Topic = Topic {
    name: "device",
    description: "The pipelines, results, settings and sync of a device, with the routes of FlowMason Edge. \
                  Problems repeat `detail` as `error`.",
    routes: &[status::routes, execute::routes, pipelines::routes, results::routes, entries::routes],
};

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
