//! The time after a start in which a member's state may lack entries that it has served before.
//!
//! A start applies the log up to its commit mark, which usually restores the whole state. But after a power loss the
//! mark may be old, and the member cannot tell which of the later entries were committed. It then gives no answer that
//! rests on an entry's absence, until it has heard from a majority.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result};
use tokio::time::{Instant, timeout_at};

use super::{Coordinator, raft::LogId};

/// For how long after a start reads wait for an election. Later ones must stay quick on a host that is offline.
const ELECTION_TIME: Duration = Duration::from_secs(5);

/// What a member must apply after its start to have its former state again.
pub(super) struct LogReplay {
    /// The newest entry that the previous process may have applied. If a later leader has discarded that entry, the
    /// ids of that leader's own entries are greater.
    target: Option<LogId>,
    started_at: Instant,
    has_caught_up: AtomicBool,
}

impl LogReplay {
    pub(super) fn new(target: Option<LogId>) -> Self {
        Self { target, started_at: Instant::now(), has_caught_up: AtomicBool::new(false) }
    }

    /// Records that the member has applied all that a majority has acknowledged.
    pub(super) fn record_catch_up(&self) {
        self.has_caught_up.store(true, Ordering::Release);
    }

    fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }
}

impl Coordinator {
    /// Returns whether this member's state is at least as new as before its start.
    pub(crate) fn has_replayed(&self) -> bool {
        let replay = &self.0.replay;
        if replay.has_caught_up() {
            return true;
        }

        // The log of a restored member says nothing about what it had served.
        self.0.restore.is_current() && self.0.machine.with_state(|_, applied| applied >= replay.target)
    }

    /// Like [`Coordinator::catch_up`], but returns at once if this member has caught up since its start.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `coordinate.behind`.
    pub(crate) async fn catch_up_once(&self) -> Result<()> {
        let replay = &self.0.replay;
        if replay.has_caught_up() {
            return Ok(());
        }

        let status = self.status();
        let mut deadline = Instant::now() + self.0.settings.patience;
        if !status.quorum && status.members.len() > 1 {
            deadline = deadline.min(replay.started_at + ELECTION_TIME);
        }

        if let Ok(Ok(())) = timeout_at(deadline, self.catch_up()).await {
            return Ok(());
        }
        let message = "this host may lack entries: it has not reached a majority since its start";
        Err(Error::new(ErrorKind::Unavailable, "coordinate.behind", message)
            .with_hint("try again when the hosts are connected"))
    }
}
