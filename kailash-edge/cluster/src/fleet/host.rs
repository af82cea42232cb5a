//! A host as the decisions about a fleet see it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use kailash_core::Text;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::directory::{HostLoad, HostProfile};

const OVERLOAD_PERCENT: f64 = 90.0;

/// Returns whether more than 90 % of the CPU or of the memory is in use.
#[must_use]
pub fn is_overloaded(cpu_percent: f64, memory_percent: f64) -> bool {
    cpu_percent > OVERLOAD_PERCENT || memory_percent > OVERLOAD_PERCENT
}

/// The status of a host in a fleet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FleetHostStatus {
    /// The host works normally.
    #[default]
    Online,
    /// The host is unreachable.
    Offline,
    /// The host works with problems.
    Degraded,
    /// The host catches up with the others.
    Syncing,
    /// An operator has taken the host out of service.
    Maintenance,
}

impl FleetHostStatus {
    /// All statuses.
    pub const ALL: [Self; 5] =
        [Self::Online, Self::Offline, Self::Degraded, Self::Syncing, Self::Maintenance];

    /// Returns whether the host is neither offline nor in maintenance.
    #[must_use]
    pub const fn is_in_service(self) -> bool {
        !matches!(self, Self::Offline | Self::Maintenance)
    }

    /// The stable lower-case name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Offline => "offline",
            Self::Degraded => "degraded",
            Self::Syncing => "syncing",
            Self::Maintenance => "maintenance",
        }
    }
}

impl fmt::Display for FleetHostStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// What a host offers and what it serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FleetHost {
    /// The id of the host.
    pub id: Text,
    /// Free-form labels, such as `site = "berlin"`.
    pub labels: BTreeMap<Text, Text>,
    /// What the host can do, such as `gpu`.
    pub capabilities: BTreeSet<Text>,
    /// The status.
    pub status: FleetHostStatus,
    /// Whether the host takes nothing new.
    pub is_draining: bool,
    /// Whether more than 90 % of its CPU or memory is in use.
    pub is_overloaded: bool,
    /// The names of the functions that it serves. Their number is its load.
    pub functions: BTreeSet<Text>,
    /// The largest number of functions that it takes, if there is a limit.
    pub max_functions: Option<usize>,
}

impl FleetHost {
    /// Creates an online host without labels, capabilities or functions.
    pub fn new(id: impl Into<Text>) -> Self {
        Self { id: id.into(), ..Self::default() }
    }

    /// Creates a reachable host without functions from its entry in the directory.
    #[must_use]
    pub fn from_directory(profile: &HostProfile, load: &HostLoad) -> Self {
        let percent = |share: Option<f64>| share.unwrap_or(0.0) * 100.0;
        Self {
            labels: profile.labels.clone(),
            capabilities: profile.capabilities.clone(),
            status: if profile.maintenance { FleetHostStatus::Maintenance } else { FleetHostStatus::Online },
            is_overloaded: is_overloaded(percent(load.cpu), percent(load.memory)),
            ..Self::new(&profile.id)
        }
    }

    /// Returns whether the host has fewer functions than it may have.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.max_functions.is_none_or(|limit| self.functions.len() < limit)
    }

    /// Returns whether the host is chosen for a function that it does not have yet.
    #[must_use]
    pub fn takes_new_functions(&self) -> bool {
        self.status == FleetHostStatus::Online && !self.is_draining && self.has_room()
    }
}
