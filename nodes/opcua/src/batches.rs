//! Divides operations into requests, and halves a request that fails until its cause is found.

use std::ops::Range;

/// The most operations in one request, until a server fails on that many.
pub(crate) const FIRST_LIMIT: usize = 1000;

pub(crate) struct Batches {
    /// The positions of the operations that are still to be sent, the next ones last.
    pending: Vec<Range<usize>>,
    /// The last batch that was halved, while all of its parts succeed.
    halved: Option<Range<usize>>,
    pub(crate) limit: usize,
}

impl Batches {
    /// Plans `count` operations. Those from `first_single` on get a request each.
    pub(crate) fn new(count: usize, first_single: usize, limit: usize) -> Self {
        let mut pending: Vec<_> = (first_single..count).rev().map(|single| single..single + 1).collect();
        if first_single > 0 {
            pending.push(0..first_single);
        }
        Self { pending, halved: None, limit }
    }

    pub(crate) fn next_batch(&mut self) -> Option<Range<usize>> {
        let batch = self.pending.pop()?;
        if batch.len() <= self.limit {
            return Some(batch);
        }
        self.pending.push(batch.start + self.limit..batch.end);
        Some(batch.start..batch.start + self.limit)
    }

    /// Returns a failed batch if both of its halves have now succeeded, because then its size may be the cause.
    pub(crate) fn record_success(&mut self, batch: &Range<usize>) -> Option<Range<usize>> {
        self.halved.take_if(|halved| halved.end == batch.end)
    }

    /// Keeps further batches to the size of the halves of `too_large`.
    pub(crate) fn lower_limit(&mut self, too_large: &Range<usize>) {
        self.limit = too_large.len().div_ceil(2);
    }

    pub(crate) fn repeat(&mut self, batch: Range<usize>) {
        self.pending.push(batch);
    }

    /// Halves `batch`, or returns the position of its only operation, which is the cause.
    pub(crate) fn record_failure(&mut self, batch: Range<usize>) -> Option<usize> {
        if batch.len() == 1 {
            self.halved = None;
            return Some(batch.start);
        }
        let middle = batch.start + batch.len().div_ceil(2);
        self.pending.extend([middle..batch.end, batch.start..middle]);
        self.halved = Some(batch);
        None
    }
}
