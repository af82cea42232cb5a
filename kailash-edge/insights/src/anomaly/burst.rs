//! Burst detection: the mean surprise over a sliding window of readings.
use serde::{Deserialize, Serialize};

/// Number of readings in the window.
pub(super) const WINDOW_LEN: usize = 10;
/// Cap on the contribution of one reading, so that a single spike does not count as a burst.
const MAX_SURPRISE: f64 = 8.0;

/// Ring buffer with the surprises of the latest readings.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct BurstWindow {
    last: [f32; WINDOW_LEN],
    next: usize,
}

impl BurstWindow {
    /// Adds `surprise` and returns the mean of the window.
    pub(super) fn mean(&mut self, surprise: f64) -> f64 {
        self.next %= WINDOW_LEN;
        if let Some(slot) = self.last.get_mut(self.next) {
            *slot = surprise.min(MAX_SURPRISE) as f32;
        }
        self.next += 1;
        f64::from(self.last.iter().sum::<f32>()) / WINDOW_LEN as f64
    }

    /// Counts the readings in the window with a nonzero surprise.
    pub(super) fn unusual_count(&self) -> usize {
        self.last.iter().filter(|surprise| **surprise > 0.0).count()
    }
}
