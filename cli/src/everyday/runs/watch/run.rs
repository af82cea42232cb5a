//! The state of one watched run and its nodes. Performs no I/O.

use std::collections::HashMap;

use kailash_core::{Event, RunId, RunStatus, Text, event::EventKind, exec::Timestamp};

use super::{
    client::UnitHistoryEntry,
    node::{NodeState, WatchedNode, parse_unit},
};

/// The maximum number of nodes to track per run.
const MAX_NODES: usize = 10_000;

/// A run as seen by the watcher.
#[derive(Clone, Debug)]
pub(super) struct WatchedRun {
    pub(super) id: RunId,
    /// The workflow name; empty until it is known.
    pub(super) workflow: Text,
    pub(super) status: RunStatus,
    pub(super) started: Option<Timestamp>,
    pub(super) ended: Option<Timestamp>,
    /// The number of nodes in the workflow.
    pub(super) node_count: Option<usize>,
    /// Whether events of this run may have been missed.
    pub(super) partial: bool,
    /// The nodes, in start order.
    pub(super) nodes: Vec<WatchedNode>,
    /// The condition that a suspended run waits for.
    pub(super) wait_condition: Option<String>,
    node_indexes: HashMap<Text, usize>,
}

impl WatchedRun {
    /// Creates an empty run. It is `partial` if it may have started before watching did.
    pub(super) fn new(id: RunId, partial: bool) -> Self {
        Self {
            id,
            workflow: Text::default(),
            status: RunStatus::Running,
            started: None,
            ended: None,
            node_count: None,
            partial,
            nodes: Vec::new(),
            wait_condition: None,
            node_indexes: HashMap::new(),
        }
    }

    /// Returns the number of nodes in `state`.
    pub(super) fn count(&self, state: NodeState) -> usize {
        self.nodes.iter().filter(|node| node.state == state).count()
    }

    /// Returns the most recently started active node, and the number of other active nodes.
    pub(super) fn current(&self) -> Option<(&WatchedNode, usize)> {
        let active = || self.nodes.iter().filter(|node| node.state.is_active());
        let last = active().max_by_key(|node| node.since)?;
        Some((last, active().count() - 1))
    }

    pub(super) fn apply(&mut self, event: &Event) {
        match &event.what {
            EventKind::RunStarted { workflow, nodes } | EventKind::RunResumed { workflow, nodes } => {
                self.workflow = workflow.clone();
                self.node_count = Some(*nodes);
                self.status = RunStatus::Running;
                self.ended = None;
                self.wait_condition = None;
                if matches!(event.what, EventKind::RunStarted { .. }) {
                    // Hosts of older releases emit the start event again when a run resumes.
                    self.started.get_or_insert(event.at);
                }
            }
            EventKind::RunFinished { status, .. } => self.end(*status, Some(event.at)),
            EventKind::RunSuspended { until, signals } => {
                self.status = RunStatus::Suspended;
                let signals = (!signals.is_empty()).then(|| format!("for {}", signals.join(", ")));
                let until = until.map(|until| format!("until {until}"));
                self.wait_condition =
                    Some([signals, until].into_iter().flatten().collect::<Vec<_>>().join(", "));
            }
            kind => {
                let Some(unit) = &event.unit else { return };
                let (id, iteration, is_nested) = parse_unit(unit);
                let Some(node) = self.node(id) else { return };
                match kind {
                    EventKind::NodeFinished { .. } if is_nested => node.nested_done += 1,
                    _ if is_nested => {}
                    _ => node.apply(event, iteration),
                }
            }
        }
    }

    /// Applies the journaled history, for the states that no event has reported.
    pub(super) fn apply_history(&mut self, history: &[UnitHistoryEntry]) {
        for entry in history {
            let Some(unit) = &entry.unit else { continue };
            let (id, _, is_nested) = parse_unit(unit);
            let is_new = !self.node_indexes.contains_key(id);
            let Some(node) = self.node(id) else { continue };
            match entry.kind.as_str() {
                _ if is_nested => {}
                "done" => (node.state, node.detail) = (NodeState::Done, None),
                "failed" => node.fail(entry.code.as_ref(), None),
                "suspended" => node.suspend(None, entry.at, entry.signal.as_ref()),
                "started" | "woken" if is_new || node.state == NodeState::Suspended => {
                    node.state = NodeState::Running;
                }
                _ => {}
            }
        }
        self.partial = false;
    }

    /// Marks the run as ended, which also ends its active nodes.
    pub(super) fn end(&mut self, status: RunStatus, at: Option<Timestamp>) {
        self.status = status;
        self.ended = at.or(self.ended);
        self.wait_condition = None;
        // If the run completed, its active nodes have finished and their events were missed.
        let final_state = if status == RunStatus::Completed { NodeState::Done } else { NodeState::Abandoned };
        for node in self.nodes.iter_mut().filter(|node| node.state.is_active()) {
            node.state = final_state;
        }
    }

    fn node(&mut self, id: &str) -> Option<&mut WatchedNode> {
        let index = match self.node_indexes.get(id) {
            Some(index) => *index,
            None if self.nodes.len() == MAX_NODES => return None,
            None => {
                self.nodes.push(WatchedNode::new(id.into()));
                self.node_indexes.insert(id.into(), self.nodes.len() - 1);
                self.nodes.len() - 1
            }
        };
        self.nodes.get_mut(index)
    }
}
