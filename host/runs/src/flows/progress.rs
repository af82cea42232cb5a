//! What a supervisor knows of its flow: the status, the last start, the counters and the log.

use std::collections::{BTreeMap, VecDeque};

use kailash_core::{
    Error, Map, Text,
    exec::{Clock, SystemClock, Timestamp},
};
use kailash_runtime::{FlowChange, NodeHealth, NodeStats};
use tokio::task::JoinSet;

use super::{
    launcher::LaunchedFlow,
    state::{FlowLogEntry, FlowStatus},
    stats::accumulate,
};

/// The maximum number of log entries per flow.
const MAX_LOG_ENTRIES: usize = 100;

pub(super) struct FlowProgress {
    pub(super) status: FlowStatus,
    pub(super) since: Timestamp,
    pub(super) restarts: u32,
    pub(super) results: Map,
    pub(super) control: Option<LaunchedFlow>,
    /// What the last start has changed, until a reload makes that the change before the last.
    pub(super) change: FlowChange,
    /// The tasks that serve links to other hosts over Redis.
    pub(super) serving: JoinSet<()>,
    /// The node counters accumulated before the last restart.
    pub(super) previous_stats: Vec<NodeStats>,
    pub(super) log: VecDeque<FlowLogEntry>,
    /// The error that has failed the flow before all its nodes were ready, until they have been ready once.
    pub(super) start_failure: Option<Error>,
}

impl FlowProgress {
    pub(super) fn new(status: FlowStatus) -> Self {
        Self {
            status,
            since: now(),
            restarts: 0,
            results: Map::new(),
            control: None,
            change: FlowChange::default(),
            serving: JoinSet::new(),
            previous_stats: Vec::new(),
            log: VecDeque::new(),
            start_failure: None,
        }
    }

    pub(super) fn nodes(&self) -> Vec<NodeStats> {
        self.control.as_ref().map(LaunchedFlow::stats).unwrap_or_default()
    }

    pub(super) fn health(&self) -> BTreeMap<Text, NodeHealth> {
        let health = self.control.iter().flat_map(LaunchedFlow::health);
        self.nodes().into_iter().map(|stats| stats.node).zip(health).collect()
    }

    /// Appends a log entry, and evicts the oldest one at the limit.
    pub(super) fn append_log(&mut self, message: String) {
        if self.log.len() == MAX_LOG_ENTRIES {
            self.log.pop_front();
        }
        self.log.push_back(FlowLogEntry { at: now(), what: message });
    }

    /// Puts as many of the newest `earlier` entries before the log as it has room for.
    pub(super) fn prepend_log(&mut self, earlier: VecDeque<FlowLogEntry>) {
        for entry in earlier.into_iter().rev().take(MAX_LOG_ENTRIES - self.log.len()) {
            self.log.push_front(entry);
        }
    }

    /// Records a start or a restart of the flow.
    pub(super) fn record_start(&mut self, control: LaunchedFlow, serving: JoinSet<()>, version: u32) {
        self.serving = serving;
        self.previous_stats = accumulate(self.nodes(), &self.previous_stats);
        if control.change().is_notable() {
            self.append_log(format!("changed to version {version}"));
        }
        for sentence in control.change().outcome() {
            self.append_log(sentence);
        }
        self.change = control.change().clone();
        self.control = Some(control);
    }
}

pub(super) fn now() -> Timestamp {
    SystemClock::default().now()
}
