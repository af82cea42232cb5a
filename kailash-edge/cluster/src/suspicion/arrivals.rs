//! How regularly one peer beats, and how unlikely its present silence is.

use std::collections::VecDeque;

use super::SuspicionSettings;

/// How many distances are remembered.
const WINDOW: usize = 200;

/// The last distances between heartbeats, in microseconds.
#[derive(Clone, Debug)]
pub(super) struct Arrivals {
    distances: VecDeque<u32>,
    sum: u64,
    /// Of the squares.
    squares: u128,
}

impl Arrivals {
    /// Before anything is known: two beats, a quarter before and behind the expected distance.
    pub(super) fn expecting(distance: i64) -> Self {
        let mut arrivals = Self { distances: VecDeque::new(), sum: 0, squares: 0 };
        arrivals.add(distance - distance / 4);
        arrivals.add(distance + distance / 4);
        arrivals
    }

    /// Notes a distance.
    pub(super) fn add(&mut self, distance: i64) {
        // Over an hour is all the same.
        let distance = distance.clamp(0, 3_600_000_000) as u32;
        self.distances.push_back(distance);
        self.sum += u64::from(distance);
        self.squares += u128::from(distance).pow(2);
        if self.distances.len() > WINDOW
            && let Some(oldest) = self.distances.pop_front()
        {
            self.sum -= u64::from(oldest);
            self.squares -= u128::from(oldest).pow(2);
        }
    }

    fn mean(&self) -> f64 {
        self.sum as f64 / self.distances.len() as f64
    }

    fn deviation(&self) -> f64 {
        (self.squares as f64 / self.distances.len() as f64 - self.mean().powi(2)).max(0.0).sqrt()
    }

    /// The suspicion after `silence` microseconds: 1 means that one in ten such silences ends by itself, 8 one in a
    /// hundred million.
    pub(super) fn phi(&self, silence: i64, settings: &SuspicionSettings) -> f64 {
        // Very regular peers would be suspected for a hiccup.
        let deviation = self.deviation().max(settings.expected as f64 / 4.0).max(1.0);
        let mean = self.mean() + settings.pause as f64;
        let y = (silence as f64 - mean) / deviation;
        // The normal distribution by a logistic function, as in Akka.
        let odds = (y * (1.5976 + 0.070_566 * y * y)).clamp(-700.0, 700.0);
        (odds.max(0.0) + (-odds.abs()).exp().ln_1p()) / std::f64::consts::LN_10
    }
}
