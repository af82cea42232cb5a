//! Learns how often a stream has rare events, such as bursts or dropouts, and reports when that rate changes.
//!
//! Each event may look like all earlier ones, so no view reports it. Two cumulative sums (Page, 1954) weigh the
//! readings as evidence that events come [`RATE_FACTOR`] times as often as usual, or that many times as rarely. They
//! assume events at random times. Where events have come in clusters, they need more evidence.
//!
//! The state is small, because a fast detector has few bytes to spare.
use serde::{Deserialize, Serialize};

use super::{Reason, cadence::Moment, finding::Finding, tuning::Tuning};

/// The change of the rate that the sums look for. They also find other changes, a little later.
const RATE_FACTOR: f64 = 6.0;
/// The number of events from which their rate is known, and the number over which it is averaged.
const MIN_EVENTS: u8 = 20;
const GAP_WINDOW: u8 = 200;
/// Events that come more often than once in this many readings are not rare, but the ordinary course.
const MIN_GAP: f32 = 12.0;
/// The gaps of events at random times have a relative variance of 1. A few dozen of them often show this much.
const CHANCE_VARIANCE: f32 = 1.5;

/// The latest readings, as far back as they speak for another rate.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Stretch {
    readings: u32,
    events: u16,
    is_reported: bool,
}

impl Stretch {
    /// Adds a reading. Returns the logarithm of the odds that events come `factor` times as often as usual.
    fn add(&mut self, is_event: bool, usual_gap: f64, factor: f64) -> f64 {
        self.readings = self.readings.saturating_add(1);
        self.events = self.events.saturating_add(is_event.into());
        let odds =
            f64::from(self.events) * factor.ln() - (factor - 1.0) * f64::from(self.readings) / usual_gap;
        if odds <= 0.0 {
            *self = Self::default();
        }
        odds
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct EventRate {
    /// The mean number of readings from the start of one event to that of the next, and the mean of its square.
    gap: f32,
    squared_gap: f32,
    /// The number of gaps in those means.
    gaps: u8,
    is_in_event: bool,
    readings_since_event: u32,
    denser: Stretch,
    sparser: Stretch,
}

impl EventRate {
    /// Adds a reading. A run of readings that stand out is one event.
    pub(super) fn observe(
        &mut self,
        moment: Moment,
        stands_out: bool,
        tolerance: f64,
        tuning: &Tuning,
    ) -> Option<Finding> {
        let is_event = stands_out && !self.is_in_event;
        self.is_in_event = stands_out;
        self.readings_since_event = self.readings_since_event.saturating_add(1);
        if self.gaps < MIN_EVENTS {
            if is_event {
                self.learn_gap();
            }
            return None;
        }

        let usual_gap = f64::from(self.gap);
        let needed = tolerance * tuning.rate_evidence * self.clustering().powf(tuning.clustering_power);
        let mut finding = None;
        let mut is_suspect = false;
        for (stretch, factor) in [(&mut self.denser, RATE_FACTOR), (&mut self.sparser, 1.0 / RATE_FACTOR)] {
            let odds = stretch.add(is_event, usual_gap, factor);
            let may_report = !stretch.is_reported && self.gap >= MIN_GAP;
            is_suspect |= may_report && odds > needed / 2.0;
            if may_report && odds > needed {
                stretch.is_reported = true;
                let seconds = f64::from(stretch.readings) * moment.interval;
                let usual_events = f64::from(stretch.readings) / usual_gap;
                let reason = Reason::EventRate { events: stretch.events.into(), usual_events, seconds };
                finding =
                    Some(Finding { reason, since_micros: moment.micros_before(seconds - moment.interval) });
            }
        }

        // A change must not become the usual rate before it is reported. Afterwards it must, if it lasts.
        if is_event && is_suspect {
            self.readings_since_event = 0;
        } else if is_event {
            self.learn_gap();
        }
        finding
    }

    fn learn_gap(&mut self) {
        let gap = std::mem::take(&mut self.readings_since_event) as f32;
        self.gaps = self.gaps.saturating_add(1).min(GAP_WINDOW);
        self.gap += (gap - self.gap) / f32::from(self.gaps);
        self.squared_gap += (gap * gap - self.squared_gap) / f32::from(self.gaps);
    }

    /// Returns the variance of the gaps, as a multiple of what events at random times can have. It is at least 1.
    fn clustering(&self) -> f64 {
        let variance = self.squared_gap / (self.gap * self.gap) - 1.0;
        f64::from(variance / CHANCE_VARIANCE).max(1.0)
    }
}
