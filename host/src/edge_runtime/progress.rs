//! Turns the events of a host's runs into reports of progress.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use kailash_core::{Event, RunId, RunStatus, Text, event::EventKind};
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio_util::sync::CancellationToken;

/// The start or the end of a stage, or the end of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunProgress {
    /// The id of the run.
    pub run_id: RunId,
    /// The stage, or `None` in the last report of a run.
    pub stage_id: Option<Text>,
    /// `Running` when the stage starts; otherwise how the stage or the run has ended.
    pub status: RunStatus,
    /// An estimate from the number of stages that have ended. Only the last report of a run has 100.
    pub percent: u8,
}

/// Passes reports to `listener` until `stop` is cancelled and the earlier events are handled.
pub(super) async fn report_until(
    mut events: Receiver<Arc<Event>>,
    mut listener: impl FnMut(&RunProgress),
    stop: CancellationToken,
) {
    let mut tracker = ProgressTracker::default();
    loop {
        let received = tokio::select! {
            biased;
            received = events.recv() => received,
            () = stop.cancelled() => return,
        };
        match received {
            Ok(event) => tracker.apply(&event).iter().for_each(&mut listener),
            // The missed events may include the ends of runs, whose counts would stay for ever.
            Err(RecvError::Lagged(_)) => tracker.runs.clear(),
            Err(RecvError::Closed) => return,
        }
    }
}

#[derive(Default)]
struct ProgressTracker {
    runs: HashMap<RunId, NodeCounts>,
}

struct NodeCounts {
    total: usize,
    /// The nodes that have ended. A node of a cycle ends several times.
    ended: HashSet<Text>,
}

impl ProgressTracker {
    fn apply(&mut self, event: &Event) -> Option<RunProgress> {
        let status = match &event.what {
            EventKind::RunStarted { nodes, .. } | EventKind::RunResumed { nodes, .. } => {
                self.runs
                    .entry(event.run)
                    .or_insert_with(|| NodeCounts { total: *nodes, ended: HashSet::new() });
                return None;
            }
            EventKind::RunFinished { status, .. } => {
                self.runs.remove(&event.run);
                return Some(RunProgress {
                    run_id: event.run,
                    stage_id: None,
                    status: *status,
                    percent: 100,
                });
            }
            EventKind::NodeStarted => Some(RunStatus::Running),
            EventKind::NodeFinished { .. } => Some(RunStatus::Completed),
            EventKind::NodeFailed { .. } => Some(RunStatus::Failed),
            EventKind::NodeSkipped => None,
            _ => return None,
        };
        let unit = event.unit.as_ref()?;
        let percent = self.runs.get_mut(&event.run).map_or(0, |counts| {
            // The items of a loop, `NODE[ITEM]`, are no nodes of the workflow.
            if status != Some(RunStatus::Running) && !unit.contains('[') {
                counts.ended.insert(unit.split('#').next().unwrap_or_default().into());
            }
            (counts.ended.len() * 100 / counts.total.max(1)).min(99) as u8
        });
        // The nodes that the translation adds around stages have a colon in their ids.
        let status = status.filter(|_| unit.rsplit('/').next().is_some_and(|node| !node.contains(':')))?;
        Some(RunProgress { run_id: event.run, stage_id: Some(unit.clone()), status, percent })
    }
}
