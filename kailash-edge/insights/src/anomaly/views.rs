//! The models of one stream, and the views that compare a reading with them.
use serde::{Deserialize, Serialize};

use super::{
    DetectorQuality, Reason,
    baseline::Baseline,
    cadence::Moment,
    comparison::{Comparison, Tails, View},
    finding::{Evidence, Finding},
    flatline::FlatlineDetector,
    mean::MovingMean,
    median_filter::{MedianFilter, WINDOW_LEN},
    predictor::Predictor,
    profile::SeasonalProfile,
    range::ObservedRange,
    schedule::PeakSchedule,
    shape::MatrixProfile,
    tail::Tail,
    tuning::Tuning,
};

/// The number of readings before a view has a limit.
const WARM_UP: f64 = 80.0;
/// A stream must be constant for this many readings before its first change is an anomaly.
const CONSTANT_WARM_UP: f64 = 300.0;
/// Moving means take a glitch as at most this many spreads, so that they soon recover.
const GLITCH_SPREADS: f64 = 1000.0;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct StreamViews {
    /// The first level. Models store their distance from it, so that `f32` suffices for small changes of large values.
    pub(super) origin: Option<f64>,
    /// The share of the level that means nothing.
    pub(super) precision: f32,
    baseline: Baseline,
    pub(super) profile: SeasonalProfile,
    pub(super) flatline: FlatlineDetector,
    pub(super) range: Option<ObservedRange>,
    predictor: Predictor,
    shapes: MatrixProfile,
    schedule: PeakSchedule,
    burst: MovingMean,
    level: MovingMean,
    offset: MedianFilter,
    /// The number of readings since the last gap or scheduled peak.
    unbroken: u32,
    tails: Tails,
}

impl StreamViews {
    pub(super) fn new(quality: DetectorQuality) -> Self {
        Self {
            origin: None,
            precision: 0.0,
            baseline: Baseline::default(),
            profile: SeasonalProfile::new(quality == DetectorQuality::Deep),
            flatline: FlatlineDetector::default(),
            range: None,
            predictor: Predictor::default(),
            shapes: MatrixProfile::new(quality.lags()),
            schedule: PeakSchedule::new(quality.routines()),
            burst: MovingMean::default(),
            level: MovingMean::default(),
            offset: MedianFilter::default(),
            unbroken: 0,
            tails: Tails::default(),
        }
    }

    /// Compares a reading with the models, whose limits it multiplies by `tolerance`. Then updates them.
    pub(super) fn observe(
        &mut self,
        moment: Moment,
        value: f64,
        tolerance: f64,
        tuning: &Tuning,
    ) -> Evidence {
        let range = self.range.get_or_insert_with(|| ObservedRange::new(moment.at_micros, value));
        let earlier = *range;
        range.update(moment.at_micros, value);
        if self.baseline.start_with(value) {
            return Evidence::default();
        }
        let origin = *self.origin.get_or_insert(self.baseline.level.value);
        let deviation = value - self.baseline.level.value;
        let usual = self.profile.observe(moment, value - origin).map(|usual| usual.map(|end| end + origin));
        let scheduled = self.schedule.observe(moment, value, &self.baseline, tuning);
        let reach =
            tuning.event_spreads * self.baseline.spread.value + f64::from(self.precision) * value.abs();
        let stands_out = scheduled.expected.is_none() && deviation.abs() > reach;
        if scheduled.expected.is_some() || moment.follows_gap() {
            self.unbroken = 0;
        }
        let mut evidence = match scheduled.expected {
            None => self.compare(moment, value, usual, &earlier, tolerance, tuning),
            expected => Evidence { expected, ..Evidence::default() },
        };
        evidence.deviation = deviation;
        evidence.stands_out = stands_out;
        if scheduled.has_new_routine {
            // Its first peaks must not excuse one at another time.
            self.tails.iter_mut().for_each(Tail::forget_outliers);
            self.baseline.forget_steps();
        }
        if let Some(readings) = self.flatline.observe(value, tuning.flat_factor as u32) {
            let since_micros = moment.micros_before(f64::from(readings - 1) * moment.interval);
            evidence.add_rule(Finding { reason: Reason::Flat { value, readings }, since_micros });
        }
        scheduled.finding.into_iter().for_each(|finding| evidence.add_rule(finding));
        evidence
    }

    fn compare(
        &mut self,
        moment: Moment,
        value: f64,
        usual: Option<[f64; 2]>,
        earlier: &ObservedRange,
        tolerance: f64,
        tuning: &Tuning,
    ) -> Evidence {
        let level = self.baseline.level.value;
        let origin = self.origin.unwrap_or(level);
        let rounding = f64::from(f32::EPSILON) * (level - origin).abs();
        let mut views = Comparison {
            tails: &mut self.tails,
            tuning,
            moment,
            warm_up: if self.baseline.has_changed() { WARM_UP } else { CONSTANT_WARM_UP },
            resolution: self.baseline.resolution() + f64::from(self.precision) * level.abs() + rounding,
            tolerance,
            evidence: Evidence::default(),
        };
        let filtered = self.baseline.update(value, tuning);
        if self.unbroken == 0 {
            self.predictor.restart(filtered);
        }
        let forecast = self.predictor.forecast();
        self.predictor.update(filtered, tuning);

        let outlier = |otherwise| earlier.record(moment, value).unwrap_or(otherwise);
        let offset = usual.map(|[low, high]| {
            let usual = value.max(low).min(high);
            let limit =
                views.judge(View::Season, value - usual, outlier(Reason::UnusualForTime { value, usual }));
            views.narrow_expected([low, high], limit);
            self.offset.update(value - usual)
        });
        if self.unbroken > 0 {
            let limit = views.judge(View::Spike, value - forecast, outlier(Reason::Jump { value, forecast }));
            views.narrow_expected([forecast; 2], limit);
        }
        if let Some(by) = offset {
            views.judge(View::Offset, by, Reason::Lasting { by, readings: WINDOW_LEN as u32 });
        }
        let reach = GLITCH_SPREADS * (self.baseline.spread.value + views.resolution);
        let value = value.max(filtered - reach).min(filtered + reach);
        let by = self.level.update(value - level, tuning.level_window);
        views.judge(View::Level, by, Reason::LevelShift { from: level, to: level + by });
        let by = self.burst.update((value - forecast).abs(), tuning.burst_window);
        views.judge(View::Burst, by, Reason::Erratic { by, forecast });
        let distance = self.shapes.update((filtered - origin) as f32, tuning.shape_window);
        if let Some(by) = distance.filter(|_| f64::from(self.unbroken) >= 2.0 * tuning.shape_window) {
            views.judge(View::Shape, by, Reason::NewShape { by });
        }
        self.unbroken = self.unbroken.saturating_add(1);
        views.evidence
    }

    pub(super) fn has_false_start(&self) -> bool {
        self.origin.is_some_and(|origin| self.baseline.has_false_start(origin))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.profile.heap_bytes() + self.shapes.heap_bytes() + self.schedule.heap_bytes()
    }

    /// Checks that deserialized state is usable.
    pub(super) fn is_valid(&self, quality: DetectorQuality) -> bool {
        self.shapes.is_valid(quality.lags())
    }
}
