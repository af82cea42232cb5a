//! The responses about flows, which the command line also reads.

use std::{cell::Cell, collections::BTreeMap, time::Duration};

use kailash_core::{Error, Text, exec::Timestamp, json::Lenient};
use kailash_host_fleet::placement::PartState;
use kailash_host_runs::flows::{FlowStatus, LinkState};
use kailash_runtime::{NodeHealth, NodeStats, PeerConnection};
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::FlowReport;
use crate::openapi::workflow_name;

/// All flows.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Flows")]
pub struct FlowList {
    /// Ordered by name.
    pub flows: Vec<FlowOverview>,
}

/// Whether a flow or a node does its work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FlowHealth {
    /// Nothing fails.
    #[default]
    Ok,
    /// The latest attempt of a node has failed, it has lost its peer or makes no progress, or the whole flow has failed.
    Failing,
}

impl FlowHealth {
    fn failing_if(is_failing: bool) -> Self {
        if is_failing { Self::Failing } else { Self::Ok }
    }
}

/// The summary of a flow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FlowGlance")]
pub struct FlowOverview {
    /// The name of the workflow.
    #[schemars(schema_with = "workflow_name")]
    pub name: Text,
    /// The version of the workflow.
    #[schemars(range(min = 1))]
    pub version: u32,
    /// The status.
    #[schemars(extend("enum" = ["running", "ended", "stopped", "failed"]))]
    pub status: String,
    /// `failing` if one of its nodes is, or if its status is `failed`.
    #[serde(default)]
    pub health: FlowHealth,
    /// The first failing node, with its error.
    pub failure: Option<String>,
    /// The number of dead letters.
    #[serde(default)]
    pub dead_letters: u64,
    /// When the flow entered this status.
    pub since: Timestamp,
    /// The number of restarts after a failure.
    pub restarts: u32,
    /// The latest entry of the flow's log.
    pub note: Option<String>,
    /// Present if the cluster places the nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("const" = true))]
    pub placed: bool,
    /// In a placed flow, the id of the host of each node. Otherwise the nodes that run on other hosts, each with the
    /// URL of its host.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "BTreeMap<Text, String>")]
    hosts: Option<BTreeMap<Text, String>>,
    /// The parts of a placed flow, ordered by name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parts: Option<Vec<PartResponse>>,
}

impl FlowOverview {
    pub(super) fn of(FlowReport { flow, parts, health, dead_letters, .. }: &FlowReport) -> Self {
        let failing = flow.nodes.iter().find(|node| health.get(&node.node).is_some_and(|node| !node.is_ok()));
        let failure = failing.map(|node| describe_failure(node, &health[&node.node]));
        Self {
            name: flow.name.clone(),
            version: flow.version,
            status: flow.standing.as_str().to_owned(),
            health: FlowHealth::failing_if(failing.is_some() || flow.standing == FlowStatus::Failed),
            failure,
            dead_letters: *dead_letters,
            since: flow.since,
            restarts: flow.restarts,
            note: flow.notes.last().map(|note| note.what.clone()),
            placed: parts.is_some(),
            hosts: parts.is_some().then(|| flow.hosts.clone()),
            parts: parts.as_ref().map(|parts| parts.iter().map(PartResponse::of).collect()),
        }
    }
}

fn describe_failure(NodeStats { node, error, .. }: &NodeStats, health: &NodeHealth) -> String {
    if let Some(connection) = health.connection.as_ref().filter(|connection| !connection.is_connected) {
        let reason = connection.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        return format!("node `{node}` is failing: not connected since {}{reason}", connection.since);
    }
    if let Some(stall) = health.stall.as_ref().filter(|_| !health.is_failing && !health.is_blocked) {
        return format!("node `{node}` is failing: since {} it waits for {}", stall.since, stall.waits_for);
    }

    match error {
        Some(error) => format!("node `{node}` is failing: {error}"),
        None => format!("node `{node}` is failing"),
    }
}

/// A flow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Flow", transform = require_hosts)]
pub struct FlowResponse {
    /// The summary.
    #[serde(flatten)]
    pub overview: FlowOverview,
    /// The declared outputs, or else the outputs by node and output name, if the flow has ended.
    #[serde(default)]
    #[schemars(extend("type" = "object"))]
    results: Json,
    /// The statistics of the nodes.
    pub nodes: Vec<FlowNodeResponse>,
    /// The log of the flow, oldest entry first.
    pub notes: Vec<FlowNote>,
    /// In a flow with `hosts`, the links that end on this host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkResponse>,
    /// The outputs on this host that `/flows/{name}/video` shows, as `NODE.OUTPUT`. Only `GET` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    videos: Vec<String>,
    /// The nodes on this host whose keys `/flows/{name}/nodes/{node}/keys` lists. Only `GET` names them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    stateful: Vec<Text>,
    /// After a change: a sentence for each node that could not take the items of a link that went away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outcome: Vec<String>,
    /// About how many bytes its durable links and its state make the disk write a day, at the average rate since its start.
    /// Only `GET` states it, for a flow that has run in the host's process for ten seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bytes_written_a_day: Option<u64>,
    /// A warning with its repair, if the flows of the host would wear out its disk within five years.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    wear: Option<String>,
}

impl FlowResponse {
    pub(super) fn of(report: &FlowReport) -> Self {
        let flow = &report.flow;
        let node = |stats: &NodeStats| FlowNodeResponse::of(stats, report.health.get(&stats.node));
        Self {
            overview: FlowOverview { hosts: Some(flow.hosts.clone()), ..FlowOverview::of(report) },
            results: json!(Lenient(&flow.results.clone().into(), &Cell::new(0))),
            nodes: flow.nodes.iter().map(node).collect(),
            notes: flow.notes.iter().map(|note| FlowNote { at: note.at, what: note.what.clone() }).collect(),
            links: report.links.iter().map(LinkResponse::of).collect(),
            videos: report.videos.clone(),
            stateful: report.stateful.clone(),
            outcome: report.outcome.clone(),
            bytes_written_a_day: report.daily_bytes,
            wear: report.wear.clone(),
        }
    }
}

/// Only a summary may omit `hosts`.
fn require_hosts(schema: &mut Schema) {
    if let Some(Json::Array(required)) = schema.get_mut("required") {
        required.push("hosts".into());
    }
}

/// An entry in the log of a flow.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FlowNote {
    /// The time of the entry.
    pub at: Timestamp,
    /// The message.
    pub what: String,
}

/// A link of a flow that spans several hosts.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FlowLink")]
#[non_exhaustive]
pub struct LinkResponse {
    /// Its start, as `NODE.OUTPUT`.
    pub from: String,
    /// Its end, as `NODE.INPUT`.
    pub to: String,
    /// What carries its items.
    #[schemars(extend("enum" = ["local", "direct", "redis", "unconnected"]))]
    pub carrier: String,
}

impl LinkResponse {
    fn of(link: &LinkState) -> Self {
        Self { from: link.from.clone(), to: link.to.clone(), carrier: link.carrier.as_str().to_owned() }
    }
}

/// The unit of placement: one node, or the nodes of a cycle.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(title = "FlowPart")]
pub struct PartResponse {
    /// The id of its first node.
    name: Text,
    /// The ids of its nodes.
    pub nodes: Vec<Text>,
    /// The host that owns it, once it is placed.
    pub host: Option<Text>,
    /// The status.
    #[schemars(extend("enum" = ["pending", "starting", "running", "stopped", "ended", "failed", "unreachable"]))]
    pub status: String,
    /// The number of its starts, which is its fencing token.
    epoch: u64,
    /// The version of the flow that it runs.
    version: Option<u32>,
    /// The hosts with a standby copy. Only one that is in sync can take over.
    #[schemars(extend("additionalProperties" = { "enum": ["in_sync", "joining", "failed"] }))]
    pub standbys: BTreeMap<Text, String>,
    /// The host that a migration moves it to.
    pub moving_to: Option<Text>,
    /// The size of its stored state and durable links.
    state_bytes: u64,
    /// Why it does not run.
    pub error: Option<String>,
}

impl PartResponse {
    fn of(part: &PartState) -> Self {
        Self {
            name: part.name.clone(),
            nodes: part.nodes.clone(),
            host: part.host.clone(),
            status: part.status.as_str().to_owned(),
            epoch: part.epoch,
            version: part.version,
            standbys: part.standbys.iter().map(|(host, copy)| (host.clone(), copy.as_str().into())).collect(),
            moving_to: part.moving_to.clone(),
            state_bytes: part.state_bytes,
            error: part.error.as_ref().map(ToString::to_string),
        }
    }
}

/// The statistics of one node of a flow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FlowNode")]
pub struct FlowNodeResponse {
    /// The id of the node.
    pub node: Text,
    /// The number of items received.
    taken: u64,
    /// The number of items emitted.
    given: u64,
    /// The number of items dropped: newer ones arrived while the node was busy, or their counterparts at other inputs
    /// never arrived.
    missed: u64,
    /// The number of items on which the node failed.
    pub failed: u64,
    /// The number of items queued for the node.
    waiting: usize,
    /// The median age of items when the node receives them, in ms.
    age_p50_ms: f64,
    /// The 99th percentile of that age, in ms.
    age_p99_ms: f64,
    ended: bool,
    /// The last error of the node.
    pub error: Option<String>,
    /// The code of that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    error_code: Option<String>,
    /// When that error occurred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_at: Option<Timestamp>,
    /// The connection of a node that has a peer, once it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<ConnectionResponse>,
    /// What it waits for, if it has long taken no item although some wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// `failing` if its latest attempt has failed, it does not reach its peer, or it makes no progress by its own fault.
    /// An item that leaves by `error` is no failure.
    #[serde(default)]
    health: FlowHealth,
    /// The number of its dead letters.
    #[serde(default)]
    dead_letters: u64,
    /// Whether it waits, because its dead letters are at their limit.
    #[serde(default)]
    blocked: bool,
}

/// The connection of a node to its server or machine.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FlowConnection")]
#[non_exhaustive]
pub struct ConnectionResponse {
    /// Whether the node reaches its peer.
    pub connected: bool,
    /// Since when that is so.
    pub since: Timestamp,
    /// Why it does not reach its peer.
    pub reason: Option<String>,
}

impl From<&PeerConnection> for ConnectionResponse {
    fn from(connection: &PeerConnection) -> Self {
        Self {
            connected: connection.is_connected,
            since: connection.since,
            reason: connection.reason.clone(),
        }
    }
}

impl FlowNodeResponse {
    fn of(stats: &NodeStats, health: Option<&NodeHealth>) -> Self {
        let NodeStats { node, taken, given, failed, missed, waiting, age, error, ended } = stats.clone();
        let [age_p50_ms, age_p99_ms] = age.map(|age| age.as_secs_f64() * 1e3);
        let error_code = error.as_ref().map(|error| error.code().to_owned());
        let error = error.as_ref().map(ToString::to_string);
        let stall = health.and_then(|health| health.stall.as_ref()).filter(|stall| stall.is_lasting);
        Self {
            node,
            taken,
            given,
            missed,
            failed,
            waiting,
            age_p50_ms,
            age_p99_ms,
            ended,
            error,
            error_code,
            error_at: health.and_then(|health| health.error_at),
            connection: health.and_then(|health| health.connection.as_ref()).map(ConnectionResponse::from),
            waits_for: stall.map(|stall| stall.waits_for.clone()),
            health: FlowHealth::failing_if(health.is_some_and(|health| !health.is_ok())),
            dead_letters: health.map_or(0, |health| health.dead_letters),
            blocked: health.is_some_and(|health| health.is_blocked),
        }
    }
}

impl From<FlowNodeResponse> for NodeStats {
    fn from(node: FlowNodeResponse) -> Self {
        let from_millis = |ms: f64| Duration::try_from_secs_f64(ms / 1e3).unwrap_or_default();
        let age = [from_millis(node.age_p50_ms), from_millis(node.age_p99_ms)];
        let FlowNodeResponse {
            node, taken, given, missed, failed, waiting, ended, error, error_code, ..
        } = node;

        // An earlier release sends no code.
        let code = error_code.unwrap_or_else(|| "flow.node".to_owned());
        let error = error.map(|message| Error::new(kailash_core::ErrorKind::Node, code, message));
        Self { node, taken, given, failed, missed, waiting, age, error, ended }
    }
}
