//! The responses that describe hosts and the placement of flows.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{
    Text,
    workflow::{Coordinates, ResourceAmounts},
};
use kailash_edge::{
    directory::HostLoad,
    orchestration::ClusterView,
    placement::{Candidate, Explanation, Rejection, ScorePart},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The directory of hosts.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Hosts")]
pub struct HostList {
    /// The hosts.
    pub hosts: Vec<HostResponse>,
}

/// A host, as its `[identity]` describes it, with its load.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Host")]
pub struct HostResponse {
    /// The id of the host.
    pub id: Text,
    /// The URL of its API, if it is known.
    url: Option<Text>,
    /// Whether it belongs to the cluster. Only members run placed flows.
    pub member: bool,
    /// Why it takes no workloads now, such as `offline`.
    pub unavailable: Option<Text>,
    /// Whether it is in maintenance, and gives up its workloads.
    pub maintenance: bool,
    /// Its labels.
    pub labels: BTreeMap<Text, Text>,
    /// Its region.
    pub region: Option<Text>,
    /// Its position.
    location: Option<Coordinates>,
    /// The compliance zones that it is in.
    pub zones: Vec<Text>,
    /// Its capabilities.
    capabilities: BTreeSet<Text>,
    /// The resources that workloads may reserve.
    pub capacity: ResourceAmounts,
    /// The resources that its workloads have reserved.
    pub reserved: ResourceAmounts,
    /// The model of its GPUs.
    gpu_type: Option<Text>,
    /// The cost of using it for an hour.
    cost_per_hour: Option<f64>,
    /// The parts of flows that it runs, as `FLOW/NODE`.
    pub workloads: Vec<Text>,
    /// Its recent measurements.
    pub load: HostLoad,
}

impl HostResponse {
    pub(super) fn new(host: Candidate, view: &ClusterView) -> Self {
        let profile = host.profile;
        let mut reserved = ResourceAmounts::new();
        for (resource, amount) in host.workloads.values().flatten() {
            *reserved.entry(resource.clone()).or_default() += amount;
        }
        Self {
            member: view.hosts.contains_key(&profile.id),
            id: profile.id,
            url: profile.url,
            maintenance: profile.maintenance,
            labels: profile.labels,
            region: profile.region,
            location: profile.location,
            capabilities: profile.capabilities,
            capacity: profile.capacity,
            gpu_type: profile.gpu_type,
            cost_per_hour: profile.cost_per_hour,
            zones: profile.zones.into_iter().collect(),
            reserved,
            unavailable: host.unavailable,
            workloads: host.workloads.into_keys().collect(),
            load: host.load,
        }
    }
}

/// The placement of a flow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Placement")]
pub struct PlacementResponse {
    /// The name of the flow.
    pub name: Text,
    /// The parts, ordered by name.
    pub parts: Vec<PartPlacement>,
}

/// The placement of one node, or of the nodes of a cycle.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "PartPlacement")]
pub struct PartPlacement {
    /// The id of the part's first node.
    pub name: Text,
    /// The host that runs the part of a placed flow now.
    pub host: Option<Text>,
    /// The best host, or null if all are rejected.
    pub chosen: Option<Text>,
    /// The eligible hosts, the best first, and then the rejected ones.
    pub hosts: Vec<VerdictResponse>,
}

impl PartPlacement {
    pub(super) fn new(name: Text, host: Option<Text>, explanation: Explanation) -> Self {
        let hosts = explanation.hosts.into_iter().map(|verdict| VerdictResponse {
            host: verdict.host,
            score: verdict.score,
            scores: verdict.parts,
            rejections: verdict.rejections,
        });
        Self { name, host, chosen: explanation.chosen, hosts: hosts.collect() }
    }
}

/// Why a host was chosen or rejected.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "HostVerdict")]
pub struct VerdictResponse {
    /// The id of the host.
    pub host: Text,
    /// The total score from 0 to 1, or null if the host is rejected. Higher is better.
    pub score: Option<f64>,
    /// The parts of the score.
    pub scores: Vec<ScorePart>,
    /// The hard rules that the host breaks.
    pub rejections: Vec<Rejection>,
}
