//! Chooses how many items a node receives in one batch.

use std::time::{Duration, Instant};

/// The largest batch size.
pub(in crate::flow) const MAX_BATCH_ITEMS: usize = 256;

/// The time that a batch should not exceed, unless a single item takes longer.
pub(in crate::flow) const TARGET_BATCH_TIME: Duration = Duration::from_millis(2);

/// Chooses the size of a node's next batch.
pub(in crate::flow) struct BatchSizer {
    /// The maximum size of the next batch.
    pub(in crate::flow) size: usize,
    is_adaptive: bool,
    started: Option<Instant>,
}

impl BatchSizer {
    /// Always allows the largest batch.
    pub(in crate::flow) const MAX: Self = Self { size: MAX_BATCH_ITEMS, is_adaptive: false, started: None };
    /// Allows one item at a time.
    pub(in crate::flow) const SINGLE: Self = Self { size: 1, is_adaptive: false, started: None };
    /// Adapts the size so that a batch finishes quickly. For batches that commit atomically, and for replicas that
    /// compete for items.
    pub(in crate::flow) const ADAPTIVE: Self = Self { size: 1, is_adaptive: true, started: None };

    /// Starts timing a batch.
    pub(in crate::flow) fn start_batch(&mut self) {
        self.started = self.is_adaptive.then(Instant::now);
    }

    /// Doubles the size if the batch was quick, and halves it otherwise.
    pub(in crate::flow) fn finish_batch(&mut self) {
        if let Some(started) = self.started {
            let is_quick = started.elapsed() < TARGET_BATCH_TIME / 2;
            self.size = if is_quick { (self.size * 2).min(MAX_BATCH_ITEMS) } else { (self.size / 2).max(1) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adaptive_size_grows_for_quick_batches_and_shrinks_for_slow_ones() {
        let mut sizer = BatchSizer::ADAPTIVE;
        for _ in 0..20 {
            sizer.start_batch();
            sizer.finish_batch();
        }
        assert!(sizer.size > 1);
        for _ in 0..20 {
            sizer.started = Instant::now().checked_sub(TARGET_BATCH_TIME);
            sizer.finish_batch();
        }
        assert_eq!(sizer.size, 1);
    }
}
