//! A running mean that forgets.
use serde::{Deserialize, Serialize};

/// The plain mean at first, then an exponentially weighted one.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Mean {
    pub(super) value: f64,
    count: u32,
}

impl Mean {
    /// Learns a value; from `memory` values on, older ones fade.
    pub(super) fn learn(&mut self, value: f64, memory: u32) -> f64 {
        self.count = self.count.saturating_add(1).min(memory);
        self.value += (value - self.value) / f64::from(self.count);
        self.value
    }

    /// True once it has learnt `memory` values.
    pub(super) fn is_settled(&self, memory: u32) -> bool {
        self.count >= memory
    }

    /// True if what was read back can be worked with.
    pub(super) fn is_sound(self) -> bool {
        self.value.is_finite()
    }
}
