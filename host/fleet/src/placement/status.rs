//! Collects the state of placed flows from the hosts that own their parts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{Error, Map, Result, RunId, Text, exec::Timestamp};
use kailash_edge::orchestration::{ClusterView, FlowSpec, PartId, place_flow};
use kailash_host_runs::flows::{FlowLogEntry, FlowState, FlowStatus};
use tokio::time::timeout;

use super::{
    PartState, PartStatus, PlacedFlow, Placement,
    client::ClusterClient,
    conflict,
    deploy::find_flow,
    protocol::{PartActivity, PartReport, StreamRequest},
};

/// How long a host may take to report its parts.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The reports of each host that has answered.
type HostReports = BTreeMap<Text, Vec<PartReport>>;

impl Placement {
    /// Returns the state of every placed flow, ordered by name. Without a majority it may be out of date.
    pub async fn flows(&self) -> Vec<PlacedFlow> {
        let Ok(cluster) = self.0.cluster() else { return Vec::new() };
        let view = cluster.view();
        let reports = collect_reports(cluster, &view, None).await;
        view.flows.iter().map(|(name, flow)| describe(&view, name, &flow.value, &reports)).collect()
    }

    /// Returns the state of the placed flow `name`. Without a majority it may be out of date.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`; code `place.no_cluster`.
    pub async fn flow(&self, name: &str) -> Result<PlacedFlow> {
        let cluster = self.0.cluster()?;
        if cluster.coordinator.status().quorum {
            // The local view is the best that is left if this fails.
            drop(timeout(REPORT_TIMEOUT, cluster.fresh_view()).await);
        }
        placed_flow(cluster, name).await
    }
}

pub(super) async fn placed_flow(cluster: &ClusterClient, name: &str) -> Result<PlacedFlow> {
    let view = cluster.view();
    let flow = find_flow(&view, name)?;
    Ok(describe(&view, &name.into(), &flow.value, &collect_reports(cluster, &view, Some(name)).await))
}

/// Returns what the hosts know of the parts of one deployment of the flow `name`.
pub(super) async fn reports_of(cluster: &ClusterClient, name: &str, deployment: RunId) -> Vec<PartReport> {
    let reports = collect_reports(cluster, &cluster.view(), Some(name)).await;
    reports.into_values().flatten().filter(|report| report.id.deployment == deployment).collect()
}

async fn collect_reports(cluster: &ClusterClient, view: &ClusterView, flow: Option<&str>) -> HostReports {
    let parts = view.parts.iter().filter(|(id, _)| flow.is_none_or(|flow| id.flow == flow));
    let hosts: BTreeSet<&Text> =
        parts.flat_map(|(_, part)| part.value.standbys.keys().chain([&part.value.owner])).collect();
    let request = StreamRequest::Parts { flow: flow.map(Text::from) };
    let ask = async |host: &Text| {
        let reports = timeout(REPORT_TIMEOUT, cluster.peers.call(host, &request, REPORT_TIMEOUT)).await;
        Some((host.clone(), reports.ok()?.ok()?))
    };
    let may_answer =
        |host: &&Text| **host == cluster.host || view.is_available(host) || view.leases.contains_key(*host);
    join_all(hosts.into_iter().filter(may_answer).map(ask)).await.into_iter().flatten().collect()
}

fn describe(view: &ClusterView, name: &Text, flow: &FlowSpec, reports: &HostReports) -> PlacedFlow {
    let mut hosts = BTreeMap::new();
    let mut nodes = Vec::new();
    let mut results = Map::new();
    let mut health = BTreeMap::new();
    let mut restarts = 0;
    let mut parts = Vec::new();
    let mut unplaced = None;
    for (part, spec) in &flow.parts {
        let id = PartId { flow: name.clone(), deployment: flow.id, part: part.clone() };
        let assignment = view.parts.get(&id).map(|assignment| &*assignment.value);
        let of_owner = assignment.and_then(|assignment| reports.get(&assignment.owner));
        let report = of_owner.and_then(|reports| reports.iter().find(|report| report.id == id));
        let (status, error) = match (assignment, report.map(|report| &report.activity)) {
            (None, _) => {
                let decisions =
                    unplaced.get_or_insert_with(|| place_flow(view, name, flow).unwrap_or_default());
                match decisions.get(part).and_then(|decision| decision.require().err()) {
                    Some(error) => (PartStatus::Pending, Some(error)),
                    None => (PartStatus::Starting, None),
                }
            }
            (Some(assignment), _) if of_owner.is_none() => {
                let message = format!("its host `{}` does not answer", assignment.owner);
                (
                    PartStatus::Unreachable,
                    Some(Error::new(kailash_core::ErrorKind::Unavailable, "place.unreachable", message)),
                )
            }
            (Some(assignment), Some(PartActivity::Stopped)) => match &assignment.suspended {
                Some(reason) => (PartStatus::Pending, Some(conflict("place.unsatisfiable", reason.as_str()))),
                None => (PartStatus::Stopped, None),
            },
            (_, None | Some(PartActivity::Starting)) => (PartStatus::Starting, None),
            (_, Some(PartActivity::Running)) => (PartStatus::Running, None),
            (_, Some(PartActivity::Ended)) => (PartStatus::Ended, None),
            (_, Some(PartActivity::Failed(failure))) => (PartStatus::Failed, Some(failure.clone().into())),
        };
        if let Some(report) = report {
            nodes.extend(report.nodes.iter().cloned().map(Into::into));
            results.extend(report.results.iter().map(|(node, outputs)| (node.clone(), outputs.clone())));
            health.extend(report.health.clone());
            restarts += report.restarts;
        }
        hosts.extend(
            assignment
                .iter()
                .flat_map(|part| spec.nodes.iter().map(|node| (node.clone(), part.owner.to_string()))),
        );
        parts.push(PartState {
            name: part.clone(),
            nodes: spec.nodes.clone(),
            host: assignment.map(|assignment| assignment.owner.clone()),
            status,
            epoch: assignment.map_or(0, |assignment| assignment.epoch),
            version: assignment.and_then(|assignment| assignment.running),
            standbys: assignment.map(|assignment| assignment.standbys.clone()).unwrap_or_default(),
            moving_to: assignment.and_then(|assignment| Some(assignment.target.as_ref()?.host.clone())),
            state_bytes: report.map_or(0, |report| report.state_bytes),
            error,
        });
    }
    let outcome = outcome_of(flow, reports);
    let notes = log_of(name, flow, reports);
    let since = notes.last().map_or(Timestamp::from_unix_micros(0), |note| note.at);
    let standing = overall_status(flow, &parts);
    let flow = FlowState {
        name: name.clone(),
        version: flow.version,
        hosts,
        standing,
        since,
        restarts,
        results,
        nodes,
        notes,
    };
    PlacedFlow { flow, parts, health, outcome }
}

/// Returns what has become of the waiting items, if the present version of `flow` has closed links.
fn outcome_of(flow: &FlowSpec, reports: &HostReports) -> Vec<String> {
    let mut sentences = Vec::new();
    for report in reports.values().flatten() {
        if report.id.deployment == flow.id && report.outcome_version == flow.version {
            sentences.extend_from_slice(&report.outcome);
        }
    }
    sentences
}

fn overall_status(flow: &FlowSpec, parts: &[PartState]) -> FlowStatus {
    let is_down = |part: &PartState| {
        matches!(part.status, PartStatus::Failed | PartStatus::Unreachable | PartStatus::Pending)
    };
    if parts.iter().all(|part| part.status == PartStatus::Ended) {
        FlowStatus::Ended
    } else if flow.is_stopped {
        FlowStatus::Stopped
    } else if parts.iter().any(is_down) {
        FlowStatus::Failed
    } else {
        FlowStatus::Running
    }
}

/// Merges the events of the flow's parts on all hosts.
fn log_of(name: &Text, flow: &FlowSpec, reports: &HostReports) -> Vec<FlowLogEntry> {
    let reports = reports
        .values()
        .flatten()
        .filter(|report| report.id.flow == *name && report.id.deployment == flow.id);
    let entries = reports.flat_map(|report| {
        report.log.iter().map(|(at, event)| FlowLogEntry {
            at: Timestamp::from_unix_micros(*at),
            what: format!("{}: {event}", report.id.part),
        })
    });
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by_key(|entry| entry.at);
    entries
}
