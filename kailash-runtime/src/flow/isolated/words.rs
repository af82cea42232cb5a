//! What a flow and the processes of its nodes tell each other.

use std::{path::PathBuf, time::Duration};

use kailash_core::{Map, Text, Value, workflow::Params};
use serde::{Deserialize, Serialize};

use crate::{flow::NodeFigures, journal::StoredError};

/// The variables that tell a process where its orders come from, and which node it is; with others, if that is on a cycle.
pub(super) const FOLDER: &str = "KAILASH_FLOW_SOCKETS";
pub(super) const NODE: &str = "KAILASH_FLOW_NODE";

/// The name of the socket over which the process of `node` gets its orders.
pub(super) fn orders_of(node: &str) -> String {
    format!("orders of {node}")
}

/// What a process is told.
#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// First of all.
    Begin {
        /// The document of the workflow, in Kailash's own form.
        document: Value,
        params: Given,
        /// Where durable links lie.
        #[serde(default, with = "kailash_core::path_text::optional")]
        folder: Option<PathBuf>,
    },
    /// The flow stops.
    Stop,
    /// Every node has ended.
    Over,
}

/// Parameters on their way.
#[derive(Serialize, Deserialize)]
pub(super) struct Given {
    everywhere: Map,
    nodes: Vec<(Text, Map)>,
}

impl From<&Params> for Given {
    fn from(params: &Params) -> Self {
        let nodes = params.nodes().map(|(node, inputs)| (node.clone(), inputs.clone()));
        Self { everywhere: params.everywhere().clone(), nodes: nodes.collect() }
    }
}

impl From<Given> for Params {
    fn from(given: Given) -> Self {
        let mut params = Self::new();
        for (name, value) in given.everywhere {
            params.set_everywhere(name, value);
        }
        for (node, inputs) in given.nodes {
            for (name, value) in inputs {
                params.set(node.clone(), name, value);
            }
        }
        params
    }
}

/// What a process tells.
#[derive(Serialize, Deserialize)]
pub(super) enum News {
    Stands(Stands),
    /// Its nodes have ended with these results; `for_good` if nothing is left for them to do in another start.
    Ended {
        results: Map,
        for_good: bool,
    },
    /// It cannot go on, and neither can the flow.
    Failed(StoredError),
}

/// How a node stands.
#[derive(Serialize, Deserialize)]
pub(super) struct Stands {
    node: Text,
    taken: u64,
    given: u64,
    failed: u64,
    missed: u64,
    waiting: usize,
    age: [Duration; 2],
    error: Option<StoredError>,
    ended: bool,
}

impl From<NodeFigures> for Stands {
    fn from(figures: NodeFigures) -> Self {
        let NodeFigures { node, taken, given, failed, missed, waiting, age, error, ended } = figures;
        let error = error.as_ref().map(StoredError::from);
        Self { node, taken, given, failed, missed, waiting, age, error, ended }
    }
}

impl From<Stands> for NodeFigures {
    fn from(stands: Stands) -> Self {
        let Stands { node, taken, given, failed, missed, waiting, age, error, ended } = stands;
        Self { node, taken, given, failed, missed, waiting, age, error: error.map(Into::into), ended }
    }
}
