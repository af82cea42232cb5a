//! Limits the number of open spans, and with it the memory of their subscriber.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The maximum number of open spans. Further runs and nodes get none.
const MAX_OPEN_SPANS: usize = 65_536;

/// Counts open spans.
#[derive(Debug)]
pub struct SpanLimit {
    open: AtomicUsize,
    limit: usize,
    /// Whether the warning about the limit was logged.
    logged: AtomicBool,
}

impl Default for SpanLimit {
    fn default() -> Self {
        Self::new(MAX_OPEN_SPANS)
    }
}

impl SpanLimit {
    /// Creates a limit of `limit` spans.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self { open: AtomicUsize::new(0), limit, logged: AtomicBool::new(false) }
    }

    /// Counts one more span. Returns `false` instead if the limit is reached.
    pub fn acquire(&self) -> bool {
        if self.open.fetch_add(1, Ordering::AcqRel) < self.limit {
            return true;
        }
        self.release();
        if !self.logged.swap(true, Ordering::AcqRel) {
            tracing::warn!(limit = self.limit, "too many spans are open: some runs and nodes get none");
        }
        false
    }

    /// Counts one span less.
    pub fn release(&self) {
        self.open.fetch_sub(1, Ordering::AcqRel);
    }

    /// Returns the number of open spans.
    pub fn open(&self) -> usize {
        self.open.load(Ordering::Acquire)
    }
}
