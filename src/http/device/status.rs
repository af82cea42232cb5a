//! Handlers for the status of a device, its model files and its sync.

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::Error;
use serde_json::{Map as JsonMap, Value as Json, json};

use super::{device_of, problem::DeviceProblem, results::members_of};
use crate::{
    edge_runtime::RuntimeStatus,
    host::{
        device::{Device, PipelineOrigin, SyncReport},
        keys::Scope::{Execute, Read},
    },
    http::{
        access::Visibility::WholeHost, audit::Audit, route::Route, run_response::json_response, state::App,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/status", status).access(Read, WholeHost),
        Route::get("/models", models).access(Read, WholeHost),
        Route::post("/sync", sync).access(Execute, WholeHost).audit(Audit::Activity),
    ]
}

async fn status(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let status = RuntimeStatus::of(&app.0.host, device_of(&app)?).await?;
    let mut body = Json::from(members_of(&status.device)?);
    body["running"] = status.running.into();
    body["executor_ready"] = status.executor_ready.into();
    body["llm_available"] = status.llm_available.into();
    body["cached_models"] = status.cached_models.into();
    // FlowMason's clients may read it into an integer.
    body["uptime_seconds"] = (status.device.uptime_seconds as u64).into();
    Ok(json_response(StatusCode::OK, &body)?)
}

/// `GET /models`
#[cfg(feature = "http")]
async fn models(State(app): State<App>) -> Result<Response, DeviceProblem> {
    let mut models = Vec::new();
    for model in crate::edge_runtime::cached_models(&app.0.host).await? {
        let mut members = members_of(&model)?;
        members.insert("size_gb".into(), (model.size_bytes as f64 / 1e9).into());
        models.push(members);
    }
    Ok(json_response(StatusCode::OK, &json!({ "models": models }))?)
}

/// `GET /models`: this build has no model cache.
#[cfg(not(feature = "http"))]
async fn models() -> Result<Response, DeviceProblem> {
    Ok(json_response(StatusCode::OK, &json!({ "models": [] }))?)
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

fn completed_sync(device: &Device, report: &SyncReport) -> Json {
    let from_hub = device.pipelines().into_iter().filter(|pipeline| pipeline.source == PipelineOrigin::Cloud);
    let pipelines: JsonMap<_, _> =
        from_hub.map(|pipeline| (pipeline.name.to_string(), pipeline.problem.is_none().into())).collect();
    json!({
        "results": { "synced": report.synced, "failed": report.rejected, "pending": device.status().pending_results },
        "pipelines": pipelines, "changed_pipelines": report.pipelines, "conflicts": report.conflicts,
    })
}

fn failed_sync(device: &Device, error: &Error) -> Json {
    let mut body = json!({ "error": error.message(), "code": error.code(), "hint": error.hint() });
    if error.code() == "device.no_hub" {
        // FlowMason's clients compare this text.
        (body["error"], body["detail"]) = ("Sync not configured".into(), error.message().into());
        return body;
    }
    body["results"] = json!({
        "synced": 0, "failed": 0, "pending": device.status().pending_results,
        "offline": error.code() == "hub.unreachable", "error": error.message(),
    });
    body["pipelines"] = json!({});
    body
}
