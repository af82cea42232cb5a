//! The messages between the parent process of an isolated flow and its children.

use std::{path::PathBuf, time::Duration};

use kailash_core::{Map, Text, Value};
use serde::{Deserialize, Serialize};

use crate::{
    flow::{
        nodes::{
            health::NodeHealth,
            purpose::DrainPlan,
            stats::{ItemAges, NodeStats},
        },
        part::handle::FlowControl,
        storage::{disk_writes::DiskWrites, layout::EncodedParams},
    },
    journal::StoredError,
};

/// The environment variables that give a child its socket folder and its node. The child also runs the other nodes on
/// that node's cycle.
pub(super) const SOCKET_FOLDER_VAR: &str = "KAILASH_FLOW_SOCKETS";
pub(super) const NODE_VAR: &str = "KAILASH_FLOW_NODE";

/// Returns the name of the socket on which the process of `node` receives commands.
pub(super) fn control_socket_name(node: &str) -> String {
    format!("orders of {node}")
}

/// A command from the parent to a child.
#[derive(Serialize, Deserialize)]
pub(super) enum ParentCommand {
    /// The first command: start the nodes.
    #[serde(rename = "Begin")]
    Start {
        /// The workflow document, in Kailash's native format.
        document: Value,
        params: EncodedParams,
        /// The folder of the ledgers.
        #[serde(default, with = "kailash_core::path_text::optional")]
        folder: Option<PathBuf>,
        /// Set if the flow starts only to drain some of its links.
        #[serde(default)]
        drain: Option<DrainPlan>,
    },
    /// Stop the sources and drain the links.
    Stop,
    /// Exit, because all nodes have ended.
    #[serde(rename = "Over")]
    Shutdown,
}

/// An event from a child to the parent.
#[derive(Serialize, Deserialize)]
pub(super) enum ChildEvent {
    #[serde(rename = "Stands")]
    Stats(Box<NodeReport>),
    /// The child's nodes have ended with these results. `is_finished` is true if no work remains for another start.
    Ended {
        results: Map,
        #[serde(rename = "for_good")]
        is_finished: bool,
    },
    /// The child failed permanently, which fails the flow.
    Failed(StoredError),
}

/// The serializable form of [`NodeStats`], with the ages and the health of the node.
#[derive(Serialize, Deserialize)]
pub(super) struct NodeReport {
    node: Text,
    taken: u64,
    given: u64,
    failed: u64,
    missed: u64,
    waiting: usize,
    age: [Duration; 2],
    error: Option<StoredError>,
    ended: bool,
    #[serde(default)]
    pub(super) ages: ItemAges,
    #[serde(default)]
    pub(super) health: NodeHealth,
    #[serde(default)]
    pub(super) writes: DiskWrites,
}

impl NodeReport {
    /// Returns a report for each local node of `flow`.
    pub(super) fn all(flow: &FlowControl) -> impl Iterator<Item = Self> + use<> {
        let nodes = flow.stats().into_iter().zip(flow.ages()).zip(flow.health()).zip(flow.disk_writes());
        nodes.map(|(((stats, ages), health), writes)| {
            let NodeStats { node, taken, given, failed, missed, waiting, age, error, ended } = stats;
            let error = error.as_ref().map(StoredError::from);
            Self { node, taken, given, failed, missed, waiting, age, error, ended, ages, health, writes }
        })
    }

    pub(super) fn stats(&self) -> NodeStats {
        let Self { taken, given, failed, missed, waiting, age, ended, .. } = *self;
        let error = self.error.clone().map(Into::into);
        NodeStats { node: self.node.clone(), taken, given, failed, missed, waiting, age, error, ended }
    }
}
