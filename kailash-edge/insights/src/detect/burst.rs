//! How unusual the last few readings were together.
use serde::{Deserialize, Serialize};

/// Readings that are looked at together.
pub(super) const LENGTH: usize = 10;
/// One reading adds at most this surprise, so that a lone spike does not count as a burst.
const MOST: f64 = 8.0;

/// The surprises of the last readings.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Burst {
    last: [f32; LENGTH],
    next: usize,
}

impl Burst {
    /// Takes a surprise in and gives the mean of the last ones.
    pub(super) fn mean(&mut self, surprise: f64) -> f64 {
        self.next %= LENGTH;
        if let Some(place) = self.last.get_mut(self.next) {
            *place = surprise.min(MOST) as f32;
        }
        self.next += 1;
        f64::from(self.last.iter().sum::<f32>()) / LENGTH as f64
    }

    /// How many of the last readings were unusual at all.
    pub(super) fn unusual(&self) -> usize {
        self.last.iter().filter(|surprise| **surprise > 0.0).count()
    }
}
