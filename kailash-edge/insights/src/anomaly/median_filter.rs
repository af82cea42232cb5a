//! A median filter over the last five values, which removes up to two glitches.
use serde::{Deserialize, Serialize};

pub(super) const WINDOW_LEN: usize = 5;

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct MedianFilter([f64; WINDOW_LEN]);

impl MedianFilter {
    /// Adds a value and returns the median. The window starts with zeros.
    pub(super) fn update(&mut self, value: f64) -> f64 {
        self.0.copy_within(..WINDOW_LEN - 1, 1);
        self.0[0] = value;
        self.median_of(|value| value)
    }

    /// Returns the median of `measure` over the window.
    pub(super) fn median_of(&self, measure: impl Fn(f64) -> f64) -> f64 {
        let mut sorted = self.0.map(measure);
        sorted.sort_unstable_by(f64::total_cmp);
        sorted[WINDOW_LEN / 2]
    }
}
