//! Features of a stream: each maps a reading to one number, whose rarity a tail estimator scores.
use super::burst::{self, BurstWindow};
use super::flatline::FlatlineDetector;
use super::mean::MovingMean;
use super::median_filter::MedianFilter;
use super::profile::SeasonalProfile;
use super::range::ObservedRange;
use super::tail::TailEstimator;
use super::{DetectorQuality, Reason};
use serde::{Deserialize, Serialize};

/// Number of readings over which a small residual must persist to count.
const DRIFT_WINDOW: u32 = 100;
/// Window lengths, in readings, of the recent level and the baseline level.
const RECENT_WINDOW: u32 = 20;
const BASELINE_WINDOW: u32 = 300;

/// The fixed surprise of a flatline. Run lengths are integers with a coarse tail, so they use a separate rule.
const FLATLINE_SURPRISE: f64 = 10.0;
/// Until the tail has an estimate, a reading is a glitch if its distance from the local median exceeds this multiple of
/// the median's magnitude.
const GLITCH_FACTOR: f64 = 10.0;

/// The feature models of one stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct StreamFeatures {
    #[serde(rename = "middle")]
    median_filter: MedianFilter,
    day: SeasonalProfile,
    week: Option<SeasonalProfile>,
    flat: FlatlineDetector,
    burst: BurstWindow,
    distance: MovingMean,
    recent: MovingMean,
    before: MovingMean,
    range: Option<ObservedRange>,
    by_day: TailEstimator,
    by_week: Option<TailEstimator>,
    by_burst: TailEstimator,
    by_distance: TailEstimator,
    by_level: TailEstimator,
}

/// The highest surprise among the features so far, with its reason.
struct MaxSurprise(f64, Option<Reason>);

impl MaxSurprise {
    fn consider(&mut self, surprise: f64, reason: impl FnOnce() -> Reason) {
        if surprise > self.0 {
            *self = Self(surprise, Some(reason()));
        }
    }
}

impl StreamFeatures {
    pub(super) fn new(quality: DetectorQuality) -> Self {
        let deep = quality == DetectorQuality::Deep;
        let tail = || TailEstimator::new(peak_capacity(quality));
        Self {
            median_filter: MedianFilter::default(),
            day: SeasonalProfile::daily(),
            week: deep.then(SeasonalProfile::weekly),
            flat: FlatlineDetector::default(),
            burst: BurstWindow::default(),
            distance: MovingMean::default(),
            recent: MovingMean::default(),
            before: MovingMean::default(),
            range: None,
            by_day: tail(),
            by_week: deep.then(tail),
            by_burst: tail(),
            by_distance: tail(),
            by_level: tail(),
        }
    }

    /// Returns the highest surprise among the features and its reason, then updates the models.
    pub(super) fn observe(&mut self, at_micros: i64, value: f64) -> (f64, Option<Reason>) {
        // A stream may start with a glitch, which the median filter can detect only at the third reading.
        let Some((before, median)) = self.median_filter.update(at_micros, value) else { return (0.0, None) };
        if self.range.is_none() {
            for (at, value) in before {
                self.score(at, value, median);
            }
        }
        self.score(at_micros, value, median)
    }

    /// Like [`StreamFeatures::observe`], for a reading whose local median is `median`.
    fn score(&mut self, at_micros: i64, value: f64, median: f64) -> (f64, Option<Reason>) {
        let range = *self.range.get_or_insert_with(|| ObservedRange::new(at_micros, value));
        let mut strongest = MaxSurprise(0.0, None);
        let mut unusual = 0.0;
        let mut filtered = if (value - median).abs() > GLITCH_FACTOR * median.abs() { median } else { value };
        if let Some(usual) = self.day.expected(at_micros) {
            if let Some(limit) = self.by_day.max_plausible() {
                filtered = usual + (value - usual).clamp(-limit, limit);
            }
            unusual = self.by_day.surprise((value - usual).abs());
            strongest.consider(unusual, || Reason::for_outlier(value, usual, &range, at_micros));
            let by = self.distance.update(filtered - usual, DRIFT_WINDOW);
            strongest.consider(self.by_distance.surprise(by.abs()), || Reason::Lasting {
                by,
                readings: DRIFT_WINDOW,
            });
        }
        self.day.update(at_micros, filtered);
        if let (Some(week), Some(tail)) = (&mut self.week, &mut self.by_week) {
            let usual = week.expected(at_micros);
            let by_week = usual.map_or(0.0, |usual| tail.surprise((value - usual).abs()));
            strongest
                .consider(by_week, || Reason::for_outlier(value, usual.unwrap_or(value), &range, at_micros));
            unusual = unusual.min(by_week);
            week.update(at_micros, filtered);
        }
        let burst = self.burst.mean(unusual);
        strongest.consider(self.by_burst.surprise(burst), || Reason::Burst {
            unusual: self.burst.unusual_count(),
            readings: burst::WINDOW_LEN,
        });
        let to = self.recent.update(filtered, RECENT_WINDOW);
        let from = self.before.update(filtered, BASELINE_WINDOW);
        if self.before.is_warmed_up(BASELINE_WINDOW) {
            strongest.consider(self.by_level.surprise((to - from).abs()), || Reason::LevelShift { from, to });
        }
        if let Some(readings) = self.flat.observe(value) {
            strongest.consider(FLATLINE_SURPRISE, || Reason::Flat { value, readings });
        }
        if let Some(range) = &mut self.range {
            range.update(at_micros, value);
        }
        (strongest.0, strongest.1)
    }

    /// Returns the heap usage in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        let tails = [&self.by_day, &self.by_burst, &self.by_distance, &self.by_level];
        let tails = tails.into_iter().chain(&self.by_week).map(TailEstimator::heap_bytes).sum::<usize>();
        tails + self.day.heap_bytes() + self.week.as_ref().map_or(0, SeasonalProfile::heap_bytes)
    }

    /// Checks that deserialized state is usable.
    pub(super) fn is_valid(&self, quality: DetectorQuality) -> bool {
        let tails = [&self.by_day, &self.by_burst, &self.by_distance, &self.by_level];
        tails.into_iter().chain(&self.by_week).all(|tail| tail.is_valid(peak_capacity(quality)))
            && [Some(&self.day), self.week.as_ref()].into_iter().flatten().all(SeasonalProfile::is_valid)
            && [self.distance, self.recent, self.before].into_iter().all(MovingMean::is_valid)
            && self.week.is_some() == (quality == DetectorQuality::Deep)
            && self.by_week.is_some() == self.week.is_some()
    }
}

/// Returns the number of peaks stored per feature.
fn peak_capacity(quality: DetectorQuality) -> usize {
    if quality == DetectorQuality::Deep { 128 } else { 64 }
}
