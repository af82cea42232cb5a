//! Compares the views of one reading with their limits.
use super::{
    ExpectedRange, Reason,
    cadence::{DAY, Moment},
    finding::{Evidence, Finding},
    profile::SLOT,
    tail::{Tail, TailRule},
    tuning::Tuning,
};

#[derive(Debug, Clone, Copy)]
pub(super) enum View {
    /// The error of the linear forecast.
    Spike,
    /// The mean of the last few of those errors.
    Burst,
    /// The distance from the usual range at this time of the day.
    Season,
    /// The median of the last few of those distances.
    Offset,
    /// The mean distance of the last few readings from the baseline.
    Level,
    /// The distance from the most similar earlier stretch.
    Shape,
}

impl View {
    /// Returns whether ordinary values come so close to the limit that only the square of the ratio compares with others.
    fn is_narrow(self) -> bool {
        matches!(self, Self::Shape)
    }
}

pub(super) type Tails = [Tail; View::Shape as usize + 1];

/// Collects the evidence of the views about one reading.
pub(super) struct Comparison<'a> {
    pub(super) tails: &'a mut Tails,
    pub(super) tuning: &'a Tuning,
    pub(super) moment: Moment,
    pub(super) warm_up: f64,
    pub(super) resolution: f64,
    pub(super) tolerance: f64,
    pub(super) evidence: Evidence,
}

impl Comparison<'_> {
    fn rule(&self, view: View) -> TailRule {
        let tuning = self.tuning;
        let (margin, window) = match view {
            View::Spike => (tuning.spike_margin, 1.0),
            View::Burst => (tuning.burst_margin, tuning.burst_window),
            View::Season => (tuning.season_margin, 1.0),
            View::Offset => (tuning.offset_margin, 2.0),
            View::Level => (tuning.level_margin, tuning.level_window),
            View::Shape => (tuning.shape_margin, tuning.shape_window),
        };
        let mut rule = TailRule {
            margin,
            needs_two: matches!(view, View::Burst | View::Level),
            prior_peaks: if window == 1.0 { tuning.single_prior_peaks } else { tuning.prior_peaks },
            cluster_length: tuning.cluster_length + window * tuning.cluster_windows,
            warm_up: self.warm_up,
            resolution: self.resolution * tuning.resolution_steps / window.sqrt(),
            tolerance: if view.is_narrow() { self.tolerance.sqrt() } else { self.tolerance },
        };
        if matches!(view, View::Season | View::Offset) {
            // The errors of a profile change from slot to slot, however many readings a slot has.
            rule.cluster_length = rule.cluster_length.max(self.moment.readings_in(SLOT));
            rule.resolution += tuning.profile_noise * self.tails[View::Burst as usize].threshold();
            rule.warm_up = rule.warm_up.max(self.moment.readings_in(DAY));
        }
        rule
    }

    /// Compares the `distance` of a view with its limit, and returns that. The first view with a finding explains it.
    pub(super) fn judge(&mut self, view: View, distance: f64, reason: Reason) -> Option<f64> {
        let rule = self.rule(view);
        let departure = self.tails[view as usize].observe(self.moment, distance.abs(), rule, self.tuning)?;
        self.evidence.raise_ratio(if view.is_narrow() { departure.ratio.powi(2) } else { departure.ratio });
        if departure.is_new && self.evidence.finding.is_none() {
            self.evidence.finding = Some(Finding { reason, since_micros: departure.since_micros });
        }
        Some(departure.limit)
    }

    /// Narrows the expected range to what lies within `limit` of `usual`.
    pub(super) fn narrow_expected(&mut self, [low, high]: [f64; 2], limit: Option<f64>) {
        let Some(limit) = limit else { return };
        let range = ExpectedRange { low: low - limit, high: high + limit };
        self.evidence.expected = Some(self.evidence.expected.map_or(range, |other| other.narrow(range)));
    }
}
