//! Handlers for liveness, readiness, metrics and security findings.

use axum::{
    extract::State,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, RunStatus};
use kailash_runtime::task;
use serde_json::json;

use super::{
    access::Visibility::WholeHost,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};
use crate::host::keys::Scope::Read;

pub(super) const TOPIC: Topic = Topic {
    name: "system",
    description: "Health, readiness, metrics and security findings of the host.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/health", health).probe(),
        Route::get("/ready", ready).probe(),
        Route::get("/metrics", metrics).access(Read, WholeHost),
        Route::get("/security", security).access(Read, WholeHost),
    ]
}

pub(super) async fn health() -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "status": "healthy", "version": env!("CARGO_PKG_VERSION") }))
}

async fn ready(State(app): State<App>) -> Result<Response, Problem> {
    let runs = &app.0.host.runs;
    let (status, ready) = readiness(runs.is_draining(), runs.is_blocked_on_journal());
    let count = |status| runs.count(status);
    let mut body = json!({
        "status": ready, "running": count(RunStatus::Running), "pending": count(RunStatus::Pending),
        "suspended": count(RunStatus::Suspended),
    });
    let unusable = app.0.host.unusable_files();
    if unusable > 0 {
        body["unusable_files"] = unusable.into();
    }
    // A host without a quorum stays ready: it serves local work, and its peers may start only once it is ready.
    if let Some(has_quorum) = app.0.host.cluster.has_quorum() {
        body["quorum"] = has_quorum.into();
    }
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
    let findings = task::spawn_blocking(move || app.0.host.findings()).await;
    let findings = findings.map_err(|error| Error::internal(error.to_string()))??;
    json_response(StatusCode::OK, &json!({ "findings": findings }))
}

/// Builds an OpenMetrics response.
pub(super) fn openmetrics(text: String) -> Response {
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
