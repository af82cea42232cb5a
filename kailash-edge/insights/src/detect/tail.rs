//! How rare a figure is among all that came before, also beyond the largest of them.
//!
//! Peaks over threshold (Pickands 1975; for streams: Siffer et al., "Anomaly Detection in Streams with Extreme Value
//! Theory", KDD 2017): the largest figures are kept, and what lies above the smallest of them is taken to fall off
//! exponentially. So the chance of a figure is known without assuming a distribution for the ordinary ones, and one
//! threshold serves streams of every kind.
use serde::{Deserialize, Serialize};

/// Figures beyond this many times what a tenth of the peaks exceed are absurd: a glitch must not make everything after
/// it look ordinary.
const ABSURD: f32 = 100.0;
/// Surprises end here: beyond, more says nothing.
const GREATEST: f64 = 30.0;

/// The largest figures of a stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Tail {
    /// In rising order.
    peaks: Vec<f32>,
    room: usize,
    seen: u64,
}

impl Tail {
    /// Keeps the `room` largest figures, and is silent until it has that many.
    pub(super) fn new(room: usize) -> Self {
        Self { peaks: Vec::with_capacity(room), room, seen: 0 }
    }

    /// Minus the natural logarithm of the chance to see a figure this large; 0 for ordinary ones. Then learns it.
    pub(super) fn surprise(&mut self, figure: f64) -> f64 {
        self.seen = self.seen.saturating_add(1);
        let figure = figure as f32;
        let place = self.peaks.partition_point(|peak| *peak < figure);
        if self.peaks.len() < self.room {
            self.peaks.insert(place, figure);
            return 0.0;
        }
        if place == 0 {
            return 0.0;
        }
        let surprise = self.rarity(figure);
        // The smallest makes room.
        self.peaks.copy_within(1..place, 0);
        if let Some(free) = self.peaks.get_mut(place - 1) {
            *free = figure;
        }
        surprise
    }

    fn rarity(&self, figure: f32) -> f64 {
        let floor = self.floor();
        let limit = self.high().map_or(f32::MAX, |high| ABSURD * high);
        let excess = self.peaks.iter().map(|peak| (peak - floor).min(limit)).sum::<f32>() / self.room as f32;
        // A constant stream has no excess: there any step beyond rounding errors is a surprise.
        let excess = excess.max(1e-6 * floor.abs()).max(f32::MIN_POSITIVE);
        let exceeding = (self.seen as f64 / self.room as f64).ln();
        (exceeding + f64::from(figure - floor) / f64::from(excess)).min(GREATEST)
    }

    fn floor(&self) -> f32 {
        self.peaks.first().copied().unwrap_or_default()
    }

    /// What a tenth of the peaks exceed, above the smallest; none while there are too few or all are the same.
    fn high(&self) -> Option<f32> {
        let high = self.peaks.get(self.room * 9 / 10).copied()? - self.floor();
        (high > 0.0).then_some(high)
    }

    /// The largest figure that is worth learning from, if known.
    pub(super) fn plausible(&self) -> Option<f64> {
        self.high().map(|high| f64::from(self.floor() + ABSURD * high))
    }

    /// Memory on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        self.peaks.capacity() * size_of::<f32>()
    }

    /// True if what was read back can be worked with.
    pub(super) fn is_sound(&self, room: usize) -> bool {
        self.room == room
            && self.peaks.len() <= room
            && self.seen >= self.peaks.len() as u64
            && self.peaks.iter().all(|peak| peak.is_finite() && *peak >= 0.0)
            && self.peaks.is_sorted()
    }
}

#[cfg(test)]
mod tests {
    use super::Tail;

    #[test]
    fn the_chance_of_a_value_never_seen_follows_from_those_seen() {
        let mut tail = Tail::new(128);
        // The quantiles of an exponential distribution with mean 1, in mixed order: exceeding x has the chance e^-x.
        for number in 0..10_000_u32 {
            tail.surprise(-((f64::from(number * 7919 % 10_000) + 0.5) / 10_000.0).ln());
        }
        assert_eq!(tail.clone().surprise(3.0), 0.0);
        for value in [6.0, 12.0, 20.0] {
            let surprise = tail.clone().surprise(value);
            assert!((surprise - value).abs() < 0.1 * value, "{value}: {surprise}");
        }
    }
}
