//! The JSON responses of a host's `/flows` routes.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Error, Text};
use kailash_runtime::NodeStats;
use serde::{Deserialize, Serialize};
use serde_json::{Map as JsonMap, Value as Json};

#[derive(Deserialize, Serialize)]
pub(super) struct FlowListResponse {
    pub(super) flows: Vec<FlowOverview>,
}

/// The summary of a flow.
#[derive(Deserialize, Serialize)]
pub(super) struct FlowOverview {
    pub(super) name: String,
    pub(super) version: u32,
    pub(super) status: String,
    pub(super) since: String,
    pub(super) restarts: u32,
    pub(super) note: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    placed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hosts: Option<BTreeMap<String, String>>,
    /// Empty unless the cluster places the flow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) parts: Vec<PartResponse>,
}

/// One node of a placed flow, or the nodes of a cycle.
#[derive(Deserialize, Serialize)]
pub(super) struct PartResponse {
    pub(super) nodes: Vec<String>,
    pub(super) host: Option<String>,
    pub(super) status: String,
    pub(super) standbys: BTreeMap<String, String>,
    pub(super) moving_to: Option<String>,
    pub(super) error: Option<String>,
    /// The fields that only `--json` prints.
    #[serde(flatten)]
    other: JsonMap<String, Json>,
}

#[derive(Deserialize)]
pub(super) struct FlowDetails {
    #[serde(flatten)]
    pub(super) overview: FlowOverview,
    pub(super) nodes: Vec<FlowNodeResponse>,
    pub(super) notes: Vec<FlowNote>,
}

#[derive(Deserialize)]
pub(super) struct FlowNote {
    pub(super) at: String,
    pub(super) what: String,
}

#[derive(Deserialize)]
pub(super) struct FlowNodeResponse {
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

impl From<FlowNodeResponse> for NodeStats {
    fn from(node: FlowNodeResponse) -> Self {
        let from_millis = |ms: f64| Duration::try_from_secs_f64(ms / 1e3).unwrap_or_default();
        let age = [from_millis(node.age_p50_ms), from_millis(node.age_p99_ms)];
        let FlowNodeResponse { node, taken, given, missed, failed, waiting, ended, error, .. } = node;
        let error = error.map(|message| Error::node("flow.node", message));
        Self { node, taken, given, failed, missed, waiting, age, error, ended }
    }
}
