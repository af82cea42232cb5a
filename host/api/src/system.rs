//! Handlers for liveness, readiness, metrics and security findings.

use axum::{
    extract::State,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::RunStatus;
use kailash_host_base::{finding::Finding, keys::Scope::Read};
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::WholeHost,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};

pub(crate) const TOPIC: Topic = Topic {
    name: "system",
    description: "Health, readiness, metrics and security findings of the host.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/health", health).probe().describe(|api| {
            api.named("health", "Check that the host is alive")
                .returns::<HealthResponse>(200, "The host is alive.")
        }),
        Route::get("/ready", ready).probe().describe(|api| {
            api.named("ready", "Check that the host accepts runs")
                .returns::<ReadinessResponse>(200, "The host accepts runs.")
                .returns::<ReadinessResponse>(503, NOT_READY)
                .error(503, NOT_READY)
        }),
        Route::get("/metrics", metrics).access(Read, WholeHost).describe(|api| {
            api.named("metrics", "Get the host's metrics").returns_as(
                200,
                "The metrics.",
                "application/openmetrics-text",
                json!({ "type": "string" }),
            )
        }),
        Route::get("/security", security).access(Read, WholeHost).describe(|api| {
            api.named("security", "List the host's security findings")
                .returns::<SecurityResponse>(200, "The findings, warnings first.")
        }),
    ]
}

const NOT_READY: &str = "The host is joining its cluster or shutting down, or runs are blocked because the journal cannot be written.";

/// The response of a live host.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Health")]
pub(crate) struct HealthResponse {
    #[schemars(extend("const" = "healthy"))]
    status: &'static str,
    /// The release of the host.
    version: &'static str,
}

/// Whether a host accepts runs.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Readiness")]
pub struct ReadinessResponse {
    /// `joining`: a host with `cluster.founders` has not caught up with its cluster yet.
    /// `waits_for_room`: runs are blocked because the journal cannot be written, usually because its disk is full.
    #[schemars(extend("enum" = ["ready", "joining", "stopping", "waits_for_room"]))]
    pub status: String,
    /// The number of running runs.
    pub running: usize,
    /// The number of queued runs.
    pub pending: usize,
    /// The number of runs that wait for a timer or a signal.
    pub suspended: usize,
    /// The number of files that the host skipped, if any. `GET /security` lists them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unusable_files: Option<usize>,
    /// Whether the host reaches a majority, if it is in a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quorum: Option<bool>,
}

/// The security findings of a host.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Security")]
struct SecurityResponse {
    findings: Vec<Finding>,
}

pub(crate) async fn health() -> Result<Response, Problem> {
    json_response(StatusCode::OK, &HealthResponse { status: "healthy", version: env!("CARGO_PKG_VERSION") })
}

async fn ready(State(app): State<App>) -> Result<Response, Problem> {
    let host = &app.0.host;
    let runs = &host.runs;
    let (status, ready) =
        match readiness(runs.is_draining() || host.is_leaving(), runs.is_blocked_on_journal()) {
            (StatusCode::OK, _) if host.is_joining() => (StatusCode::SERVICE_UNAVAILABLE, "joining"),
            readiness => readiness,
        };
    let body = ReadinessResponse {
        status: ready.to_owned(),
        running: runs.count(RunStatus::Running),
        pending: runs.count(RunStatus::Pending),
        suspended: runs.count(RunStatus::Suspended),
        unusable_files: Some(host.unusable_files()).filter(|count| *count > 0),
        // A host without a quorum stays ready: it serves local work, and its peers may start only once it is ready.
        quorum: host.cluster.has_quorum(),
    };
    json_response(status, &body)
}

/// Returns the HTTP status and the `status` value of `/ready`.
fn readiness(is_draining: bool, is_journal_blocked: bool) -> (StatusCode, &'static str) {
    match (is_draining, is_journal_blocked) {
        (true, _) => (StatusCode::SERVICE_UNAVAILABLE, "stopping"),
        (false, true) => (StatusCode::SERVICE_UNAVAILABLE, "waits_for_room"),
        (false, false) => (StatusCode::OK, "ready"),
    }
}

async fn metrics(State(app): State<App>) -> Result<Response, Problem> {
    Ok(openmetrics(app.0.host.metrics.text().await?))
}

async fn security(State(app): State<App>) -> Result<Response, Problem> {
    let findings = task::blocking(move || app.0.host.findings()).await?;
    json_response(StatusCode::OK, &SecurityResponse { findings })
}

/// Builds an OpenMetrics response.
pub(crate) fn openmetrics(text: String) -> Response {
    let media = HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8");
    ([(header::CONTENT_TYPE, media)], text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_not_ready_while_draining_or_blocked_on_the_journal() {
        let results = [(false, false), (false, true), (true, true)]
            .map(|(is_draining, is_journal_blocked)| readiness(is_draining, is_journal_blocked));
        assert_eq!(results.map(|(status, _)| status.as_u16()), [200, 503, 503]);
        assert_eq!(results.map(|(_, ready)| ready), ["ready", "waits_for_room", "stopping"]);
    }
}
