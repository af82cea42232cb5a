//! Handlers for flows, the streaming workflows that the host or its cluster keeps running.

mod dead_letters;
mod deployed;
mod inspection;
mod plan;
mod recording;
mod response;
mod tap;
pub(crate) mod video;

use std::collections::BTreeMap;

use axum::{
    Extension,
    extract::{Request, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use hyper_util::rt::TokioIo;
use kailash_core::{Error, ErrorKind, Map, Retry, Text, Workflow, workflow::PlaceSection};
use kailash_host::lifecycle::Host;
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_host_fleet::placement::{PartState, PlacedFlow};
use kailash_host_runs::flows::{
    FlowState, FlowStatus, Isolate, LinkState, NodePlacement, PROTOCOL, RemoteNodes, SECRET_HEADER,
};
use kailash_host_runs::workflows::held_by_set;
use kailash_runtime::{NodeHealth, task};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

pub use self::dead_letters::{FlowLetter, FlowLetterList};
pub(crate) use self::deployed::DeployedFlow;
pub use self::inspection::{FlowKey, FlowKeyList, FlowReset};
pub use self::plan::{FlowPlan, NodePlan};
pub use self::response::{ConnectionResponse, FlowNote, LinkResponse, PartResponse};
pub use self::response::{FlowHealth, FlowList, FlowOverview, FlowResponse};
pub use self::tap::FlowItem;
use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    connections::ClientConnection,
    openapi::{Operation, ROLLED_OUT, place_section, workflow_in_path},
    path::PathParams,
    problem::Problem,
    route::{Route, Topic},
    run_response::json_response,
    state::App,
    submit::{deserialize_version, find_workflow},
};

pub(crate) const TOPIC: Topic = Topic {
    name: "flows",
    description: "Streaming workflows that the host keeps running.",
    routes: &[
        routes,
        dead_letters::routes,
        inspection::routes,
        plan::routes,
        recording::routes,
        tap::routes,
        video::routes,
    ],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/flows", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listFlows", "List flows, ordered by name").returns::<FlowList>(200, "The flows.")
        }),
        Route::get("/flows/{name}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getFlow", "Get the status of a flow and its nodes")
                .with(flow_in_path)
                .returns::<FlowResponse>(200, "The flow.")
        }),
        Route::put("/flows/{name}", deploy).access(Manage, ByWorkflow).describe(|api| {
            api.named("deployFlow", "Deploy a registered workflow as a flow")
                .description(DEPLOY_DESCRIPTION)
                .with(workflow_in_path)
                .body::<DeployFlowRequest>()
                .example(&json!({ "parameters": { "read": { "file_path": "today.jsonl" } } }))
                .returns::<FlowResponse>(200, "The flow was started.")
                .error(404, "There is no such workflow or version.")
                .error(409, DEPLOY_CONFLICT)
        }),
        Route::delete("/flows/{name}", remove).access(Manage, ByWorkflow).describe(|api| {
            api.named(
                "removeFlow",
                "Stop a flow and delete it, with its dead letters and the items in its links",
            )
            .with(flow_in_path)
            .returns_empty(204, "The flow was deleted.")
            .error(409, ROLLED_OUT)
        }),
        Route::get("/flows/{name}/links", links).open().describe(|api| {
            api.named("openLinks", "Open the links of a flow to another host")
                .description("For the other hosts of the flow, which authenticate with its secret.")
                .with(workflow_in_path)
                .returns_empty(101, "The connection was upgraded to `kailash-flow`.")
                .error(404, "No flow with this name has this secret.")
                .error(422, "The request is not an upgrade to the protocol `kailash-flow`.")
        }),
        Route::post("/flows/{name}/stop", stop)
            .access(Manage, ByWorkflow)
            .describe(|api| api.named("stopFlow", "Stop a flow until it is restarted").with(changes_flow)),
        Route::post("/flows/{name}/update", update).access(Manage, ByWorkflow).describe(|api| {
            api.named(
                "updateFlow",
                "Deploy the newest version, with the parameters and the placement that the flow has",
            )
            .with(changes_flow)
        }),
        Route::post("/flows/{name}/restart", restart).access(Manage, ByWorkflow).describe(|api| {
            api.named("restartFlow", "Restart a flow, or start a stopped one").with(changes_flow)
        }),
    ]
}

const DEPLOY_DESCRIPTION: &str = "\
A running flow is changed: its nodes keep their state, and its durable links their items. If only settings change, only \
those nodes restart. If the new version fails to start, the previous one runs again. The flow starts whenever the host \
starts.

With `place` in the request or in the document, the cluster places the nodes on its hosts, and every member serves the \
flow. Such a flow is updated part by part. If its nodes or links change, all its parts stop, and the new ones inherit \
their state.";

const DEPLOY_CONFLICT: &str = "\
The workflow cannot run as a flow with these parameters or hosts, the saved state of a node does not fit, or a \
rollout owns the name. A placed flow is refused without a cluster (`place.no_cluster`), if no host satisfies its rules, or if \
the name belongs to a flow of this host, and the reverse (`flow.placed`).";

pub(crate) fn flow_in_path(api: Operation) -> Operation {
    api.with(workflow_in_path).error(404, "There is no such flow.")
}

fn changes_flow(api: Operation) -> Operation {
    api.with(flow_in_path)
        .returns::<FlowResponse>(200, "The new status of the flow.")
        .error(409, "The flow can no longer be started.")
}

/// How to deploy a flow.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(title = "WantedFlow")]
struct DeployFlowRequest {
    /// The version of the workflow; the latest by default.
    #[serde(deserialize_with = "deserialize_version")]
    #[schemars(range(min = 1, max = u32::MAX))]
    version: Option<u32>,
    /// Input values, by node or for all nodes that have the input.
    parameters: Map,
    /// The nodes that run on other hosts, each with the URL of its host, or `redis` to connect through the configured
    /// Redis.
    hosts: BTreeMap<Text, String>,
    /// The secret that all hosts of the flow share. A flow on several hosts needs at least 32 characters.
    secret: String,
    /// Whether each node runs in a separate process.
    #[schemars(with = "Option<String>", extend("enum" = ["process", null]))]
    isolate: Option<Isolate>,
    /// Placement rules by node or `*`, which override those of the document; `{}` places automatically. It excludes
    /// `hosts` and `isolate`.
    #[schemars(schema_with = "place_section")]
    place: Option<PlaceSection>,
}

/// A flow of this host, or one whose nodes the cluster places.
struct FlowReport {
    flow: FlowState,
    /// `None` for a flow of this host.
    parts: Option<Vec<PartState>>,
    health: BTreeMap<Text, NodeHealth>,
    dead_letters: u64,
    links: Vec<LinkState>,
    videos: Vec<String>,
    /// The nodes on this host whose keys can be listed.
    stateful: Vec<Text>,
    /// What a deployment has done with the items of links that it has closed.
    outcome: Vec<String>,
    /// What it writes a day, and the warning for a disk that wears out. Only the response for one flow has them.
    daily_bytes: Option<u64>,
    wear: Option<String>,
}

impl FlowReport {
    fn new(flow: FlowState, parts: Option<Vec<PartState>>, health: BTreeMap<Text, NodeHealth>) -> Self {
        let dead_letters = health.values().map(|node| node.dead_letters).sum();
        Self {
            flow,
            parts,
            health,
            dead_letters,
            links: Vec::new(),
            videos: Vec::new(),
            stateful: Vec::new(),
            outcome: Vec::new(),
            daily_bytes: None,
            wear: None,
        }
    }

    async fn local(host: &Host, flow: FlowState) -> Self {
        // The flow may have been removed in the meantime.
        let health = host.flows.health(&flow.name).unwrap_or_default();
        let mut report = Self::new(flow, None, health);
        report.links = host.flows.link_states(&report.flow.name).unwrap_or_default();
        report.outcome = host.flows.last_change(&report.flow.name).unwrap_or_default().outcome();
        // Only running nodes count their letters.
        if report.flow.standing != FlowStatus::Running
            && let Ok(letters) = host.flows.dead_letters(&report.flow.name)
            && let Ok(ids) = task::blocking(move || letters.ids()).await
        {
            report.dead_letters = ids.len() as u64;
        }
        report
    }
}

impl From<PlacedFlow> for FlowReport {
    fn from(placed: PlacedFlow) -> Self {
        Self { outcome: placed.outcome, ..Self::new(placed.flow, Some(placed.parts), placed.health) }
    }
}

async fn list(caller: Caller, State(app): State<App>) -> Result<Response, Problem> {
    let host = &app.0.host;
    let mut reports: Vec<_> = host.placement.flows().await.into_iter().map(FlowReport::from).collect();
    for flow in host.flows.all() {
        reports.push(FlowReport::local(host, flow).await);
    }
    reports.retain(|report| caller.can_see_workflow(&report.flow.name));
    reports.sort_by(|a, b| a.flow.name.cmp(&b.flow.name));
    let flows = reports.into_iter().map(|report| FlowOverview::of(&redact(report, &caller))).collect();
    json_response(StatusCode::OK, &FlowList { flows })
}

async fn get(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let host = &app.0.host;
    let mut report = DeployedFlow::named(host, &name).status().await?;
    report.videos = video::names(host, &name);

    let writes = host.flows.daily_writes();
    report.daily_bytes = writes.flows.get(name.as_str()).copied();
    if let Some(warning) = host.flows.wear_warning(&writes).filter(|_| report.daily_bytes.is_some()) {
        report.wear = Some(format!("{}; {}", warning.message, warning.repair));
    }

    for stats in &report.flow.nodes {
        let control = tap::control_of(host, &name, &stats.node);
        if control.is_ok_and(|control| control.lists_keys(&stats.node)) {
            report.stateful.push(stats.node.clone());
        }
    }
    flow_response(&redact(report, &caller))
}

async fn deploy(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let DeployFlowRequest { version, parameters, hosts, secret, isolate, place } = content.json()?;
    let host = &app.0.host;
    if let Some((set, _)) = host.sets.holding_document(&name) {
        return Err(held_by_set(&set, &name).into());
    }
    let (workflow, version) = find_workflow(&app, &name, version)?;
    let continued = continued_placed_flow(host, &workflow);
    if let Some(former) = &continued
        && let Some((set, _)) = host.sets.holding_document(former)
    {
        return Err(held_by_set(&set, former).into());
    }

    let remove_first = |name: &str| format!("remove it first: `kailash flow remove {name}`");
    if place.is_none() && workflow.document().place.is_none() {
        if let Some(placed) = continued {
            let hint = format!("update it with `--place`, or {}", remove_first(&placed));
            return Err(placement_conflict(format!("the cluster places the flow `{placed}`"), hint));
        }
        let placement = NodePlacement { elsewhere: RemoteNodes { hosts, secret }, isolate };
        let flow = host.flows.deploy(&name, Some(version), parameters, placement).await?;
        return flow_response(&FlowReport::local(host, flow).await);
    }
    if !hosts.is_empty() || isolate.is_some() {
        let message = format!("the cluster places the flow `{name}`, so it cannot have `hosts` or `isolate`");
        return Err(placement_conflict(message, "omit them, or remove `place`".to_owned()));
    }
    if host.flows.get(&name).is_ok() {
        let message = format!("this host already has a flow `{name}` that is not placed");
        return Err(placement_conflict(message, remove_first(&name)));
    }
    flow_response(&host.placement.deploy(&workflow, parameters, place.unwrap_or_default()).await?.into())
}

async fn update(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    host.workflows.check_owner(&name, None)?;
    flow_response(&DeployedFlow::named(host, &name).update().await?)
}

async fn stop(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    flow_response(&DeployedFlow::named(host, &name).stop().await?)
}

async fn restart(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    flow_response(&DeployedFlow::named(host, &name).restart().await?)
}

async fn remove(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    if let Some((set, _)) = host.sets.holding_document(&name) {
        return Err(held_by_set(&set, &name).into());
    }
    DeployedFlow::named(host, &name).remove().await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Returns the name of the placed flow that `workflow` would continue, unless this host has a flow of its own name.
fn continued_placed_flow(host: &Host, workflow: &Workflow) -> Option<Text> {
    host.placement.continued_flow(workflow).filter(|_| host.flows.get(workflow.name()).is_err())
}

pub(crate) fn placement_conflict(message: String, hint: String) -> Problem {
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
                tracing::debug!(
                    target: "kailash::http::flows",
                    flow = name,
                    %error,
                    "link connection to another host closed"
                );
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
        for connection in report.health.values_mut().filter_map(|health| health.connection.as_mut()) {
            connection.reason = None;
        }
    }
    report
}

fn flow_response(report: &FlowReport) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &FlowResponse::of(report))
}
