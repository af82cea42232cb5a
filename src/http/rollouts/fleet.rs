//! Handlers that list, drain and rebalance the hosts that rollouts choose from.

use axum::{
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde_json::json;

use crate::http::{
    caller::{ManageAccess, ReadAccess},
    path::PathParams,
    problem::Problem,
    run_response::json_response,
    state::App,
};

/// `GET /fleet`
pub(super) async fn list(_: ReadAccess, State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "hosts": app.0.host.rollouts.hosts().await? }))
}

/// `PUT /fleet/{host}/drain`
pub(super) async fn drain(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(host): PathParams<String>,
) -> Result<Response, Problem> {
    app.0.host.rollouts.drain(&host, true).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// `DELETE /fleet/{host}/drain`
pub(super) async fn undrain(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(host): PathParams<String>,
) -> Result<Response, Problem> {
    app.0.host.rollouts.drain(&host, false).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// `POST /fleet/rebalance`
pub(super) async fn rebalance(_: ManageAccess, State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "moves": app.0.host.rollouts.rebalance().await? }))
}
