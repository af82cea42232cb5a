//! Estimates how much a disk writes for a log.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// The least that a disk writes.
const BLOCK_BYTES: u64 = 4096;

/// Counts the bytes that a disk has written for one log. Clones share the count, and do not keep the log open.
#[derive(Clone, Debug)]
pub struct WriteMeter {
    bytes: Arc<AtomicU64>,
    started_at: Instant,
}

impl WriteMeter {
    pub(super) fn new() -> Self {
        Self { bytes: Arc::default(), started_at: Instant::now() }
    }

    /// Returns the bytes since the log was opened.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Returns the time since the log was opened.
    #[must_use]
    pub fn period(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Adds `bytes` that another log has written on behalf of this one.
    pub fn add(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    /// Counts every block that the sync of this `range` of a file touches.
    pub(super) fn count_sync(&self, range: Range<u64>) {
        self.add((range.end.div_ceil(BLOCK_BYTES) - range.start / BLOCK_BYTES) * BLOCK_BYTES);
    }

    /// Counts the sync of a new length or name of a file. A journalling file system writes about three blocks for it.
    pub(super) fn count_metadata(&self) {
        self.add(3 * BLOCK_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_counts_each_block_that_it_touches() {
        for (range, blocks) in [(0..1, 1), (100..4096, 1), (4095..4097, 2), (4096..12_288, 2)] {
            let meter = WriteMeter::new();

            meter.count_sync(range.clone());

            assert_eq!(meter.bytes(), blocks * BLOCK_BYTES, "{range:?}");
        }
    }
}
