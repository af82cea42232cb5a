//! The state of one node of a watched run. Performs no I/O.

use kailash_core::{Event, Text, event::EventKind, exec::Timestamp};

/// The execution state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeState {
    Running,
    Done,
    Failed,
    Skipped,
    /// The node failed and will be retried.
    Retrying,
    Suspended,
    /// The node was still active when its run ended.
    Abandoned,
}

impl NodeState {
    /// Returns whether the node is running or will continue.
    pub(super) fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Retrying | Self::Suspended)
    }
}

/// A top-level node, including all units nested in it.
#[derive(Clone, Debug)]
pub(super) struct WatchedNode {
    pub(super) id: Text,
    pub(super) state: NodeState,
    /// The attempt, counted from 1.
    pub(super) attempt: u32,
    /// The iteration of its cycle, counted from 0.
    pub(super) iteration: u32,
    /// The time at which the node last started, began to wait for a retry, or was suspended.
    pub(super) since: Option<Timestamp>,
    /// The total duration of all observed iterations, in milliseconds.
    pub(super) duration_ms: Option<f64>,
    /// The number of nested units that have finished.
    pub(super) nested_done: u64,
    /// The last reported progress: done, total and message.
    pub(super) progress: Option<(u64, Option<u64>, String)>,
    /// The reason for a failure, or the condition that the node waits for.
    pub(super) detail: Option<String>,
}

impl WatchedNode {
    pub(super) fn new(id: Text) -> Self {
        Self {
            id,
            state: NodeState::Running,
            attempt: 1,
            iteration: 0,
            since: None,
            duration_ms: None,
            nested_done: 0,
            progress: None,
            detail: None,
        }
    }

    /// Applies an event of the node itself, in `iteration`.
    pub(super) fn apply(&mut self, event: &Event, iteration: u32) {
        match &event.what {
            EventKind::NodeStarted => {
                self.state = NodeState::Running;
                self.iteration = iteration;
                self.since = Some(event.at);
                self.attempt = event.attempt.unwrap_or(1);
                self.detail = None;
                self.progress = None;
            }
            EventKind::NodeFinished { duration_ms } => {
                self.state = NodeState::Done;
                *self.duration_ms.get_or_insert(0.0) += duration_ms;
                self.detail = None;
                self.progress = None;
            }
            EventKind::NodeFailed { code, message, .. } => {
                self.fail(Some(code), Some(message));
                self.duration_ms =
                    self.since.map(|since| event.at.saturating_since(since).as_secs_f64() * 1e3);
            }
            EventKind::NodeRetrying { message, .. } => {
                self.state = NodeState::Retrying;
                self.since = Some(event.at);
                self.attempt = event.attempt.unwrap_or(1) + 1;
                self.detail = Some(message.clone());
            }
            EventKind::NodeSkipped => self.state = NodeState::Skipped,
            EventKind::NodeSuspended { until, signal } => {
                self.suspend(Some(event.at), *until, signal.as_ref());
            }
            EventKind::NodeWoken { .. } => (self.state, self.detail) = (NodeState::Running, None),
            EventKind::NodeProgress { message, done, total } => {
                self.progress = Some((*done, *total, message.clone()));
            }
            _ => {}
        }
    }

    /// Marks the node as failed.
    pub(super) fn fail(&mut self, code: Option<&Text>, message: Option<&str>) {
        self.state = NodeState::Failed;
        let parts = [code.map(Text::as_str), message];
        self.detail = Some(parts.into_iter().flatten().collect::<Vec<_>>().join(": "));
    }

    /// Marks the node as suspended.
    pub(super) fn suspend(
        &mut self,
        since: Option<Timestamp>,
        until: Option<Timestamp>,
        signal: Option<&Text>,
    ) {
        self.state = NodeState::Suspended;
        self.since = since;
        let signal = signal.map(|signal| format!("for signal `{signal}`"));
        let until = until.map(|until| format!("until {until}"));
        self.detail = Some([signal, until].into_iter().flatten().collect::<Vec<_>>().join(", "));
    }
}

/// Splits `unit` into its top-level node, that node's iteration, and whether `unit` is nested in the node.
pub(super) fn parse_unit(unit: &str) -> (&str, u32, bool) {
    let (outer, is_nested) = match unit.split_once('/') {
        Some((outer, _)) => (outer, true),
        None => (unit, false),
    };
    match outer.rsplit_once('#').map(|(id, iteration)| (id, iteration.parse())) {
        Some((id, Ok(iteration))) => (id, iteration, is_nested),
        _ => (outer, 0, is_nested),
    }
}

#[cfg(test)]
mod tests {
    use super::parse_unit;

    #[test]
    fn unit_maps_to_its_top_level_node() {
        assert_eq!(parse_unit("read"), ("read", 0, false));
        assert_eq!(parse_unit("inc#17"), ("inc", 17, false));
        assert_eq!(parse_unit("each/item[3]#2"), ("each", 0, true));
        assert_eq!(parse_unit("nest#2/inner"), ("nest", 2, true));
        assert_eq!(parse_unit("issue#x"), ("issue#x", 0, false));
    }
}
