//! What is usual at each time of a day or a week, as a running mean per part of it.
use serde::{Deserialize, Serialize};

const HOUR: i64 = 3_600_000_000;
/// Rounds after which a part's mean begins to forget.
const MEMORY: f32 = 60.0;

/// The usual course of a day or a week.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Profile {
    period: i64,
    /// Readings a part must have seen before it is trusted.
    trusted: f32,
    means: Vec<f32>,
    counts: Vec<f32>,
}

impl Profile {
    /// A day in parts of half an hour.
    pub(super) fn of_day() -> Self {
        Self { period: 24 * HOUR, trusted: 3.0, means: vec![0.0; 48], counts: vec![0.0; 48] }
    }

    /// A week in parts of an hour: trusted from the second week on.
    pub(super) fn of_week() -> Self {
        Self { period: 7 * 24 * HOUR, trusted: 1.0, means: vec![0.0; 168], counts: vec![0.0; 168] }
    }

    fn part(&self, at_micros: i64) -> usize {
        (at_micros.rem_euclid(self.period) / (self.period / self.means.len() as i64)) as usize
    }

    /// What is usual at this time, if that is known.
    pub(super) fn usual(&self, at_micros: i64) -> Option<f64> {
        let part = self.part(at_micros);
        let count = self.counts.get(part)?;
        (*count >= self.trusted).then(|| self.means.get(part).copied().map(f64::from))?
    }

    /// Learns a value of this time.
    pub(super) fn learn(&mut self, at_micros: i64, value: f64) {
        let part = self.part(at_micros);
        if let (Some(mean), Some(count)) = (self.means.get_mut(part), self.counts.get_mut(part)) {
            *count = (*count + 1.0).min(MEMORY);
            let old = f64::from(*mean);
            *mean = (old + (value - old) / f64::from(*count)) as f32;
        }
    }

    /// Memory on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        (self.means.capacity() + self.counts.capacity()) * size_of::<f32>()
    }

    /// True if what was read back can be worked with.
    pub(super) fn is_sound(&self) -> bool {
        let parts = self.means.len();
        [(24 * HOUR, 48), (7 * 24 * HOUR, 168)].contains(&(self.period, parts))
            && self.counts.len() == parts
            && self.means.iter().chain(&self.counts).all(|figure| figure.is_finite())
    }
}
