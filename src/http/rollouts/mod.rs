//! Handlers that start, show and steer rollouts, and those of the fleet. No response contains a payload.

mod fleet;
mod start;

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::MethodFilter,
};
use kailash_core::{Error, ErrorKind};
use serde_json::{Value as Json, json};

use super::{
    app::{ApiRoute, route},
    caller::{Caller, ManageAccess, ReadAccess},
    listing::listing_response,
    path::PathParams,
    problem::Problem,
    run_response::json_response,
    state::App,
};
use crate::host::{
    placement::PlacedFlow,
    rollouts::{DocumentKind, RolloutStatus},
};

/// The kind and the name in a path.
type RolloutPath = PathParams<(String, String)>;

pub(super) fn routes() -> [ApiRoute; 11] {
    [
        route(MethodFilter::GET, "/rollouts", list),
        route(MethodFilter::POST, "/rollouts", start::start),
        route(MethodFilter::GET, "/rollouts/{kind}/{name}", get),
        route(MethodFilter::DELETE, "/rollouts/{kind}/{name}", remove),
        route(MethodFilter::POST, "/rollouts/{kind}/{name}/pause", pause),
        route(MethodFilter::POST, "/rollouts/{kind}/{name}/resume", resume),
        route(MethodFilter::POST, "/rollouts/{kind}/{name}/undo", undo),
        route(MethodFilter::GET, "/fleet", fleet::list),
        route(MethodFilter::PUT, "/fleet/{host}/drain", fleet::drain),
        route(MethodFilter::DELETE, "/fleet/{host}/drain", fleet::undrain),
        route(MethodFilter::POST, "/fleet/rebalance", fleet::rebalance),
    ]
}

/// `GET /rollouts`
async fn list(ReadAccess { 0: caller }: ReadAccess, State(app): State<App>) -> Result<Response, Problem> {
    let host = &app.0.host;
    let (rollouts, placed) = tokio::join!(host.rollouts.list(), host.placement.flows());
    let visible = rollouts?.into_iter().filter(|status| can_see(&caller, &status.kind, &status.name));
    let rollouts: Vec<_> = visible.map(|status| redact(status, &caller)).collect();
    let placed = placed.iter().filter(|placed| caller.can_see_workflow(&placed.flow.name));
    let placed: Vec<_> = placed.map(placed_json).collect();
    let unreadable = host.rollouts.unreadable(|kind, name| can_see(&caller, kind, name));
    listing_response(json!({ "rollouts": rollouts, "placed_flows": placed }), &unreadable)
}

/// `GET /rollouts/{kind}/{name}`
async fn get(
    ReadAccess { 0: caller }: ReadAccess,
    State(app): State<App>,
    PathParams((kind, name)): RolloutPath,
) -> Result<Response, Problem> {
    if !can_see(&caller, &kind, &name) {
        let message =
            "the API key is restricted to certain workflows, and this rollout belongs to none of them";
        return Err(Error::new(ErrorKind::Denied, "key.workflow", message).into());
    }
    respond(app.0.host.rollouts.status(&kind, &name).await?, &caller)
}

/// `DELETE /rollouts/{kind}/{name}`
async fn remove(
    _: ManageAccess,
    State(app): State<App>,
    PathParams((kind, name)): RolloutPath,
) -> Result<Response, Problem> {
    app.0.host.rollouts.remove(&kind, &name).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// `POST /rollouts/{kind}/{name}/pause`
async fn pause(
    ManageAccess { 0: caller }: ManageAccess,
    State(app): State<App>,
    PathParams((kind, name)): RolloutPath,
) -> Result<Response, Problem> {
    respond(app.0.host.rollouts.pause(&kind, &name).await?, &caller)
}

/// `POST /rollouts/{kind}/{name}/resume`
async fn resume(
    ManageAccess { 0: caller }: ManageAccess,
    State(app): State<App>,
    PathParams((kind, name)): RolloutPath,
) -> Result<Response, Problem> {
    respond(app.0.host.rollouts.resume(&kind, &name).await?, &caller)
}

/// `POST /rollouts/{kind}/{name}/undo`
async fn undo(
    ManageAccess { 0: caller }: ManageAccess,
    State(app): State<App>,
    PathParams((kind, name)): RolloutPath,
) -> Result<Response, Problem> {
    respond(app.0.host.rollouts.undo(&kind, &name).await?, &caller)
}

/// A function is no workflow, so a key that lists its workflows does not see it.
fn can_see(caller: &Caller, kind: &str, name: &str) -> bool {
    match DocumentKind::named(kind) {
        Some(_) => caller.can_see_workflow(name),
        None => !caller.has_workflow_list(),
    }
}

fn respond(status: RolloutStatus, caller: &Caller) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &redact(status, caller))
}

/// Removes messages, which may quote values, if the caller may not read outputs.
fn redact(mut status: RolloutStatus, caller: &Caller) -> RolloutStatus {
    if !caller.can_see_outputs() {
        status.reason = None;
        status.hosts.iter_mut().for_each(|host| host.error = None);
    }
    status
}

fn placed_json(PlacedFlow { flow, parts, .. }: &PlacedFlow) -> Json {
    let updated = parts.iter().filter(|part| part.version == Some(flow.version)).count();
    json!({
        "name": flow.name, "status": flow.standing.as_str(), "version": flow.version,
        "parts": parts.len(), "updated_parts": updated,
    })
}
