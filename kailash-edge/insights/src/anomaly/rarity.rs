//! Counts how often a stream comes how close to its limits. That gives the rarity of a reading, and the limits for an
//! accepted number of false alarms.
use serde::{Deserialize, Serialize};

/// The bins divide the ratios from 1/8 to 2 evenly on a logarithmic scale.
const BINS: usize = 32;
const BINS_PER_OCTAVE: f64 = 8.0;
const LOWEST_RATIO: f64 = 0.125;
/// A power law continues the counts from the last bin that this many readings have reached.
const MIN_COUNT: f64 = 20.0;
/// The limits move, most of all early on. So the counts fade whenever the readings have doubled, between these numbers.
const FIRST_FADE: u32 = 1 << 10;
const LAST_FADE: u32 = 1 << 20;
/// The readings of a full bin below an empty one may all lie at its top, so they must not count as rare.
const MAX_GROWTH: f64 = 8.0;
/// A larger rarity would claim more than any stream can show.
const MAX_RARITY: f64 = 1e12;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct RatioHistogram {
    /// The number of readings in each bin or above it.
    reached: [u32; BINS],
    readings: u32,
}

impl RatioHistogram {
    pub(super) fn add(&mut self, ratio: f64) {
        self.reached
            .iter_mut()
            .take(position(ratio) as usize + 1)
            .for_each(|count| *count = count.saturating_add(1));
        self.readings = self.readings.wrapping_add(1);
        if (self.readings >= FIRST_FADE && self.readings.is_power_of_two())
            || self.readings.is_multiple_of(LAST_FADE)
        {
            self.reached = self.reached.map(|count| count / 4);
        }
    }

    /// Returns N, where one reading in N reaches `ratio`.
    pub(super) fn rarity(&self, ratio: f64) -> f64 {
        let position = position(ratio);
        let bin = self.last_counted().min(position as usize);
        (self.rarity_at(bin) * self.growth(bin).powf(position - bin as f64)).min(MAX_RARITY).round()
    }

    /// Returns the ratio that one reading in `rarity` reaches, or `None` while there are too few.
    pub(super) fn ratio(&self, rarity: f64) -> Option<f64> {
        let bin = (0..=self.last_counted()).rfind(|bin| self.rarity_at(*bin) <= rarity).unwrap_or(0);
        let beyond = (rarity.min(MAX_RARITY) / self.rarity_at(bin)).log(self.growth(bin)).max(0.0);
        let beyond = if bin < self.last_counted() { beyond.min(1.0) } else { beyond };
        let ratio = LOWEST_RATIO * ((bin as f64 + beyond) / BINS_PER_OCTAVE).exp2();
        (self.count(0) >= 10.0 * MIN_COUNT).then_some(ratio)
    }

    fn count(&self, bin: usize) -> f64 {
        self.reached[bin].into()
    }

    fn last_counted(&self) -> usize {
        (0..BINS).rfind(|bin| self.count(*bin) >= MIN_COUNT).unwrap_or(0)
    }

    fn rarity_at(&self, bin: usize) -> f64 {
        (self.count(0) + 1.0) / (self.count(bin) + 1.0)
    }

    /// Returns the factor by which the rarity grows from `bin` to the next.
    fn growth(&self, bin: usize) -> f64 {
        if bin < self.last_counted() {
            return (self.rarity_at(bin + 1) / self.rarity_at(bin)).min(MAX_GROWTH);
        }
        // Fits a geometric distribution to the higher bins, with one further reading that lies two bins higher.
        let steps = (bin + 1..BINS).map(|bin| self.count(bin)).sum::<f64>() + 2.0;
        (1.0 + (self.count(bin) + 1.0) / steps).min(MAX_GROWTH)
    }
}

fn position(ratio: f64) -> f64 {
    ((ratio.min(MAX_RARITY) / LOWEST_RATIO).log2() * BINS_PER_OCTAVE).max(0.0)
}
