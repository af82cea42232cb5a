//! The interface between the monitor and anomaly detectors.

use std::sync::Arc;

use super::series::SeriesKey;
use crate::anomaly::{self, DetectorSettings};

/// A detector's result for one value.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Judgement {
    /// The anomaly score; [`Detector::alarm`] or more is an anomaly.
    pub score: f64,
    /// Human-readable reason; used only for an anomaly.
    pub reason: String,
}

/// Models one series in bounded memory and scores each new value.
pub trait Detector: Send {
    /// Scores `value`, measured at `at` (microseconds since the epoch), then updates the model with it.
    fn observe(&mut self, at: i64, value: f64) -> Judgement;

    /// Returns the lowest score that is an anomaly.
    fn alarm(&self) -> f64;

    /// Returns the built-in model, if the detector has one. The monitor keeps it across restarts.
    #[doc(hidden)]
    fn model_mut(&mut self) -> Option<&mut anomaly::Detector> {
        None
    }
}

/// Creates the detector of a series.
type DetectorFactory = dyn Fn(&SeriesKey) -> Box<dyn Detector> + Send + Sync;

/// Creates detectors for new series.
pub struct Detectors {
    factory: Box<DetectorFactory>,
    /// Maximum number of series with a detector; the others are only checked against thresholds.
    pub(super) max_series: usize,
}

impl Detectors {
    /// Gives each of the first `max_series` series a detector from `factory`.
    #[must_use]
    pub fn new(
        max_series: usize,
        factory: impl Fn(&SeriesKey) -> Box<dyn Detector> + Send + Sync + 'static,
    ) -> Self {
        Self { factory: Box::new(factory), max_series }
    }

    /// Uses fast detectors for the first 10,000 series. Series of the metrics in `deep` get more accurate detectors,
    /// which use 16 KB instead of 4 KB.
    #[must_use]
    pub fn with_deep(deep: Vec<String>) -> Self {
        Self::with_settings(deep, DetectorSettings::default())
    }

    /// Like [`Detectors::with_deep`], with `settings` for all series.
    #[must_use]
    pub fn with_settings(deep: Vec<String>, settings: DetectorSettings) -> Self {
        let settings = Arc::new(settings);
        Self::new(10_000, move |key| {
            let is_deep = deep.iter().any(|metric| metric == key.metric());
            let quality =
                if is_deep { anomaly::DetectorQuality::Deep } else { anomaly::DetectorQuality::Fast };
            Box::new(SeriesDetector {
                model: anomaly::Detector::new(quality),
                settings: Arc::clone(&settings),
            })
        })
    }

    pub(super) fn create(&self, key: &SeriesKey) -> Box<dyn Detector> {
        (self.factory)(key)
    }
}

impl Default for Detectors {
    /// Uses fast detectors for the first 10,000 series.
    fn default() -> Self {
        Self::with_deep(Vec::new())
    }
}

struct SeriesDetector {
    model: anomaly::Detector,
    settings: Arc<DetectorSettings>,
}

impl Detector for SeriesDetector {
    fn observe(&mut self, at: i64, value: f64) -> Judgement {
        explain(self.model.assess(at, value, &self.settings))
    }

    fn alarm(&self) -> f64 {
        anomaly::ALARM
    }

    fn model_mut(&mut self) -> Option<&mut anomaly::Detector> {
        Some(&mut self.model)
    }
}

fn explain(assessment: anomaly::Assessment) -> Judgement {
    Judgement {
        score: assessment.score,
        reason: assessment.alarm.map(|alarm| alarm.explanation).unwrap_or_default(),
    }
}

impl Detector for anomaly::Detector {
    fn observe(&mut self, at: i64, value: f64) -> Judgement {
        explain(self.assess(at, value, &DetectorSettings::default()))
    }

    fn alarm(&self) -> f64 {
        anomaly::ALARM
    }
}

impl std::fmt::Debug for Detectors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Detectors").field("max_series", &self.max_series).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_metrics_get_a_deep_detector() {
        let scores = |detector: &mut dyn Detector| -> Vec<f64> {
            let readings = (0..3000).map(|number| (number * 300_000_000, (number * 7919 % 1000) as f64));
            readings.map(|(at, value)| detector.observe(at, value).score).collect()
        };
        let [fast, deep] = [anomaly::DetectorQuality::Fast, anomaly::DetectorQuality::Deep]
            .map(|quality| scores(&mut anomaly::Detector::new(quality)));
        assert_ne!(fast, deep);
        let detectors = Detectors::with_deep(vec!["run_duration".to_owned()]);
        for (metric, expected) in [("run_duration", deep), ("latency", fast)] {
            let key = SeriesKey::new(metric, "west", []).unwrap();
            assert_eq!(scores(&mut *detectors.create(&key)), expected, "{metric}");
        }
    }
}
