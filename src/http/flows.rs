//! Handlers for flows, the streaming workflows that the host keeps running.

use std::collections::BTreeMap;

use axum::{
    Extension,
    extract::{Request, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use hyper_util::rt::TokioIo;
use kailash_core::{Error, Map, Text};
use kailash_runtime::NodeStats;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    body::RequestBody,
    caller::{Caller, ManageAccess, ReadAccess},
    connections::ClientConnection,
    execute::deserialize_version,
    path::PathParams,
    problem::Problem,
    run_response::json_response,
    state::App,
};
use crate::{
    host::flows::{FlowState, Isolate, NodePlacement, PROTOCOL, RemoteNodes, SECRET_HEADER},
    json::Lenient,
};

/// The body of `PUT /flows/{name}`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeployFlowRequest {
    #[serde(default, deserialize_with = "deserialize_version")]
    version: Option<u32>,
    #[serde(default)]
    parameters: Map,
    /// The nodes that run on other hosts, each with its host. All these hosts share `secret`.
    #[serde(default)]
    hosts: BTreeMap<Text, String>,
    #[serde(default)]
    secret: String,
    /// How the nodes are isolated from each other.
    #[serde(default)]
    isolate: Option<Isolate>,
}

/// `GET /flows`
pub(super) async fn list(
    ReadAccess { 0: caller }: ReadAccess,
    State(app): State<App>,
) -> Result<Response, Problem> {
    let flows = app.0.host.flows.all().into_iter().filter(|flow| caller.can_see_workflow(&flow.name));
    let flows: Vec<Json> = flows.map(|flow| summary_json(&redact(flow, &caller))).collect();
    json_response(StatusCode::OK, &json!({ "flows": flows }))
}

/// `GET /flows/{name}`
pub(super) async fn get(
    ReadAccess { 0: caller }: ReadAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    flow_response(&redact(app.0.host.flows.get(&name)?, &caller))
}

/// `PUT /flows/{name}`
pub(super) async fn deploy(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let DeployFlowRequest { version, parameters, hosts, secret, isolate } = content.json()?;
    let placement = NodePlacement { elsewhere: RemoteNodes { hosts, secret }, isolate };
    flow_response(&app.0.host.flows.deploy(&name, version, parameters, placement).await?)
}

/// `POST /flows/{name}/stop`
pub(super) async fn stop(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    flow_response(&app.0.host.flows.stop(&name).await?)
}

/// `POST /flows/{name}/restart`
pub(super) async fn restart(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    flow_response(&app.0.host.flows.restart(&name).await?)
}

/// `DELETE /flows/{name}`
pub(super) async fn remove(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    app.0.host.flows.remove(&name).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// `GET /flows/{name}/links`: upgrades the connection to the link protocol and serves the flow's links to another host.
pub(super) async fn links(
    State(app): State<App>,
    Extension(connection): Extension<ClientConnection>,
    PathParams(name): PathParams<String>,
    mut request: Request,
) -> Result<Response, Problem> {
    let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    let links = app.0.host.flows.links(&name, header(SECRET_HEADER).unwrap_or_default())?;
    if !header("upgrade").is_some_and(|protocol| protocol.eq_ignore_ascii_case(PROTOCOL)) {
        let message =
            format!("this route is for other hosts and requires an upgrade to the protocol `{PROTOCOL}`");
        return Err(Error::invalid("http.upgrade", message).into());
    }
    let (upgraded, in_use) = (hyper::upgrade::on(&mut request), connection.hold());
    tokio::spawn(async move {
        let serving = async {
            let stream = upgraded.await.map_err(|error| Error::internal(error.to_string()))?;
            links.serve(Box::new(TokioIo::new(stream))).await
        };
        tokio::select! {
            served = serving => if let Err(error) = served {
                tracing::debug!(flow = name, %error, "link connection to another host closed");
            },
            () = app.0.stopping.cancelled() => {}
        }
        drop(in_use);
    });
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, PROTOCOL)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// Removes results, and messages that may quote values, if the caller may not read outputs.
fn redact(mut flow: FlowState, caller: &Caller) -> FlowState {
    if !caller.can_see_outputs() {
        (flow.results, flow.notes) = Default::default();
        flow.nodes.iter_mut().for_each(|node| node.error = None);
    }
    flow
}

fn summary_json(flow: &FlowState) -> Json {
    json!({
        "name": flow.name, "version": flow.version, "status": flow.standing.as_str(), "since": flow.since,
        "restarts": flow.restarts, "note": flow.notes.last().map(|note| &note.what),
    })
}

fn flow_response(flow: &FlowState) -> Result<Response, Problem> {
    let mut body = summary_json(flow);
    let (results, replaced) = (flow.results.clone().into(), std::cell::Cell::new(0));
    body["hosts"] = json!(flow.hosts);
    body["results"] = json!(Lenient(&results, &replaced));
    body["nodes"] = flow.nodes.iter().map(node_json).collect();
    body["notes"] = flow.notes.iter().map(|note| json!({ "at": note.at, "what": note.what })).collect();
    json_response(StatusCode::OK, &body)
}

fn node_json(node: &NodeStats) -> Json {
    let [p50, p99] = node.age.map(|age| age.as_secs_f64() * 1e3);
    json!({
        "node": node.node, "taken": node.taken, "given": node.given, "missed": node.missed, "failed": node.failed,
        "waiting": node.waiting, "age_p50_ms": p50, "age_p99_ms": p99, "ended": node.ended,
        "error": node.error.as_ref().map(ToString::to_string),
    })
}
