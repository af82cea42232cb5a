//! The simulated flow: a numbered source, a keyed counter with a side effect, and a sink. Each node is a part.

use std::collections::BTreeSet;

use kailash_cluster::orchestration::{FlowSpec, PartId, PartSpec, Workload};
use kailash_core::{Map, RunId, Text, Value, workflow::PlaceRules};

pub(crate) const FLOW: &str = "ticks";
pub(crate) const PARTS: [&str; 3] = ["numbers", "count", "sink"];
pub(crate) const SOURCE: usize = 0;
pub(crate) const COUNTER: usize = 1;
pub(crate) const SINK: usize = 2;

/// One item in the log of a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogRecord {
    /// The epoch that wrote the record.
    pub(crate) epoch: u64,
    pub(crate) item: usize,
    /// The running count of the item's key, or 0 before the counter.
    pub(crate) count: usize,
}

/// The files of a part on one disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartCopy {
    pub(crate) log: Vec<LogRecord>,
    /// The number of records that survive a crash.
    pub(crate) synced: usize,
    /// The number of records that this copy knows to be released.
    pub(crate) released: usize,
    /// The marker behind `LocalFacts::has_copy`.
    pub(crate) is_complete: bool,
    /// Whether a fault has removed synced records. Only the oracle reads this.
    pub(crate) is_damaged: bool,
}

impl PartCopy {
    /// Keeps the first `length` records, all of them synced.
    pub(crate) fn truncate(&mut self, length: usize) {
        self.log.truncate(length);
        self.synced = self.log.len();
        self.released = self.released.min(self.synced);
    }
}

pub(crate) fn key_of(item: usize) -> usize {
    item * item % 7
}

pub(crate) fn part_id(part: usize) -> PartId {
    PartId { flow: FLOW.into(), deployment: RunId::from_u128(1), part: PARTS[part].into() }
}

pub(crate) fn workload(part: usize) -> Workload {
    Workload::Node { flow: FLOW.into(), node: PARTS[part].into() }
}

pub(crate) fn part_of(workload: &Workload) -> usize {
    let is_named = |name: &&str| matches!(workload, Workload::Node { node, .. } if node == name);
    PARTS.iter().position(is_named).expect("a node of the flow")
}

/// Returns the first version of the flow, with the same `rules` for each part.
pub(crate) fn flow_spec(rules: &PlaceRules) -> FlowSpec {
    let part = |part: usize| {
        let neighbours = (0..PARTS.len()).filter(|other| other.abs_diff(part) == 1);
        let spec = PartSpec {
            nodes: vec![PARTS[part].into()],
            node_types: BTreeSet::new(),
            rules: rules.clone(),
            neighbours: neighbours.map(|other| PARTS[other].into()).collect(),
        };
        (Text::from(PARTS[part]), spec)
    };
    FlowSpec {
        id: part_id(SOURCE).deployment,
        version: 1,
        document: Value::Null,
        files: None,
        parameters: Map::new(),
        topology: "chain".into(),
        parts: (0..PARTS.len()).map(part).collect(),
        is_stopped: false,
    }
}
