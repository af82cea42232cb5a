//! Handlers that start, show and steer rollouts, and those of the fleet. No response contains a payload.

mod fleet;
mod start;

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, ErrorKind};
use serde_json::{Value as Json, json};

use super::{
    access::Visibility::ByWorkflow,
    caller::Caller,
    listing::listing_response,
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};
use crate::host::{
    keys::Scope::{Manage, Read},
    placement::PlacedFlow,
    rollouts::{DocumentKind, RolloutStatus},
};

pub(super) const TOPIC: Topic = Topic {
    name: "rollouts",
    description: "Bringing versions to many hosts, and the hosts that get them.",
    routes: &[routes, start::routes, fleet::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/rollouts", list).access(Read, ByWorkflow),
        Route::get("/rollouts/{kind}/{name}", get).access(Read, ByWorkflow),
        Route::delete("/rollouts/{kind}/{name}", remove).access(Manage, ByWorkflow),
        Route::post("/rollouts/{kind}/{name}/pause", pause).access(Manage, ByWorkflow),
        Route::post("/rollouts/{kind}/{name}/resume", resume).access(Manage, ByWorkflow),
        Route::post("/rollouts/{kind}/{name}/undo", undo).access(Manage, ByWorkflow),
    ]
}

/// The kind and the name in a path.
type RolloutPath = PathParams<(String, String)>;

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    let host = &app.0.host;
    let (rollouts, placed) = tokio::join!(host.rollouts.list(), host.placement.flows());
    let visible = rollouts?.into_iter().filter(|status| can_see(&caller, &status.kind, &status.name));
    let rollouts: Vec<_> = visible.map(|status| redact(status, &caller)).collect();
    let placed = placed.iter().filter(|placed| caller.can_see_workflow(&placed.flow.name));
    let placed: Vec<_> = placed.map(placed_json).collect();
    let unreadable = host.rollouts.unreadable(|kind, name| can_see(&caller, kind, name));
    listing_response(json!({ "rollouts": rollouts, "placed_flows": placed }), &unreadable)
}

async fn get(
    caller: Caller,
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

async fn remove(State(app): State<App>, PathParams((kind, name)): RolloutPath) -> Result<Response, Problem> {
    app.0.host.rollouts.remove(&kind, &name).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn pause(
    caller: Caller,
    State(app): State<App>,
    PathParams((kind, name)): RolloutPath,
) -> Result<Response, Problem> {
    respond(app.0.host.rollouts.pause(&kind, &name).await?, &caller)
}

async fn resume(
    caller: Caller,
    State(app): State<App>,
    PathParams((kind, name)): RolloutPath,
) -> Result<Response, Problem> {
    respond(app.0.host.rollouts.resume(&kind, &name).await?, &caller)
}

async fn undo(
    caller: Caller,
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
