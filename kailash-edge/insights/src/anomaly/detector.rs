//! The anomaly detector, which scores each reading of a stream as it arrives.
use serde::{Deserialize, Serialize};

use super::{
    Alarm, Assessment, DetectorSettings, ExpectedRange, Judgement, Reason,
    assessment::score,
    cadence::{Cadence, Moment, WEEK},
    counter::CounterCheck,
    event_rate::EventRate,
    incident::Incidents,
    rarity::RatioHistogram,
    stored::StoredDetector,
    views::StreamViews,
};

/// Readings are clamped to this magnitude, so that sums stay finite.
const MAX_MAGNITUDE: f64 = 1e30;
/// The increase of a counter varies by this share merely because of the moment at which it is read.
const COUNTER_PRECISION: f32 = 0.02;
/// By default, less than one ordinary reading in this many raises an alarm.
const DEFAULT_RARITY: f64 = 10_000.0;

/// The trade-off between a detector's memory use and its accuracy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DetectorQuality {
    /// Uses less than 4 KB; suits very many streams.
    Fast,
    /// Uses less than 16 KB; also knows each day of the week, and longer cycles.
    Deep,
}

impl DetectorQuality {
    /// Returns the longest cycle that is recognised without a clock, in readings.
    pub(super) fn lags(self) -> usize {
        if self == Self::Deep { 1024 } else { 72 }
    }

    pub(super) fn routines(self) -> usize {
        if self == Self::Deep { 16 } else { 4 }
    }

    pub(super) fn incidents(self) -> usize {
        if self == Self::Deep { 32 } else { 4 }
    }
}

/// Anomaly detector for one stream. Its size does not depend on the length of the stream.
///
/// The detector is serializable, and deserialization validates its state.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "StoredDetector")]
pub struct Detector {
    pub(crate) quality: DetectorQuality,
    pub(super) views: StreamViews,
    pub(super) cadence: Cadence,
    pub(super) counter: CounterCheck,
    pub(super) ratios: RatioHistogram,
    pub(super) incidents: Incidents,
    pub(super) event_rate: EventRate,
}

impl Detector {
    /// Creates an untrained detector. It raises no alarm during its warm-up of about a hundred readings.
    pub fn new(quality: DetectorQuality) -> Self {
        Self {
            quality,
            views: StreamViews::new(quality),
            cadence: Cadence::default(),
            counter: CounterCheck::default(),
            ratios: RatioHistogram::default(),
            incidents: Incidents::new(quality.incidents()),
            event_rate: EventRate::default(),
        }
    }

    /// Like [`Detector::assess`] with the default settings, but returns only the score and the reason.
    pub fn observe(&mut self, at_micros: i64, value: f64) -> Judgement {
        self.assess(at_micros, value, &DetectorSettings::default()).into()
    }

    /// Scores a reading measured at `at_micros` (microseconds since the Unix epoch), then updates the model with it.
    ///
    /// Readings count in arrival order; gaps, duplicates and late ones are harmless. A non-finite value scores 0 and
    /// does not change the model.
    pub fn assess(&mut self, at_micros: i64, value: f64, settings: &DetectorSettings) -> Assessment {
        if !value.is_finite() {
            return Assessment::ORDINARY;
        }
        let value = value.clamp(-MAX_MAGNITUDE, MAX_MAGNITUDE);
        let moment = self.cadence.observe(at_micros, settings.local_seconds(at_micros));
        let was_counter = self.counter.is_counter;
        // A counter continues to count while readings are missing.
        let intervals = moment.readings_in(moment.elapsed).round().max(1.0);
        let Some(base) = self.counter.observe(value, intervals) else { return Assessment::ORDINARY };
        let is_counter = self.counter.is_counter;
        if is_counter != was_counter || self.views.has_false_start() {
            self.views = StreamViews::new(self.quality);
            self.event_rate = EventRate::default();
            self.views.precision = if is_counter { COUNTER_PRECISION } else { 0.0 };
        }
        let intervals = if is_counter { intervals } else { 1.0 };
        let value = (value - base) / intervals;

        let tolerance = self.tolerance(moment, settings).unwrap_or(1.0);
        let mut evidence = self.views.observe(moment, value, tolerance, &settings.tuning);
        let rate_change = self.event_rate.observe(moment, evidence.stands_out, tolerance, &settings.tuning);
        if let Some(finding) = rate_change {
            // The odd increases of a counter often come from the moment at which it is read, and their end is no fault.
            let is_rarer = matches!(finding.reason, Reason::EventRate { events, usual_events, .. } if f64::from(events) < usual_events);
            if !(is_counter && is_rarer) {
                evidence.add_rule(finding);
            }
        }
        let is_alarm = self.incidents.observe(at_micros, &evidence, &settings.tuning);
        let ratio = evidence.ratio.unwrap_or(0.0);
        let rarity = self.ratios.rarity(ratio * tolerance);
        // An incident counts once, or a long one would make the next look common.
        if evidence.ratio.is_some() && (ratio < 1.0 || is_alarm) {
            self.ratios.add(ratio * tolerance);
        }
        let finding = evidence.finding.filter(|_| is_alarm);
        Assessment {
            score: score(ratio, is_alarm),
            rarity,
            expected: evidence.expected.map(|range| ExpectedRange {
                low: base + range.low * intervals,
                high: base + range.high * intervals,
            }),
            alarm: finding
                .map(|finding| Alarm::new(finding, value, evidence.expected, is_counter, &settings.zone)),
        }
    }

    /// Returns the factor on all limits that gives the accepted number of false alarms.
    fn tolerance(&self, moment: Moment, settings: &DetectorSettings) -> Option<f64> {
        let rarity =
            moment.readings_in(WEEK) / settings.false_alarms_per_week.filter(|alarms| *alarms > 0.0)?;
        // The estimate is cautious, but accepting more alarms than by default must never give fewer.
        self.ratios.ratio(rarity).map(|ratio| if rarity < DEFAULT_RARITY { ratio.min(1.0) } else { ratio })
    }

    /// Learns that the alarm for the reading at `at_micros` was no problem. An incident of a similar direction, size
    /// and length then raises none. Returns false if that time is not among [`Detector::alarms`].
    #[must_use]
    pub fn dismiss(&mut self, at_micros: i64) -> bool {
        self.incidents.dismiss(at_micros)
    }

    /// Returns the times of the alarms that the detector remembers, newest first.
    pub fn alarms(&self) -> impl Iterator<Item = i64> {
        self.incidents.alarms()
    }

    /// Returns the memory use of this detector in bytes, including the heap.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.views.heap_bytes() + self.incidents.heap_bytes()
    }
}
