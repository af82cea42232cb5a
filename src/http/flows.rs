//! Handlers for flows, the streaming workflows that the host or its cluster keeps running.

use std::collections::BTreeMap;

use axum::{
    Extension,
    extract::{Request, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use hyper_util::rt::TokioIo;
use kailash_core::{Error, ErrorKind, Map, Retry, Text, workflow::PlaceSection};
use kailash_runtime::{NodeStats, task};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    connections::ClientConnection,
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
    submit::{deserialize_version, find_workflow},
};
use crate::{
    host::{
        Host,
        flows::{FlowState, Isolate, NodePlacement, PROTOCOL, RemoteNodes, SECRET_HEADER},
        keys::Scope::{Manage, Read},
        placement::{PartState, PlacedFlow},
    },
    json::Lenient,
};

pub(super) const TOPIC: Topic = Topic {
    name: "flows",
    description: "Streaming workflows that the host keeps running.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/flows", list).access(Read, ByWorkflow),
        Route::get("/flows/{name}", get).access(Read, ByWorkflow),
        Route::put("/flows/{name}", deploy).access(Manage, ByWorkflow),
        Route::delete("/flows/{name}", remove).access(Manage, ByWorkflow),
        Route::get("/flows/{name}/links", links).open(),
        Route::post("/flows/{name}/stop", stop).access(Manage, ByWorkflow),
        Route::post("/flows/{name}/restart", restart).access(Manage, ByWorkflow),
    ]
}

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
    /// Rules that override those of the document. With them, the cluster places the nodes.
    #[serde(default)]
    place: Option<PlaceSection>,
}

/// A flow of this host, or one whose nodes the cluster places.
struct FlowReport {
    flow: FlowState,
    /// `None` for a flow of this host.
    parts: Option<Vec<PartState>>,
}

impl From<FlowState> for FlowReport {
    fn from(flow: FlowState) -> Self {
        Self { flow, parts: None }
    }
}

impl From<PlacedFlow> for FlowReport {
    fn from(placed: PlacedFlow) -> Self {
        Self { flow: placed.flow, parts: Some(placed.parts) }
    }
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    let placed = app.0.host.placement.flows().await.into_iter().map(FlowReport::from);
    let mut reports: Vec<_> =
        app.0.host.flows.all().into_iter().map(FlowReport::from).chain(placed).collect();
    reports.retain(|report| caller.can_see_workflow(&report.flow.name));
    reports.sort_by(|a, b| a.flow.name.cmp(&b.flow.name));
    let flows: Vec<Json> = reports.into_iter().map(|report| summary_json(&redact(report, &caller))).collect();
    json_response(StatusCode::OK, &json!({ "flows": flows }))
}

async fn get(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let host = &app.0.host;
    let report = match is_placed(host, &name) {
        true => host.placement.flow(&name).await?.into(),
        false => host.flows.get(&name)?.into(),
    };
    flow_response(&redact(report, &caller))
}

async fn deploy(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let DeployFlowRequest { version, parameters, hosts, secret, isolate, place } = content.json()?;
    let host = &app.0.host;
    let (workflow, version) = find_workflow(&app, &name, version)?;
    let remove_first = format!("remove it first: `kailash flow remove {name}`");
    if place.is_none() && workflow.document().place.is_none() {
        if is_placed(host, &name) {
            let hint = format!("update it with `--place`, or {remove_first}");
            return Err(placement_conflict(format!("the cluster places the flow `{name}`"), hint));
        }
        let placement = NodePlacement { elsewhere: RemoteNodes { hosts, secret }, isolate };
        return flow_response(&host.flows.deploy(&name, Some(version), parameters, placement).await?.into());
    }
    if !hosts.is_empty() || isolate.is_some() {
        let message = format!("the cluster places the flow `{name}`, so it cannot have `hosts` or `isolate`");
        return Err(placement_conflict(message, "omit them, or remove `place`".to_owned()));
    }
    if host.flows.get(&name).is_ok() {
        let message = format!("this host already has a flow `{name}` that is not placed");
        return Err(placement_conflict(message, remove_first));
    }
    flow_response(&host.placement.deploy(&workflow, parameters, place.unwrap_or_default()).await?.into())
}

async fn stop(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    flow_response(&match is_placed(host, &name) {
        true => host.placement.stop(&name).await?.into(),
        false => host.flows.stop(&name).await?.into(),
    })
}

async fn restart(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    flow_response(&match is_placed(host, &name) {
        true => host.placement.restart(&name).await?.into(),
        false => host.flows.restart(&name).await?.into(),
    })
}

async fn remove(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    match is_placed(host, &name) {
        true => host.placement.remove(&name).await?,
        false => host.flows.remove(&name).await?,
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns whether `name` means a placed flow. Another member may have placed a flow under the name of one of this host.
/// The name then means the local flow, which no other host could reach.
fn is_placed(host: &Host, name: &str) -> bool {
    host.placement.has_flow(name) && host.flows.get(name).is_err()
}

pub(super) fn placement_conflict(message: String, hint: String) -> Problem {
    Error::new(ErrorKind::Conflict, "flow.placed", message).with_retry(Retry::Never).with_hint(hint).into()
}

/// Upgrades the connection to the link protocol and serves the flow's links to another host.
async fn links(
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
    let upgraded = hyper::upgrade::on(&mut request);
    let in_use = connection.hold();
    task::spawn(async move {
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
fn redact(mut report: FlowReport, caller: &Caller) -> FlowReport {
    if !caller.can_see_outputs() {
        (report.flow.results, report.flow.notes) = Default::default();
        report.flow.nodes.iter_mut().for_each(|node| node.error = None);
        report.parts.iter_mut().flatten().for_each(|part| part.error = None);
    }
    report
}

fn summary_json(FlowReport { flow, parts }: &FlowReport) -> Json {
    let mut summary = json!({
        "name": flow.name, "version": flow.version, "status": flow.standing.as_str(), "since": flow.since,
        "restarts": flow.restarts, "note": flow.notes.last().map(|note| &note.what),
    });
    if let Some(parts) = parts {
        summary["placed"] = true.into();
        summary["hosts"] = json!(flow.hosts);
        summary["parts"] = parts.iter().map(part_json).collect();
    }
    summary
}

fn part_json(part: &PartState) -> Json {
    json!({
        "name": part.name, "nodes": part.nodes, "host": part.host, "status": part.status.as_str(), "epoch": part.epoch,
        "version": part.version, "standbys": part.standbys, "moving_to": part.moving_to,
        "state_bytes": part.state_bytes, "error": part.error.as_ref().map(ToString::to_string),
    })
}

fn flow_response(report: &FlowReport) -> Result<Response, Problem> {
    let flow = &report.flow;
    let mut body = summary_json(report);
    let results = flow.results.clone().into();
    let replaced = std::cell::Cell::new(0);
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
