//! Handlers that list, drain and rebalance the hosts that rollouts choose from.

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_host_fleet::rollouts::{FleetMember, FunctionMove};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    access::Visibility::WholeHost, openapi::Operation, path::PathParams, problem::Problem, route::Route,
    run_response::json_response, state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/fleet", list).access(Read, WholeHost).describe(|api| {
            api.named("listFleet", "List the hosts with their status, load and health")
                .returns::<FleetList<FleetMember>>(200, "The hosts, ordered by id.")
        }),
        Route::put("/fleet/{host}/drain", drain).access(Manage, WholeHost).describe(|api| {
            api.named("drainHost", "Give a host nothing new, and move its replicas to other hosts")
                .with(changes_host)
        }),
        Route::delete("/fleet/{host}/drain", undrain)
            .access(Manage, WholeHost)
            .describe(|api| api.named("undrainHost", "Give a drained host work again").with(changes_host)),
        Route::post("/fleet/rebalance", rebalance).access(Manage, WholeHost).describe(|api| {
            api.named("rebalanceFleet", "Move replicas off overloaded hosts")
                .returns::<FleetMoves>(200, "The moves that have started.")
        }),
    ]
}

fn changes_host(api: Operation) -> Operation {
    api.path::<String>("host", "The id of the host.")
        .returns_empty(204, "The change is stored.")
        .error(404, "There is no such host.")
}

/// The rollout targets.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FleetHosts")]
pub struct FleetList<H> {
    /// The hosts.
    pub hosts: Vec<H>,
}

/// The result of rebalancing.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FleetMoves")]
pub struct FleetMoves {
    /// The moves.
    pub moves: Vec<FunctionMove>,
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &FleetList { hosts: app.0.host.rollouts.hosts().await? })
}

async fn drain(State(app): State<App>, PathParams(host): PathParams<String>) -> Result<Response, Problem> {
    app.0.host.rollouts.drain(&host, true).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn undrain(State(app): State<App>, PathParams(host): PathParams<String>) -> Result<Response, Problem> {
    app.0.host.rollouts.drain(&host, false).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn rebalance(State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &FleetMoves { moves: app.0.host.rollouts.rebalance().await? })
}
