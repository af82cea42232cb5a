//! The reported state of a flow: its status, node statistics and log.

use std::collections::BTreeMap;

use kailash_core::{Map, Text, exec::Timestamp};
use kailash_runtime::NodeStats;

/// The status of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlowStatus {
    /// The flow is running.
    Running,
    /// The sources have emitted all their items.
    Ended,
    /// The flow was stopped on request.
    Stopped,
    /// The flow failed. It restarts after a delay, unless the error is permanent.
    Failed,
}

impl FlowStatus {
    /// Returns the name that API responses use.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Ended => "ended",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
        }
    }
}

/// An entry in the log of a flow.
#[derive(Clone, Debug)]
pub struct FlowLogEntry {
    /// The time of the entry.
    pub at: Timestamp,
    /// The human-readable message.
    pub what: String,
}

/// A snapshot of the state of a flow.
#[derive(Clone, Debug)]
pub struct FlowState {
    /// The name of the flow, which is that of its workflow.
    pub name: Text,
    /// The version of its workflow.
    pub version: u32,
    /// The nodes that run on other hosts, each with the URL of its host.
    pub hosts: BTreeMap<Text, String>,
    /// The status.
    pub standing: FlowStatus,
    /// The time of the last status change.
    pub since: Timestamp,
    /// The number of restarts after a failure.
    pub restarts: u32,
    /// The results, if the flow has ended.
    pub results: Map,
    /// The current or last statistics of the nodes.
    pub nodes: Vec<NodeStats>,
    /// The log, oldest entry first.
    pub notes: Vec<FlowLogEntry>,
}

/// What carries the items of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkCarrier {
    /// Both nodes run on this host.
    Local,
    /// A connection to the other host.
    Direct,
    /// The Redis that both hosts have configured.
    Redis,
    /// Nothing yet: the other host is being called, or the flow does not run.
    Unconnected,
}

impl LinkCarrier {
    /// Returns the name that API responses use.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Direct => "direct",
            Self::Redis => "redis",
            Self::Unconnected => "unconnected",
        }
    }
}

/// A link that ends on this host.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LinkState {
    /// Its start, as `NODE.OUTPUT`.
    pub from: String,
    /// Its end, as `NODE.INPUT`.
    pub to: String,
    /// What carries its items.
    pub carrier: LinkCarrier,
}
