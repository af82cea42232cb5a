//! Handlers for the status of a device, its model files and its sync.

use std::collections::BTreeMap;

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::Error;
use kailash_host::edge_runtime::RuntimeStatus;
use kailash_host_base::keys::Scope::{Execute, Read};
use kailash_host_devices::device::{Device, DeviceStatus, PipelineOrigin, SyncReport};
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};

use super::{device_of, problem::DeviceProblem, results::members_of};
use crate::{
    access::Visibility::WholeHost, audit::Audit, route::Route, run_response::json_response, state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/status", status).access(Read, WholeHost).describe(|api| {
            api.named("getDeviceStatus", "Get the status of the device")
                .description("Waits at most half a second for the model server, and never for the hub.")
                .returns::<StatusResponse>(200, "The status.")
        }),
        Route::get("/models", models).access(Read, WholeHost).describe(|api| {
            api.named("listModelFiles", "List the model files")
                .returns::<ModelFileList>(200, "The files, by name.")
        }),
        Route::post("/sync", sync).access(Execute, WholeHost).audit(Audit::Activity).describe(|api| {
            api.named("syncDevice", "Sync with the hub now")
                .description("Sends the outbox, and exchanges pipelines, settings and state.")
                .returns::<SyncResponse>(200, "What the sync has done, or its `error`.")
        }),
    ]
}

/// The status of a device.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "DeviceStatus", transform = whole_uptime)]
pub struct StatusResponse {
    /// The pipelines, the results and the sync.
    #[serde(flatten)]
    pub device: DeviceStatus,
    /// Whether the host is up and not shutting down.
    running: bool,
    /// Whether a run could start and end now.
    executor_ready: bool,
    /// Whether the model server answers.
    pub llm_available: bool,
    /// The number of model files.
    pub cached_models: usize,
}

fn whole_uptime(schema: &mut Schema) {
    let uptime = &mut schema.ensure_object()["properties"]["uptime_seconds"];
    uptime["type"] = "integer".into();
    uptime["minimum"] = 0.into();
}

async fn status(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let RuntimeStatus { device, running, executor_ready, llm_available, cached_models, .. } =
        RuntimeStatus::of(&app.0.host, device_of(&app)?).await?;
    let status = StatusResponse { device, running, executor_ready, llm_available, cached_models };
    let mut body = members_of(&status)?;
    // FlowMason's clients may read it into an integer.
    body.insert("uptime_seconds".into(), (status.device.uptime_seconds as u64).into());
    Ok(json_response(StatusCode::OK, &body)?)
}

/// The model files of a device.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "ModelFiles")]
struct ModelFileList {
    models: Vec<ModelFile>,
}

/// A model file.
#[cfg(feature = "http")]
#[derive(Serialize, JsonSchema)]
struct ModelFile {
    #[serde(flatten)]
    model: kailash_nodes::llm::files::CachedModel,
    /// The size in gigabytes.
    size_gb: f64,
}

#[cfg(feature = "http")]
async fn models(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let models = kailash_host::edge_runtime::cached_models(&app.0.host).await?.into_iter();
    let models = models.map(|model| ModelFile { size_gb: model.size_bytes as f64 / 1e9, model }).collect();
    Ok(json_response(StatusCode::OK, &ModelFileList { models })?)
}

/// This build has no model cache.
#[cfg(not(feature = "http"))]
type ModelFile = kailash_core::Map;

#[cfg(not(feature = "http"))]
async fn models() -> Result<Response, DeviceProblem> {
    Ok(json_response(StatusCode::OK, &ModelFileList { models: Vec::new() })?)
}

/// The outcome of a sync.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "DeviceSync")]
pub struct SyncResponse {
    /// Absent if the device has no hub.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub results: Option<ResultCounts>,
    /// Whether the device can run each pipeline from the hub, by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pipelines: Option<BTreeMap<String, bool>>,
    /// The pipelines that this sync has added, changed or removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed_pipelines: Option<Vec<String>>,
    /// The number of entries with a conflict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conflicts: Option<usize>,
    /// Why the sync failed, if it did.
    #[serde(flatten)]
    pub failure: Option<SyncFailure>,
}

/// The error of a sync.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SyncFailure {
    /// Why the sync failed; `Sync not configured` if the device has no hub or no key.
    pub error: String,
    /// The code of that error.
    pub code: String,
    /// What is not configured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// How to fix the error.
    #[schemars(extend("type" = ["null", "string"]))]
    pub hint: Option<String>,
}

/// What a sync has done with the outbox.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct ResultCounts {
    /// The number of results that the hub has acknowledged. A sync that fails counts none.
    pub synced: u64,
    /// The number that it has rejected, which are in the dead letters.
    pub failed: u64,
    /// The number that remain in the outbox.
    pub pending: u64,
    /// Whether the sync failed because the hub could not be reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    offline: Option<bool>,
    /// Why the sync failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// As in FlowMason, a sync that fails is a 200 that has an `error`.
async fn sync(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let device = device_of(&app)?;
    let body = match device.sync().await {
        Ok(report) => completed_sync(device, &report),
        Err(error) => failed_sync(device, &error),
    };
    Ok(json_response(StatusCode::OK, &body)?)
}

fn completed_sync(device: &Device, report: &SyncReport) -> SyncResponse {
    let from_hub = device.pipelines().into_iter().filter(|pipeline| pipeline.source == PipelineOrigin::Cloud);
    let pipelines = from_hub.map(|pipeline| (pipeline.name.to_string(), pipeline.problem.is_none()));
    let pending = device.status().pending_results;
    let results =
        ResultCounts { synced: report.synced, failed: report.rejected, pending, offline: None, error: None };
    SyncResponse {
        results: Some(results),
        pipelines: Some(pipelines.collect()),
        changed_pipelines: Some(report.pipelines.iter().map(ToString::to_string).collect()),
        conflicts: Some(report.conflicts),
        failure: None,
    }
}

fn failed_sync(device: &Device, error: &Error) -> SyncResponse {
    let message = error.message().to_owned();
    let hint = error.hint().map(str::to_owned);
    let mut failure = SyncFailure { error: message.clone(), code: error.code().into(), detail: None, hint };
    let mut response = SyncResponse::default();
    if error.code() == "device.no_hub" {
        // FlowMason's clients compare this text.
        failure.error = "Sync not configured".into();
        failure.detail = Some(message);
    } else {
        let pending = device.status().pending_results;
        let offline = Some(error.code() == "hub.unreachable");
        response.results =
            Some(ResultCounts { synced: 0, failed: 0, pending, offline, error: Some(message) });
        response.pipelines = Some(BTreeMap::new());
    }
    SyncResponse { failure: Some(failure), ..response }
}
