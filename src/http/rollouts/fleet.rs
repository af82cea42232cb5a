//! Handlers that list, drain and rebalance the hosts that rollouts choose from.

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde_json::json;

use crate::{
    host::keys::Scope::{Manage, Read},
    http::{
        access::Visibility::WholeHost, path::PathParams, problem::Problem, route::Route,
        run_response::json_response, state::App,
    },
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/fleet", list).access(Read, WholeHost),
        Route::put("/fleet/{host}/drain", drain).access(Manage, WholeHost),
        Route::delete("/fleet/{host}/drain", undrain).access(Manage, WholeHost),
        Route::post("/fleet/rebalance", rebalance).access(Manage, WholeHost),
    ]
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "hosts": app.0.host.rollouts.hosts().await? }))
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
    json_response(StatusCode::OK, &json!({ "moves": app.0.host.rollouts.rebalance().await? }))
}
