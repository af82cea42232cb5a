//! The `place` section of a document: the rules that decide on which hosts the nodes of a flow may run.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::place_spellings::{self as spellings, NameForm, NamesForm};
use crate::Text;

/// The key of the rules that apply to every node.
pub const ALL_NODES: &str = "*";

pub(super) const DEFAULT_PRIORITY: u8 = 5;
pub(super) const MAX_PRIORITY: u8 = 10;
pub(super) const DEFAULT_STANDBYS: u8 = 1;
pub(super) const MAX_STANDBYS: u8 = 4;

/// The one resource that comes in devices: a workload takes a fraction of one, or whole ones.
pub(super) const GPU: &str = "gpu";

/// The placement rules of a flow, by node id or [`ALL_NODES`].
pub type PlaceSection = BTreeMap<Text, PlaceRules>;

/// Amounts of resources by name: `cpu` in cores, `memory_mb`, `gpu` in devices or a fraction of one, `storage_mb`,
/// `network_mbps`, and any other name for a custom resource.
pub type ResourceAmounts = BTreeMap<Text, f64>;

/// The rules for one workload. A host must satisfy all hard rules; the other fields rank the hosts that do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PlaceRules {
    /// The only hosts that are allowed, by id.
    #[serde(deserialize_with = "spellings::names", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "NamesForm")]
    pub hosts: Vec<Text>,
    /// The compliance zones that a host must be in, such as `gdpr`.
    #[serde(deserialize_with = "spellings::names", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "NamesForm")]
    pub zones: Vec<Text>,
    /// The only regions that are allowed, such as `eu-west`.
    #[serde(deserialize_with = "spellings::names", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "NamesForm")]
    pub regions: Vec<Text>,
    /// The capabilities that a host must have.
    #[serde(deserialize_with = "spellings::names", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "NamesForm")]
    pub capabilities: Vec<Text>,
    /// The labels that a host must have, with their values.
    #[serde(deserialize_with = "spellings::labels", skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "BTreeMap<String, NameForm>")]
    pub labels: BTreeMap<Text, Text>,
    /// The resources to reserve: `cpu`, `memory_mb`, `gpu`, `storage_mb`, `network_mbps`, or a custom name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub resources: ResourceAmounts,
    /// The only GPU models that are allowed.
    #[serde(deserialize_with = "spellings::names", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "NamesForm")]
    pub gpu_types: Vec<Text>,
    /// The nodes that must not share a host with this one.
    #[serde(deserialize_with = "spellings::names", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "NamesForm")]
    pub apart_from: Vec<Text>,
    /// The hosts to choose if the hard rules allow it, the best first.
    #[serde(deserialize_with = "spellings::names", skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "NamesForm")]
    pub prefer: Vec<Text>,
    /// The position that the host should be close to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub near: Option<Coordinates>,
    /// The score that counts most. By default, all scores count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub optimize: Option<PlacementGoal>,
    /// How resources are taken from the hosts. The default avoids fragmentation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<AllocationPolicy>,
    /// The priority from 1 (lowest) to 10; the default is 5. With the policy `priority`, a workload pre-empts lower ones.
    #[serde(deserialize_with = "spellings::priority", skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10))]
    pub priority: Option<u8>,
    /// The number of other hosts that hold a standby copy of the state, from 0 to 4; the default is 1.
    #[serde(deserialize_with = "spellings::standbys", skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 4))]
    pub standbys: Option<u8>,
}

/// A position on the earth, in degrees.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Coordinates {
    /// Degrees north of the equator, from -90 to 90.
    pub latitude: f64,
    /// Degrees east of Greenwich, from -180 to 180.
    pub longitude: f64,
}

impl Coordinates {
    /// Returns whether both values are within their ranges.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.latitude.abs() <= 90.0 && self.longitude.abs() <= 180.0
    }
}

/// The score that counts most when hosts are ranked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PlacementGoal {
    /// All scores count.
    #[default]
    Balanced,
    /// Short round trips to the hosts that the workload exchanges data with.
    Latency,
    /// A short distance to `near`.
    Geographic,
    /// The host that already has the data.
    DataLocality,
    /// The least loaded host.
    Load,
    /// The cheapest host.
    Cost,
}

/// How resources are taken from a pool of hosts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AllocationPolicy {
    /// The host where the remaining resources stay most useful.
    #[default]
    LeastFragmentation,
    /// The first host with enough resources.
    FirstFit,
    /// The host with the fewest resources left over.
    BestFit,
    /// Each host in turn.
    RoundRobin,
    /// Higher priorities first. They pre-empt lower ones if no host has enough resources.
    Priority,
    /// The tenant with the smallest share first.
    FairShare,
}
