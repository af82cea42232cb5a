//! The port through which values are judged as usual or not.

use super::series::SeriesKey;
use crate::detect;

/// What a detector thinks of a value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Judgement {
    /// How unusual it is; from [`Detector::alarm`] on it is an anomaly.
    pub score: f64,
    /// Why, for a person; only looked at for an anomaly.
    pub reason: String,
}

/// Learns what is usual for one series and judges each new value. Its memory is bounded.
pub trait Detector: Send {
    /// Judges `value`, stamped `at` (microseconds since the epoch), then learns from it.
    fn observe(&mut self, at: i64, value: f64) -> Judgement;

    /// The score from which on a value is an anomaly.
    fn alarm(&self) -> f64;
}

/// What makes a detector for a series.
type Make = dyn Fn(&SeriesKey) -> Box<dyn Detector> + Send + Sync;

/// Makes detectors for new series.
pub struct Detectors {
    make: Box<Make>,
    /// The most series that get one; the others have thresholds alone.
    pub(super) most: usize,
}

impl Detectors {
    /// Each of the first `most` series gets a detector from `make`.
    #[must_use]
    pub fn new(most: usize, make: impl Fn(&SeriesKey) -> Box<dyn Detector> + Send + Sync + 'static) -> Self {
        Self { make: Box::new(make), most }
    }

    /// Small ones for the first 10,000 series. For those of the metrics `deep` they find more, and take about 5 KB instead
    /// of 2.
    #[must_use]
    pub fn with_deep(deep: Vec<String>) -> Self {
        Self::new(10_000, move |key| {
            let is_deep = deep.iter().any(|metric| metric == key.metric());
            let grade = if is_deep { detect::Grade::Deep } else { detect::Grade::Fast };
            Box::new(detect::Detector::new(grade))
        })
    }

    pub(super) fn make(&self, key: &SeriesKey) -> Box<dyn Detector> {
        (self.make)(key)
    }
}

impl Default for Detectors {
    /// Small ones, for the first 10,000 series.
    fn default() -> Self {
        Self::with_deep(Vec::new())
    }
}

impl Detector for detect::Detector {
    fn observe(&mut self, at: i64, value: f64) -> Judgement {
        let judgement = self.observe(at, value);
        Judgement {
            score: judgement.score,
            reason: judgement.reason.map(|reason| reason.to_string()).unwrap_or_default(),
        }
    }

    fn alarm(&self) -> f64 {
        detect::ALARM
    }
}

impl std::fmt::Debug for Detectors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Detectors").field("most", &self.most).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_metrics_that_are_named_are_judged_deeply() {
        let scores = |detector: &mut dyn Detector| -> Vec<f64> {
            let readings = (0..3000).map(|number| (number * 300_000_000, (number * 7919 % 1000) as f64));
            readings.map(|(at, value)| detector.observe(at, value).score).collect()
        };
        let [fast, deep] =
            [detect::Grade::Fast, detect::Grade::Deep].map(|grade| scores(&mut detect::Detector::new(grade)));
        assert_ne!(fast, deep);
        let detectors = Detectors::with_deep(vec!["run_duration".to_owned()]);
        for (metric, expected) in [("run_duration", deep), ("latency", fast)] {
            let key = SeriesKey::new(metric, "west", []).unwrap();
            assert_eq!(scores(&mut *detectors.make(&key)), expected, "{metric}");
        }
    }
}
