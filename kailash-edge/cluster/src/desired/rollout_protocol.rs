//! What a rollout assigns to a host, and what the host reports back.

use std::time::Duration;

use kailash_core::Text;
use serde::{Deserialize, Serialize};

use super::CallSample;

/// One of the two versions of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionRole {
    /// The version that was stable when the rollout started.
    Previous,
    /// The version that the rollout introduces.
    Candidate,
}

/// What a host should do for a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostAssignment {
    /// The version to serve, if any.
    pub serving: Option<VersionRole>,
    /// Whether to stage the candidate: to prepare it without serving it.
    pub stages_candidate: bool,
    /// Whether a flow keeps an item on which it fails, because the previous version may return.
    pub holds_failed_items: bool,
}

/// What a host has done for a rollout.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostReport {
    /// The [id](super::FleetRollout::id) of the rollout that the host follows. A report for another one is ignored.
    pub rollout: u64,
    /// The version that it serves, if that is one of the rollout's.
    pub serving: Option<VersionRole>,
    /// Whether it has staged the candidate.
    pub is_staged: bool,
    /// Why it cannot stage or serve the candidate, if a retry will not help.
    pub failure: Option<Text>,
    /// The calls of the version that it serves. Before a first rollout, those of what the host serves by itself.
    pub sample: CallSample,
    /// The time that `sample` covers. A restart resets both, so that a crash cannot hide errors from the gates.
    pub sampled_for: Duration,
    /// The latest error of the version that it serves, with the node at which it has occurred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<Text>,
    /// A node that has done no work since the switch, although the previous version could.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_node: Option<IdleNode>,
    /// Whether the version has a flow that the previous one lacks, and that a rollback would therefore stop.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub adds_flow: bool,
}

/// A node of a flow that cannot reach its peer, or takes none of its waiting items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleNode {
    /// Names the node and what keeps it from working.
    pub reason: Text,
    /// Whether an error shows that. Otherwise the node may only be slow.
    pub has_error: bool,
}
