//! Flows: workflows that the host keeps running.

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
    answer::json_answer,
    app::App,
    body::Content,
    caller::{Caller, Manager, Reader},
    connections::Connection,
    execute::whole,
    path::Path,
    problem::Problem,
};
use crate::{
    host::flows::{FlowState, Isolate, NodePlacement, PROTOCOL, RemoteNodes, SECRET_HEADER},
    json::Lenient,
};

/// What is wanted of a flow.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wanted {
    #[serde(default, deserialize_with = "whole")]
    version: Option<u32>,
    #[serde(default)]
    parameters: Map,
    /// The nodes that work at other hosts, and what all of these know.
    #[serde(default)]
    hosts: BTreeMap<Text, String>,
    #[serde(default)]
    secret: String,
    /// How its nodes are kept apart.
    #[serde(default)]
    isolate: Option<Isolate>,
}

/// `GET /flows`
pub(super) async fn list(Reader { 0: caller }: Reader, State(app): State<App>) -> Result<Response, Problem> {
    let flows = app.0.host.flows.all().into_iter().filter(|flow| caller.sees_workflow(&flow.name));
    let flows: Vec<Json> = flows.map(|flow| glance(&visible(flow, &caller))).collect();
    json_answer(StatusCode::OK, &json!({ "flows": flows }))
}

/// `GET /flows/{name}`
pub(super) async fn one(
    Reader { 0: caller }: Reader,
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    shown(&visible(app.0.host.flows.get(&name)?, &caller))
}

/// `PUT /flows/{name}`
pub(super) async fn deploy(
    _: Manager,
    State(app): State<App>,
    Path(name): Path<String>,
    content: Content,
) -> Result<Response, Problem> {
    let Wanted { version, parameters, hosts, secret, isolate } = content.json()?;
    let places = NodePlacement { elsewhere: RemoteNodes { hosts, secret }, isolate };
    shown(&app.0.host.flows.deploy(&name, version, parameters, places).await?)
}

/// `POST /flows/{name}/stop`
pub(super) async fn stop(
    _: Manager,
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    shown(&app.0.host.flows.stop(&name).await?)
}

/// `POST /flows/{name}/restart`
pub(super) async fn restart(
    _: Manager,
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    shown(&app.0.host.flows.restart(&name).await?)
}

/// `DELETE /flows/{name}`
pub(super) async fn remove(
    _: Manager,
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    app.0.host.flows.remove(&name).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// `GET /flows/{name}/links`: what the links of a flow to another host hold, over a protocol of their own.
pub(super) async fn links(
    State(app): State<App>,
    Extension(connection): Extension<Connection>,
    Path(name): Path<String>,
    mut request: Request,
) -> Result<Response, Problem> {
    let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    let links = app.0.host.flows.links(&name, header(SECRET_HEADER).unwrap_or_default())?;
    if !header("upgrade").is_some_and(|protocol| protocol.eq_ignore_ascii_case(PROTOCOL)) {
        let message = format!("this is for other hosts, which ask for the protocol `{PROTOCOL}`");
        return Err(Error::invalid("http.upgrade", message).into());
    }
    let (upgraded, in_use) = (hyper::upgrade::on(&mut request), connection.hold());
    tokio::spawn(async move {
        let serving = async {
            let wire = upgraded.await.map_err(|error| Error::internal(error.to_string()))?;
            links.serve(Box::new(TokioIo::new(wire))).await
        };
        tokio::select! {
            served = serving => if let Err(error) = served {
                tracing::debug!(flow = name, %error, "another host is gone");
            },
            () = app.0.stopping.cancelled() => {}
        }
        drop(in_use);
    });
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, PROTOCOL)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// Removes results, and messages that may quote values, for a key that does not read outputs.
fn visible(mut flow: FlowState, caller: &Caller) -> FlowState {
    if !caller.sees_outputs() {
        (flow.results, flow.notes) = Default::default();
        flow.nodes.iter_mut().for_each(|node| node.error = None);
    }
    flow
}

fn glance(flow: &FlowState) -> Json {
    json!({
        "name": flow.name, "version": flow.version, "status": flow.standing.as_str(), "since": flow.since,
        "restarts": flow.restarts, "note": flow.notes.last().map(|note| &note.what),
    })
}

fn shown(flow: &FlowState) -> Result<Response, Problem> {
    let mut told = glance(flow);
    let (results, lost) = (flow.results.clone().into(), std::cell::Cell::new(0));
    told["hosts"] = json!(flow.hosts);
    told["results"] = json!(Lenient(&results, &lost));
    told["nodes"] = flow.nodes.iter().map(node).collect();
    told["notes"] = flow.notes.iter().map(|note| json!({ "at": note.at, "what": note.what })).collect();
    json_answer(StatusCode::OK, &told)
}

fn node(node: &NodeStats) -> Json {
    let [half, most] = node.age.map(|age| age.as_secs_f64() * 1e3);
    json!({
        "node": node.node, "taken": node.taken, "given": node.given, "missed": node.missed, "failed": node.failed,
        "waiting": node.waiting, "age_p50_ms": half, "age_p99_ms": most, "ended": node.ended,
        "error": node.error.as_ref().map(ToString::to_string),
    })
}
