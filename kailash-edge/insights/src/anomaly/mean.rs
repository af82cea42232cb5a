//! An exponentially weighted moving mean.
use serde::{Deserialize, Serialize};

/// An arithmetic mean during warm-up, then an exponentially weighted one.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct MovingMean {
    pub(super) value: f64,
    count: u32,
}

impl MovingMean {
    /// Adds a value and returns the new mean. After `window` values, older values decay.
    pub(super) fn update(&mut self, value: f64, window: u32) -> f64 {
        self.count = self.count.saturating_add(1).min(window);
        self.value += (value - self.value) / f64::from(self.count);
        self.value
    }

    /// Returns whether the mean includes at least `window` values.
    pub(super) fn is_warmed_up(&self, window: u32) -> bool {
        self.count >= window
    }

    /// Checks that deserialized state is usable.
    pub(super) fn is_valid(self) -> bool {
        self.value.is_finite()
    }
}
