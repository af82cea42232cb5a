//! [`Lifecycle`]: how far a flow is on its way to a stop. Its nodes and its links both follow and advance that.

use std::sync::{
    Arc,
    atomic::{
        AtomicBool,
        Ordering::{Relaxed, SeqCst},
    },
};

use tokio::sync::watch;

use crate::flow::storage::durable::FlowCommits;

/// The lifecycle phase of a flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::flow) enum FlowPhase {
    Running,
    /// Sources emit no new items, and the items in flight are drained.
    Stopping,
    /// All work in progress is abandoned.
    Cancelled,
}

/// The phase of one start of a flow, and whether another start has work to do.
pub(in crate::flow) struct Lifecycle {
    phase: watch::Sender<FlowPhase>,
    /// Whether the phase is `Cancelled`. Each item asks that several times, which the lock of `phase` would make slow.
    is_cancelled: AtomicBool,
    is_resumable: AtomicBool,
    /// The commit log, whose sync interval must not delay a stop.
    commits: Option<Arc<FlowCommits>>,
}

impl Lifecycle {
    pub(in crate::flow) fn new(phase: FlowPhase, commits: Option<Arc<FlowCommits>>) -> Self {
        Self {
            phase: watch::Sender::new(phase),
            is_cancelled: AtomicBool::new(phase == FlowPhase::Cancelled),
            is_resumable: AtomicBool::new(false),
            commits,
        }
    }

    pub(in crate::flow) fn phase(&self) -> FlowPhase {
        *self.phase.borrow()
    }

    pub(in crate::flow) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(SeqCst)
    }

    /// Advances to `phase`, unless the flow is already in a later phase.
    pub(in crate::flow) fn advance_to(&self, phase: FlowPhase) {
        self.is_cancelled.fetch_or(phase == FlowPhase::Cancelled, SeqCst);
        self.phase.send_if_modified(|current| {
            let is_later = *current < phase;
            *current = phase.max(*current);
            is_later
        });
        if let Some(commits) = &self.commits {
            commits.begin_stop();
        }
    }

    /// Waits until the flow has reached `phase`.
    pub(in crate::flow) async fn wait_for_phase(&self, phase: FlowPhase) {
        // This cannot fail, because `self` owns the sender.
        drop(self.phase.subscribe().wait_for(|current| *current >= phase).await);
    }

    /// Records that a node or a link has work left for the next start.
    pub(in crate::flow) fn mark_resumable(&self) {
        self.is_resumable.store(true, Relaxed);
    }

    pub(in crate::flow) fn is_resumable(&self) -> bool {
        self.is_resumable.load(Relaxed)
    }
}
