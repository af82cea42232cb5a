//! The heartbeat intervals of one peer, and the phi value of its current silence.

use std::collections::VecDeque;

use super::FailureDetectorSettings;

/// Number of intervals in the window.
const MAX_SAMPLES: usize = 200;

/// The most recent heartbeat intervals, in microseconds.
#[derive(Clone, Debug)]
pub(super) struct ArrivalWindow {
    intervals: VecDeque<u32>,
    sum: u64,
    sum_of_squares: u128,
}

impl ArrivalWindow {
    /// Seeds the window with two samples, 25 % below and above the expected interval.
    pub(super) fn expecting(interval: i64) -> Self {
        let mut arrivals = Self { intervals: VecDeque::new(), sum: 0, sum_of_squares: 0 };
        arrivals.add(interval - interval / 4);
        arrivals.add(interval + interval / 4);
        arrivals
    }

    /// Records an interval.
    pub(super) fn add(&mut self, interval: i64) {
        // Cap intervals at one hour.
        let interval = interval.clamp(0, 3_600_000_000) as u32;
        self.intervals.push_back(interval);
        self.sum += u64::from(interval);
        self.sum_of_squares += u128::from(interval).pow(2);
        if self.intervals.len() > MAX_SAMPLES
            && let Some(oldest) = self.intervals.pop_front()
        {
            self.sum -= u64::from(oldest);
            self.sum_of_squares -= u128::from(oldest).pow(2);
        }
    }

    fn mean(&self) -> f64 {
        self.sum as f64 / self.intervals.len() as f64
    }

    fn deviation(&self) -> f64 {
        (self.sum_of_squares as f64 / self.intervals.len() as f64 - self.mean().powi(2)).max(0.0).sqrt()
    }

    /// Returns phi after `silence` microseconds. At 1, a live peer is this late one time in ten; at 8, one time in a
    /// hundred million.
    pub(super) fn phi(&self, silence: i64, settings: &FailureDetectorSettings) -> f64 {
        // Without a minimum deviation, a short delay would make a very regular peer suspect.
        let deviation = self.deviation().max(settings.expected as f64 / 4.0).max(1.0);
        let mean = self.mean() + settings.pause as f64;
        let y = (silence as f64 - mean) / deviation;
        // Logistic approximation of the normal distribution, as in Akka.
        let odds = (y * (1.5976 + 0.070_566 * y * y)).clamp(-700.0, 700.0);
        (odds.max(0.0) + (-odds.abs()).exp().ln_1p()) / std::f64::consts::LN_10
    }
}
