//! Counts the runs that are blocked because their journal rejects writes, usually because its disk is full.
//!
//! One warning is logged when the first run blocks, and one when the last run unblocks.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use kailash_core::Error;

/// The number of runs that are blocked on a journal.
#[derive(Debug, Default)]
pub(crate) struct BlockedRuns(AtomicUsize);

/// Counts one run as blocked until it is dropped.
#[derive(Debug)]
pub(crate) struct BlockedRunGuard(Arc<BlockedRuns>);

impl BlockedRuns {
    /// Counts one more run as blocked by `error`.
    pub(crate) fn enter(self: &Arc<Self>, error: &Error) -> BlockedRunGuard {
        if self.0.fetch_add(1, Ordering::AcqRel) == 0 {
            tracing::warn!(%error, "journal rejects writes; runs are blocked until it recovers");
        }
        BlockedRunGuard(Arc::clone(self))
    }

    /// Returns whether any run is blocked.
    pub(crate) fn any(&self) -> bool {
        self.0.load(Ordering::Acquire) > 0
    }
}

impl Drop for BlockedRunGuard {
    fn drop(&mut self) {
        if self.0.0.fetch_sub(1, Ordering::AcqRel) == 1 {
            tracing::warn!("no run is blocked on the journal any more");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_is_blocked_until_the_last_guard_is_dropped() {
        let blocked = Arc::new(BlockedRuns::default());
        let full = Error::internal("full");
        assert!(!blocked.any());
        let first = blocked.enter(&full);
        let second = blocked.enter(&full);
        drop(first);
        assert!(blocked.any());
        drop(second);
        assert!(!blocked.any());
    }
}
