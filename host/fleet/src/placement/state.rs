//! The reported state of a placed flow.

use std::collections::BTreeMap;

use kailash_core::{Error, Text};
use kailash_edge::orchestration::CopyState;
use kailash_host_runs::flows::FlowState;
use kailash_runtime::NodeHealth;

/// A snapshot of a flow whose nodes the cluster places.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlacedFlow {
    /// The state of the whole flow. Its `hosts` has the id of the host of every node.
    pub flow: FlowState,
    /// The parts, ordered by name.
    pub parts: Vec<PartState>,
    /// The health of the nodes whose hosts have answered, by their ids.
    pub health: BTreeMap<Text, NodeHealth>,
    /// If this version has closed links: what has become of the items that could not be processed.
    pub outcome: Vec<String>,
}

/// A snapshot of a part: one node, or the nodes of a cycle.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PartState {
    /// The id of its first node.
    pub name: Text,
    /// The ids of its nodes.
    pub nodes: Vec<Text>,
    /// The host that owns it, once it is placed.
    pub host: Option<Text>,
    /// What it does.
    pub status: PartStatus,
    /// The number of its starts, which is its fencing token.
    pub epoch: u64,
    /// The version of the flow that it runs.
    pub version: Option<u32>,
    /// The hosts with a standby copy.
    pub standbys: BTreeMap<Text, CopyState>,
    /// The host that a migration moves it to.
    pub moving_to: Option<Text>,
    /// The size of its ledgers.
    pub state_bytes: u64,
    /// Why it does not run.
    pub error: Option<Error>,
}

/// What a part does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PartStatus {
    /// No host satisfies its rules, or it was pre-empted.
    Pending,
    /// Its host is about to start it.
    Starting,
    /// Its nodes run.
    Running,
    /// It was stopped on request.
    Stopped,
    /// Its nodes have ended.
    Ended,
    /// It has failed, and restarts after a delay.
    Failed,
    /// Its host does not answer.
    Unreachable,
}

impl PartStatus {
    /// Returns the name that API responses use.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Stopped => "stopped",
            Self::Ended => "ended",
            Self::Failed => "failed",
            Self::Unreachable => "unreachable",
        }
    }
}
