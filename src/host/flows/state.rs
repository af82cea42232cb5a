//! What is told of a flow.

use std::collections::BTreeMap;

use kailash_core::{Map, Text, exec::Timestamp};
use kailash_runtime::NodeStats;

/// How a flow stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It runs.
    Running,
    /// Its sources gave all that they had.
    Ended,
    /// Somebody stopped it.
    Stopped,
    /// It failed, and is started again after a while unless that cannot help.
    Failed,
}

impl Standing {
    /// The name as in answers.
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

/// Something that happened to a flow.
#[derive(Clone, Debug)]
pub struct Noted {
    /// When.
    pub at: Timestamp,
    /// What, for people.
    pub what: String,
}

/// What is known of a flow.
#[derive(Clone, Debug)]
pub struct FlowState {
    /// Its name: that of its workflow.
    pub name: Text,
    /// The version of its workflow.
    pub version: u32,
    /// Its nodes that work at other hosts, each with the URL of its host.
    pub hosts: BTreeMap<Text, String>,
    /// How it stands.
    pub standing: Standing,
    /// When it came to stand so.
    pub since: Timestamp,
    /// How often it was started again after a failure.
    pub restarts: u32,
    /// What it gave, if it has ended.
    pub results: Map,
    /// How its nodes stand, or stood last.
    pub nodes: Vec<NodeStats>,
    /// What happened to it, the oldest first.
    pub notes: Vec<Noted>,
}
