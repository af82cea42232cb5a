//! Derives the limit of a view from its largest earlier values.
//!
//! The method is peaks over threshold (for streams: Siffer et al., "Anomaly Detection in Streams with Extreme Value
//! Theory", KDD 2017). Neighbouring values form a cluster, of which only the peak counts. The more the largest peaks
//! differ, the heavier is the tail, and the further beyond them lies the limit.
use serde::{Deserialize, Serialize};

use super::{
    cadence::{Moment, WEEK},
    tuning::Tuning,
};

/// The number of peaks above the threshold.
const EXCESSES: usize = 16;
const MIN_EXCESSES: usize = 3;
/// Peaks are forgotten after one to two generations. A generation has this many readings, and at least two weeks.
const GENERATION_READINGS: f64 = 20_000.0;
/// What has happened this often is no anomaly.
const PRECEDENTS: usize = 3;
/// A peak is a precedent for a value up to this factor below it. A far larger glitch thus hides nothing.
const PRECEDENT_REACH: f64 = 4.0;
/// A view that is beyond its limit reports again when it has grown by this factor.
const ESCALATION: f32 = 1.5;

/// What a tail needs to know about its view.
#[derive(Debug, Clone, Copy)]
pub(super) struct TailRule {
    pub(super) margin: f64,
    pub(super) prior_peaks: f64,
    /// Whether two values in a row must be beyond the limit. One spike of heavy-tailed noise also lifts a short mean.
    pub(super) needs_two: bool,
    /// The number of readings whose values depend on each other.
    pub(super) cluster_length: f64,
    /// The number of readings before there is a limit.
    pub(super) warm_up: f64,
    /// A value that means nothing; positive.
    pub(super) resolution: f64,
    /// The factor on the limit that gives the accepted number of false alarms.
    pub(super) tolerance: f64,
}

/// A value of a view, compared with its limit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Departure {
    pub(super) limit: f64,
    /// The value divided by the limit.
    pub(super) ratio: f64,
    /// Whether the value has just crossed the limit, or has become much worse.
    pub(super) is_new: bool,
    /// The time since which the values are above the threshold.
    pub(super) since_micros: i64,
}

/// The largest peaks, in descending order.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Peaks {
    largest: [f32; EXCESSES + 1],
}

impl Peaks {
    fn insert(&mut self, peak: f32) {
        if let Some(index) = self.largest.iter().position(|other| *other < peak) {
            self.largest.copy_within(index..EXCESSES, index + 1);
            self.largest[index] = peak;
        }
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Tail {
    /// The peaks of this generation and the one before.
    peaks: Peaks,
    generation: Peaks,
    generation_readings: u32,
    readings: u32,
    clusters: u8,
    cluster_peak: f32,
    cluster_readings: u32,
    /// The highest value since the limit was crossed; 0 while the view is calm.
    raised: f32,
    calm_readings: u16,
    /// The limit as a multiple of the threshold.
    factor: f32,
    since_micros: i64,
    previous: f32,
}

impl Tail {
    /// Compares a `value` that is not negative with the limit, if there is one yet. Then learns from it.
    pub(super) fn observe(
        &mut self,
        moment: Moment,
        value: f64,
        rule: TailRule,
        tuning: &Tuning,
    ) -> Option<Departure> {
        let previous = f64::from(std::mem::replace(&mut self.previous, value as f32));
        if previous <= self.threshold() {
            self.since_micros = moment.at_micros;
        }
        let judged = if rule.needs_two { value.min(previous) } else { value };
        let is_ready = f64::from(self.readings) >= rule.warm_up && self.excesses() >= MIN_EXCESSES;
        let departure = is_ready.then(|| self.compare(judged, rule, tuning));
        self.learn(moment, value as f32, rule, tuning);
        departure
    }

    fn compare(&mut self, value: f64, rule: TailRule, tuning: &Tuning) -> Departure {
        let mut limit = ((self.threshold() + rule.resolution) * f64::from(self.factor) - rule.resolution)
            * rule.tolerance;
        if value >= limit {
            let mut precedents = self
                .peaks
                .largest
                .iter()
                .map(|peak| f64::from(*peak))
                .filter(|peak| *peak <= PRECEDENT_REACH * value);
            let precedent = precedents.nth(PRECEDENTS - 1).unwrap_or(0.0);
            limit = limit.max(tuning.precedent_slack * precedent * rule.tolerance);
        }
        let is_new = value >= limit && value as f32 > ESCALATION * self.raised;
        self.calm_readings = self.calm_readings.saturating_add(1);
        if value >= limit {
            self.raised = self.raised.max(value as f32);
            self.calm_readings = 0;
        } else if f64::from(self.calm_readings) >= rule.cluster_length.min(u16::MAX.into()) {
            self.raised = 0.0;
        }
        Departure { limit, ratio: value / limit, is_new, since_micros: self.since_micros }
    }

    fn learn(&mut self, moment: Moment, value: f32, rule: TailRule, tuning: &Tuning) {
        self.readings = self.readings.saturating_add(1);
        self.generation_readings = self.generation_readings.saturating_add(1);
        self.cluster_readings = self.cluster_readings.saturating_add(1);
        self.cluster_peak = self.cluster_peak.max(value);
        let length = rule.cluster_length * if self.raised > 0.0 { tuning.cluster_stretch } else { 1.0 };
        if f64::from(self.cluster_readings) < length {
            return;
        }
        self.peaks.insert(self.cluster_peak);
        self.generation.insert(self.cluster_peak);
        self.clusters = self.clusters.saturating_add(1);
        self.cluster_peak = 0.0;
        self.cluster_readings = 0;
        if f64::from(self.generation_readings) >= moment.readings_in(2.0 * WEEK).max(GENERATION_READINGS) {
            self.peaks = std::mem::take(&mut self.generation);
            self.generation_readings = 0;
        }
        self.factor = self.estimate_factor(rule, tuning) as f32;
    }

    /// Returns the number of peaks above the threshold: at most the upper half of all peaks.
    fn excesses(&self) -> usize {
        (usize::from(self.clusters) / 2).min(EXCESSES)
    }

    pub(super) fn threshold(&self) -> f64 {
        self.peaks.largest[self.excesses()].into()
    }

    fn estimate_factor(&self, rule: TailRule, tuning: &Tuning) -> f64 {
        let count = self.excesses();
        // The square root assumes a tail between an exponential one and a power law.
        let excess = |peak: &f32| {
            2.0 * (((f64::from(*peak) + rule.resolution) / (self.threshold() + rule.resolution)).sqrt() - 1.0)
        };
        let cap = tuning.excess_cap * excess(&self.peaks.largest[count / 2]) + tuning.prior_excess;
        let sum = self.peaks.largest[..count].iter().map(|peak| excess(peak).min(cap)).sum::<f64>();
        // The Bayesian prediction for exponential excesses, which is more cautious while there are few.
        let weight = count as f64 + rule.prior_peaks;
        let predicted = (sum + tuning.prior_excess * rule.prior_peaks) * (rule.margin / weight).exp_m1();
        (1.0 + predicted / 2.0).powi(2).min(f32::MAX.into())
    }

    /// Forgets the peaks beyond the limit, so that they are no precedents.
    pub(super) fn forget_outliers(&mut self) {
        let limit = self.threshold() as f32 * self.factor;
        for peaks in [&mut self.peaks.largest, &mut self.generation.largest] {
            let outliers = peaks.iter().take_while(|peak| **peak > limit).count().min(EXCESSES);
            let highest = peaks[outliers];
            peaks[..outliers].fill(highest);
        }
        self.cluster_peak = 0.0;
    }
}
