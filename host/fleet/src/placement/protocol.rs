//! The requests with which a host opens a stream to another. Variant and field names are on the wire.

use std::collections::BTreeMap;

use kailash_core::{Map, RunId, Text, Value};
use kailash_edge::orchestration::{Failure, PartId, Workload};
use serde::{Deserialize, Serialize};

use super::{
    api_streams::{ForwardedClient, RunLookup},
    files::FilesRequest,
    runs::RunMoveRequest,
};
use crate::rollout_reports::ReportRequest;

/// The first message on a stream. The reply is a `Result<T, Failure>`, after which some streams stay open.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum StreamRequest {
    /// Continues with the link protocol of `producer`, for `consumer` in its `epoch`.
    Link { producer: PartId, consumer: PartId, epoch: u64 },
    /// Continues with the standby protocol, for the owner of `part` in its `epoch`.
    Standby { part: PartId, epoch: u64 },
    /// Returns a [`PartReport`] for each part that the host leads, of one flow or of all.
    Parts { flow: Option<Text> },
    /// Returns when the host has started `part` in an epoch after `epoch`.
    Started { part: PartId, epoch: u64 },
    /// Returns the `HostLoad`.
    Load,
    /// Returns the free bytes on the disk of the data folder, if they are known.
    FreeDisk,
    /// Echoes messages, to measure round trips.
    Ping,
    /// Returns the size of each workload, or `None` for one that the host does not have.
    Sizes(Vec<Workload>),
    /// Returns the bytes that the host has sent for a migration, before and after compression.
    Transferred { migration: Text },
    /// Transfers a data set or a model.
    Files(FilesRequest),
    /// Transfers a run.
    Run(RunMoveRequest),
    /// Continues with requests to the data service, and their replies.
    Data,
    /// Continues with one request about functions, and its reply.
    Functions,
    /// Returns what the host has staged and serves.
    Rollouts(ReportRequest),
    /// Returns whether the host has a flow of this name that is not placed.
    HasFlow(Text),
    /// Returns whether the host has a run, and if so continues with HTTP.
    RunApi(RunLookup),
    /// Returns whether the host admits a client that wants to start a run, and if so continues with HTTP.
    StartApi(ForwardedClient),
    /// Returns nothing. A release that cannot change the nodes of a placed flow fails to read it.
    KnowsSuccessions,
    /// Continues with a request for the records of `part`, which is sealed for the deployment `heir`.
    Inherit { part: PartId, heir: RunId },
    /// Warms workflows, and returns a `Result` of its own with what it has prepared. A release that cannot warm for
    /// other hosts fails to read it.
    Warm(WarmRequest),
}

/// The workflows that a host is to warm.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WarmRequest {
    /// The documents of workflows whose runs the sender forwards to it.
    pub(super) documents: Vec<Value>,
    /// Whether it also warms those of its own workflows that it may execute.
    pub(super) includes_own: bool,
}

/// What the owner of a part reports about it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PartReport {
    pub(super) id: PartId,
    pub(super) activity: PartActivity,
    pub(super) restarts: u32,
    pub(super) state_bytes: u64,
    pub(super) nodes: Vec<NodeReport>,
    pub(super) results: Map,
    /// The recent events, each with its time in microseconds since 1970.
    pub(super) log: Vec<(i64, String)>,
    /// The health of the nodes. Earlier releases send none.
    #[serde(default)]
    pub(super) health: BTreeMap<Text, kailash_runtime::NodeHealth>,
    /// What has become of the items that waited when the part inherited its state.
    #[serde(default)]
    pub(super) outcome: Vec<String>,
    /// The version of the flow that has inherited. A later one has changed only settings.
    #[serde(default)]
    pub(super) outcome_version: u32,
}

/// What the nodes of a part do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum PartActivity {
    /// The part waits for its standbys, or for its next epoch.
    #[default]
    Starting,
    Running,
    Stopped,
    Ended,
    Failed(Failure),
}

/// The statistics of a node; see [`kailash_runtime::NodeStats`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct NodeReport {
    pub(super) node: Text,
    /// The items that were received, emitted, failed on and missed.
    pub(super) counts: [u64; 4],
    pub(super) waiting: usize,
    pub(super) age: [std::time::Duration; 2],
    pub(super) error: Option<Failure>,
    pub(super) ended: bool,
}

impl From<kailash_runtime::NodeStats> for NodeReport {
    fn from(stats: kailash_runtime::NodeStats) -> Self {
        let counts = [stats.taken, stats.given, stats.failed, stats.missed];
        let error = stats.error.as_ref().map(Failure::from);
        Self { node: stats.node, counts, waiting: stats.waiting, age: stats.age, error, ended: stats.ended }
    }
}

impl From<NodeReport> for kailash_runtime::NodeStats {
    fn from(report: NodeReport) -> Self {
        let NodeReport { node, counts: [taken, given, failed, missed], waiting, age, error, ended } = report;
        Self { node, taken, given, failed, missed, waiting, age, error: error.map(Into::into), ended }
    }
}
