//! The description of a host, and its measured load.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{
    Text,
    workflow::{Coordinates, ResourceAmounts},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a host publishes about itself. It changes only with the host's config.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostProfile {
    /// The id of the host.
    pub id: Text,
    /// The URL of its HTTP API, if it is known.
    pub url: Option<Text>,
    /// Free-form labels, such as `site = "berlin"`.
    pub labels: BTreeMap<Text, Text>,
    /// The region, such as `eu-west`.
    pub region: Option<Text>,
    /// The position.
    pub location: Option<Coordinates>,
    /// The compliance zones that the host is in, in lower case.
    pub zones: BTreeSet<Text>,
    /// What the host can do, such as `encryption_at_rest`.
    pub capabilities: BTreeSet<Text>,
    /// The node types that its program has. Empty if they are unknown.
    pub node_types: BTreeSet<Text>,
    /// The resources that workloads may reserve.
    pub capacity: ResourceAmounts,
    /// The model of its GPUs.
    pub gpu_type: Option<Text>,
    /// The cost of using the host for an hour, in any currency that all hosts share.
    pub cost_per_hour: Option<f64>,
    /// Whether the host is in maintenance: it takes no workloads, and gives up those that it has.
    pub maintenance: bool,
}

/// Recent measurements of a host. Shares are from 0 to 1.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
#[schemars(title = "HostLoad")]
pub struct HostLoad {
    /// The share of the CPU time that is in use.
    pub cpu: Option<f64>,
    /// The share of the memory that is in use.
    pub memory: Option<f64>,
    /// The share of the work that fails.
    pub error_rate: Option<f64>,
    /// The number of consecutive health checks that the host has failed.
    pub failed_checks: u32,
    /// The free bytes on the disk of its data folder.
    pub free_disk_bytes: Option<u64>,
    /// The round-trip time to each other host, in milliseconds.
    pub round_trips_ms: BTreeMap<Text, f64>,
}
