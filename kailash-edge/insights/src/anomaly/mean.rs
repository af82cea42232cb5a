//! An exponentially weighted moving mean.
use serde::{Deserialize, Serialize};

/// An arithmetic mean during warm-up, then an exponentially weighted one.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct MovingMean {
    pub(super) value: f64,
    pub(super) count: u32,
}

impl MovingMean {
    /// Adds a value and returns the new mean. After `window` values, older values decay.
    pub(super) fn update(&mut self, value: f64, window: f64) -> f64 {
        self.count = self.count.saturating_add(1);
        self.value += (value - self.value) / f64::from(self.count).min(window);
        self.value
    }
}
