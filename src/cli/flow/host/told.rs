//! What a host tells of its flows.

use std::time::Duration;

use kailash_core::{Error, Text};
use kailash_runtime::NodeStats;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
pub(super) struct Flows {
    pub(super) flows: Vec<Glance>,
}

/// A flow at a glance.
#[derive(Deserialize, Serialize)]
pub(super) struct Glance {
    pub(super) name: String,
    pub(super) version: u32,
    pub(super) status: String,
    pub(super) since: String,
    pub(super) restarts: u32,
    pub(super) note: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Flow {
    #[serde(flatten)]
    pub(super) glance: Glance,
    pub(super) nodes: Vec<Node>,
    pub(super) notes: Vec<Note>,
}

#[derive(Deserialize)]
pub(super) struct Note {
    pub(super) at: String,
    pub(super) what: String,
}

#[derive(Deserialize)]
pub(super) struct Node {
    pub(super) node: Text,
    pub(super) taken: u64,
    pub(super) given: u64,
    pub(super) missed: u64,
    pub(super) failed: u64,
    pub(super) waiting: usize,
    pub(super) age_p50_ms: f64,
    pub(super) age_p99_ms: f64,
    pub(super) ended: bool,
    pub(super) error: Option<String>,
}

impl From<Node> for NodeStats {
    fn from(node: Node) -> Self {
        let time = |ms: f64| Duration::try_from_secs_f64(ms / 1e3).unwrap_or_default();
        let age = [time(node.age_p50_ms), time(node.age_p99_ms)];
        let Node { node, taken, given, missed, failed, waiting, ended, error, .. } = node;
        let error = error.map(|message| Error::node("flow.node", message));
        Self { node, taken, given, failed, missed, waiting, age, error, ended }
    }
}
