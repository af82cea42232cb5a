//! A bounded history of recent changes, for watchers that start at an earlier index.

use std::collections::VecDeque;

use kailash_core::{Error, ErrorKind, Retry};

use crate::coordination::state::Change;

/// The maximum number of retained changes.
const MAX_CHANGES: usize = 8192;
/// The maximum size of the retained changes.
const MAX_BYTES: usize = 1 << 20;

/// The recent changes of the state, in log order.
#[derive(Debug, Default)]
pub struct History {
    changes: VecDeque<Change>,
    bytes: usize,
    /// The history has all changes from this log index on.
    complete_from: u64,
    /// The log index after the last applied command.
    next: u64,
}

/// The requested changes were evicted. Only the current state reflects them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryGap {
    /// The first log index from which the history is complete.
    pub complete: u64,
}

impl History {
    /// Creates an empty history that starts at log index `next`.
    pub(super) fn starting_at(next: u64) -> Self {
        Self { complete_from: next, next, ..Self::default() }
    }

    /// Appends the changes of the command at log index `index`, and evicts the oldest beyond the limits.
    pub(super) fn extend(&mut self, index: u64, changes: Vec<Change>) {
        self.next = index + 1;
        self.bytes += changes.iter().map(Change::bytes).sum::<usize>();
        self.changes.extend(changes);
        while (self.changes.len() > MAX_CHANGES || self.bytes > MAX_BYTES)
            && let Some(evicted) = self.changes.pop_front()
        {
            self.bytes -= evicted.bytes();
            self.complete_from = evicted.index + 1;
        }
    }

    /// Returns the log index after the last applied command.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Returns the changes from log index `from` on.
    ///
    /// # Errors
    /// [`HistoryGap`] if some of them were evicted.
    pub fn since(&self, from: u64) -> Result<Vec<Change>, HistoryGap> {
        if from < self.complete_from {
            return Err(HistoryGap { complete: self.complete_from });
        }
        let start = self.changes.partition_point(|change| change.index < from);
        Ok(self.changes.range(start..).cloned().collect())
    }
}

impl From<HistoryGap> for Error {
    fn from(gap: HistoryGap) -> Self {
        let message = format!("changes before log index {} are no longer retained", gap.complete);
        Self::new(ErrorKind::Missing, "watch.forgotten", message)
            .with_retry(Retry::Never)
            .with_hint("read the current state, then watch from its index")
    }
}
