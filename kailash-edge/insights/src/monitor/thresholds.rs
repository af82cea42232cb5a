//! The thresholds of all metrics, by name and severity.
//!
//! Thresholds have 10 % hysteresis, so a value that oscillates around a threshold raises only one alert.

use std::collections::BTreeMap;

use kailash_core::{Error, ErrorKind, FormatVersion, Result};

use super::{Comparison, MetricType, Severity, Threshold, series::SeriesKey};

/// Fraction by which a value must recover past a threshold to clear it.
const HYSTERESIS: f64 = 0.1;

/// The maximum number of metrics with thresholds, besides the built-in ones.
const MAX_CUSTOM_METRICS: usize = 1000;

/// The format of the list that follows the table of the built-in metrics; see [`Thresholds::encode`].
const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// The thresholds of one metric.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct MetricThresholds {
    metric: Option<MetricType>,
    by_severity: [Option<Threshold>; 3],
}

impl MetricThresholds {
    pub(super) fn get(&self, severity: Severity) -> Option<Threshold> {
        self.by_severity[severity as usize]
    }

    /// Returns the severity of `value` for a series whose severity was `previous`; `None` if it breaches no threshold.
    #[inline]
    pub(super) fn grade(&self, previous: Option<Severity>, value: f64) -> Option<Severity> {
        for threshold in self.by_severity.iter().rev().flatten() {
            let margin =
                if previous >= Some(threshold.severity) { self.margin(threshold.value) } else { 0.0 };
            if threshold.is_reached(value, margin) {
                return Some(threshold.severity);
            }
        }
        None
    }

    fn margin(&self, threshold: f64) -> f64 {
        match self.metric {
            // A tenth of 0.99 does not fit between 0.99 and 1, so use the distance to 1.
            Some(MetricType::Availability | MetricType::CacheHitRate) => (1.0 - threshold).abs() * HYSTERESIS,
            _ => threshold.abs() * HYSTERESIS,
        }
    }
}

/// The thresholds of all metrics.
#[derive(Clone, Debug, PartialEq)]
pub struct Thresholds {
    built_in: [MetricThresholds; 6],
    custom: BTreeMap<String, MetricThresholds>,
}

/// For each built-in metric and severity, the value of the threshold with the usual comparison.
type BuiltInTable = [[Option<f64>; 3]; 6];

impl Default for Thresholds {
    fn default() -> Self {
        Self::from_table(&MetricType::ALL.map(|metric| match metric {
            MetricType::Latency => [0.5, 1.0, 2.0].map(Some),
            MetricType::Throughput => [None; 3],
            MetricType::ErrorRate => [0.05, 0.1, 0.2].map(Some),
            MetricType::ResourceUsage => [0.7, 0.85, 0.95].map(Some),
            MetricType::Availability => [0.99, 0.95, 0.9].map(Some),
            MetricType::CacheHitRate => [0.7, 0.5, 0.3].map(Some),
        }))
    }
}

impl Thresholds {
    fn from_table(table: &BuiltInTable) -> Self {
        let built_in = MetricType::ALL.map(|metric| {
            let comparison = Comparison::usual_for(metric.name());
            let by_severity = Severity::ALL.map(|severity| {
                Some(
                    Threshold::new(comparison, table[metric as usize][severity as usize]?)
                        .with_severity(severity),
                )
            });
            MetricThresholds { metric: Some(metric), by_severity }
        });
        Self { built_in, custom: BTreeMap::new() }
    }

    /// Returns the thresholds of the series `key`. `metric` is its type, which spares most samples a lookup by name.
    #[inline]
    pub(super) fn of(&self, metric: Option<MetricType>, key: &SeriesKey) -> Option<&MetricThresholds> {
        match metric {
            Some(metric) => Some(&self.built_in[metric as usize]),
            None if self.custom.is_empty() => None,
            None => self.custom.get(key.metric()),
        }
    }

    /// Returns the value of the threshold of `metric` for `severity`, if one with the usual comparison is set.
    #[must_use]
    pub fn get(&self, metric: MetricType, severity: Severity) -> Option<f64> {
        let threshold = self.built_in[metric as usize].get(severity)?;
        (threshold.comparison == Comparison::usual_for(metric.name())).then_some(threshold.value)
    }

    /// Returns the severity of `value` for a series whose severity was `previous`; `None` if it breaches no threshold.
    #[must_use]
    pub fn grade(&self, metric: MetricType, previous: Option<Severity>, value: f64) -> Option<Severity> {
        self.built_in[metric as usize].grade(previous, value)
    }

    /// Sets the threshold of the metric `name` for its severity.
    pub(super) fn set(&mut self, name: &str, threshold: Threshold) -> Result<()> {
        if !threshold.value.is_finite() {
            return Err(Error::invalid("monitor.threshold", "a threshold must be a finite number"));
        }
        // No series could have a name that is not valid in a key.
        SeriesKey::new(name, "", [])?;

        let thresholds = match MetricType::from_name(name) {
            Some(metric) => &mut self.built_in[metric as usize],
            None if self.custom.len() >= MAX_CUSTOM_METRICS && !self.custom.contains_key(name) => {
                let message = format!("{MAX_CUSTOM_METRICS} custom metrics already have thresholds");
                return Err(Error::new(ErrorKind::Limit, "monitor.thresholds", message)
                    .with_fixed_limit("tell series apart by their tags instead of their names"));
            }
            None => self.custom.entry(name.to_owned()).or_default(),
        };
        thresholds.by_severity[threshold.severity as usize] = Some(threshold);
        Ok(())
    }

    /// Removes the threshold of the metric `name` for `severity`.
    pub(super) fn remove(&mut self, name: &str, severity: Severity) {
        if let Some(metric) = MetricType::from_name(name) {
            self.built_in[metric as usize].by_severity[severity as usize] = None;
        } else if let Some(thresholds) = self.custom.get_mut(name) {
            thresholds.by_severity[severity as usize] = None;
            if *thresholds == MetricThresholds::default() {
                self.custom.remove(name);
            }
        }
    }

    /// Returns the stored form: the table of the built-in metrics, and then a list of the thresholds that it cannot
    /// hold. Release 0.2.0 reads the table and ignores what follows.
    pub(super) fn encode(&self) -> Result<Vec<u8>, rmp_serde::encode::Error> {
        let table: BuiltInTable =
            MetricType::ALL.map(|metric| Severity::ALL.map(|severity| self.get(metric, severity)));

        let mut others = Vec::new();
        for (metric, thresholds) in MetricType::ALL.iter().zip(&self.built_in) {
            let usual = Comparison::usual_for(metric.name());
            let unusual = thresholds.by_severity.iter().flatten().filter(|set| set.comparison != usual);
            others.extend(unusual.map(|threshold| (metric.name(), threshold)));
        }
        for (name, thresholds) in &self.custom {
            others
                .extend(thresholds.by_severity.iter().flatten().map(|threshold| (name.as_str(), threshold)));
        }

        let mut bytes = rmp_serde::to_vec(&table)?;
        rmp_serde::encode::write_named(&mut bytes, &(FORMAT, others))?;
        Ok(bytes)
    }

    /// Reads what [`Thresholds::encode`] has written. Returns `None` if it is damaged or of a later format.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut thresholds = Self::from_table(&rmp_serde::from_read(&mut bytes).ok()?);
        if bytes.is_empty() {
            return Some(thresholds);
        }

        let (format, others): (FormatVersion, Vec<(String, Threshold)>) =
            rmp_serde::from_slice(bytes).ok()?;
        FORMAT.check(format).ok()?;
        for (name, threshold) in others {
            thresholds.set(&name, threshold).ok()?;
        }
        Some(thresholds)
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
        thresholds.set("throughput", Threshold::at_most(10.0).with_severity(Severity::Error)).unwrap();
        assert_eq!(thresholds.grade(MetricType::Throughput, None, 3.0), Some(Severity::Error));

        thresholds.remove("throughput", Severity::Error);
        assert_eq!(thresholds, Thresholds::default());
    }

    #[test]
    fn invalid_thresholds_are_refused() {
        let mut thresholds = Thresholds::default();

        assert_eq!(
            thresholds.set("depth", Threshold::at_least(f64::NAN)).unwrap_err().code(),
            "monitor.threshold"
        );
        assert_eq!(thresholds.set("", Threshold::at_least(1.0)).unwrap_err().code(), "monitor.key");
        assert_eq!(thresholds, Thresholds::default());
    }

    #[test]
    fn number_of_custom_metrics_is_bounded() {
        let mut thresholds = Thresholds::default();
        let threshold = Threshold::at_least(1.0);
        for number in 0..MAX_CUSTOM_METRICS {
            thresholds.set(&format!("depth {number}"), threshold).unwrap();
        }

        assert_eq!(thresholds.set("one more", threshold).unwrap_err().code(), "monitor.thresholds");
        thresholds.set("depth 0", threshold).unwrap();
        thresholds.remove("depth 1", Severity::Warning);
        thresholds.set("one more", threshold).unwrap();
    }

    #[test]
    fn stored_form_keeps_every_threshold_and_starts_with_the_table_of_release_0_2() {
        let mut thresholds = Thresholds::default();
        thresholds.set("latency", Threshold::at_least(0.25)).unwrap();
        thresholds.set("throughput", Threshold::at_least(900.0)).unwrap();
        thresholds.set("depth", Threshold::at_most(3.0).with_severity(Severity::Critical)).unwrap();
        let bytes = thresholds.encode().unwrap();
        assert_eq!(Thresholds::decode(&bytes), Some(thresholds));

        let table: BuiltInTable = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(table[MetricType::Throughput as usize], [None; 3]);
        let earlier = Thresholds::decode(&rmp_serde::to_vec(&table).unwrap()).unwrap();
        assert_eq!(earlier.get(MetricType::Latency, Severity::Warning), Some(0.25));
    }
}
