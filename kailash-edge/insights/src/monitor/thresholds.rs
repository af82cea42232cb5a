//! Alert thresholds by metric type and severity.
//!
//! Thresholds have 10 % hysteresis, so a value that oscillates around a threshold raises only one alert.

use serde::{Deserialize, Serialize};

use super::{MetricType, Severity};

/// Fraction by which a value must recover past a threshold to clear it.
const HYSTERESIS: f64 = 0.1;

/// The thresholds of every metric type. A value equal to a threshold breaches it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Thresholds([[Option<f64>; 3]; 6]);

impl Default for Thresholds {
    fn default() -> Self {
        Self(MetricType::ALL.map(|metric| match metric {
            MetricType::Latency => [0.5, 1.0, 2.0].map(Some),
            MetricType::Throughput => [None; 3],
            MetricType::ErrorRate => [0.05, 0.1, 0.2].map(Some),
            MetricType::ResourceUsage => [0.7, 0.85, 0.95].map(Some),
            MetricType::Availability => [0.99, 0.95, 0.9].map(Some),
            MetricType::CacheHitRate => [0.7, 0.5, 0.3].map(Some),
        }))
    }
}

/// The error for a threshold that is NaN or infinite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a threshold must be a finite number")]
pub struct NotFinite;

impl Thresholds {
    /// Returns the threshold of `metric` for `severity`, if one is set.
    #[must_use]
    pub fn get(&self, metric: MetricType, severity: Severity) -> Option<f64> {
        self.0[metric as usize][severity as usize]
    }

    /// Sets one threshold, or removes it for `None`.
    ///
    /// # Errors
    /// [`NotFinite`].
    pub fn set(
        &mut self,
        metric: MetricType,
        severity: Severity,
        value: Option<f64>,
    ) -> Result<(), NotFinite> {
        if value.is_some_and(|value| !value.is_finite()) {
            return Err(NotFinite);
        }
        self.0[metric as usize][severity as usize] = value;
        Ok(())
    }

    /// Returns the severity of `value` for a series whose severity was `previous`; `None` if it breaches no threshold.
    #[inline]
    #[must_use]
    pub fn grade(&self, metric: MetricType, previous: Option<Severity>, value: f64) -> Option<Severity> {
        let reached = |severity: &Severity| {
            let Some(threshold) = self.get(metric, *severity) else { return false };
            let margin = if previous >= Some(*severity) { margin(metric, threshold) } else { 0.0 };
            if metric.lower_is_worse() { value <= threshold + margin } else { value >= threshold - margin }
        };
        Severity::ALL.into_iter().rev().find(reached)
    }
}

fn margin(metric: MetricType, threshold: f64) -> f64 {
    match metric {
        // A tenth of 0.99 does not fit between 0.99 and 1, so use the distance to 1.
        MetricType::Availability | MetricType::CacheHitRate => (1.0 - threshold).abs() * HYSTERESIS,
        _ => threshold.abs() * HYSTERESIS,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_thresholds_apply_in_the_direction_of_the_metric() {
        let thresholds = Thresholds::default();
        let grade = |metric, value| thresholds.grade(metric, None, value);
        assert_eq!(grade(MetricType::Latency, 0.49), None);
        assert_eq!(grade(MetricType::Latency, 0.5), Some(Severity::Warning));
        assert_eq!(grade(MetricType::Latency, 1e300), Some(Severity::Critical));
        assert_eq!(grade(MetricType::Availability, 0.995), None);
        assert_eq!(grade(MetricType::Availability, 0.95), Some(Severity::Error));
        assert_eq!(grade(MetricType::CacheHitRate, 0.1), Some(Severity::Critical));
        assert_eq!(grade(MetricType::Throughput, 0.0), None);
    }

    #[test]
    fn thresholds_have_hysteresis() {
        let thresholds = Thresholds::default();
        let critical = Some(Severity::Critical);
        assert_eq!(thresholds.grade(MetricType::Latency, critical, 1.9), critical);
        assert_eq!(thresholds.grade(MetricType::Latency, critical, 1.7), Some(Severity::Error));
        assert_eq!(thresholds.grade(MetricType::Latency, Some(Severity::Error), 1.9), Some(Severity::Error));
        let warning = Some(Severity::Warning);
        assert_eq!(thresholds.grade(MetricType::Availability, warning, 0.9905), warning);
        assert_eq!(thresholds.grade(MetricType::Availability, warning, 0.992), None);
    }

    #[test]
    fn thresholds_are_set_and_removed_individually() {
        let mut thresholds = Thresholds::default();
        thresholds.set(MetricType::Throughput, Severity::Error, Some(10.0)).unwrap();
        assert_eq!(thresholds.grade(MetricType::Throughput, None, 3.0), Some(Severity::Error));
        assert_eq!(thresholds.set(MetricType::Latency, Severity::Error, Some(f64::NAN)), Err(NotFinite));
        thresholds.set(MetricType::Throughput, Severity::Error, None).unwrap();
        assert_eq!(thresholds.grade(MetricType::Throughput, None, 3.0), None);
    }
}
