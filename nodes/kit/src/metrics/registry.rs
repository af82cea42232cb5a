//! The bounded registry of the metrics that nodes record.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kailash_core::{Error, ErrorKind, Result, Retry, locks::MutexExt};

use super::{Family, MetricKind, Sample, Series, text};

/// The cardinality limits of a metrics registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricsLimits {
    /// The maximum number of metrics.
    pub max_metrics: usize,
    /// The maximum number of series (label sets) per metric.
    pub max_series: usize,
}

impl Default for MetricsLimits {
    fn default() -> Self {
        Self { max_metrics: 500, max_series: 1000 }
    }
}

/// A handle to the metrics that the nodes of a host record. They are held in memory and not persisted.
#[derive(Clone, Debug, Default)]
pub struct NodeMetrics(Arc<RegistryInner>);

#[derive(Debug, Default)]
struct RegistryInner {
    limits: MetricsLimits,
    metrics: Mutex<BTreeMap<String, MetricEntry>>,
}

#[derive(Debug)]
struct MetricEntry {
    kind: MetricKind,
    help: String,
    /// The finite upper bounds of the histogram buckets.
    bounds: Vec<f64>,
    series: BTreeMap<Vec<(String, String)>, SeriesState>,
}

#[derive(Debug)]
enum SeriesState {
    Number(f64),
    /// The count of each bucket, of which the last is unbounded, and the sum of all values.
    Histogram(Vec<u64>, f64),
}

/// An update of one series.
#[derive(Clone, Debug)]
pub struct MetricUpdate<'r> {
    /// The name of the metric.
    pub name: &'r str,
    /// The type of the metric.
    pub kind: MetricKind,
    /// The description that the first update gives the metric.
    pub help: &'r str,
    /// The finite upper bounds of the histogram buckets, ascending.
    pub bounds: &'r [f64],
    /// The labels that select the series.
    pub labels: Vec<(String, String)>,
    /// What happens to the series.
    pub change: MetricChange,
}

/// The change that an update applies.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum MetricChange {
    /// Adds to a counter or gauge.
    Add(f64),
    /// Sets a gauge.
    Set(f64),
    /// Adds an observation to a histogram.
    Observe(f64),
}

impl NodeMetrics {
    /// Creates a registry with custom limits.
    #[must_use]
    pub fn new(limits: MetricsLimits) -> Self {
        Self(Arc::new(RegistryInner { limits, metrics: Mutex::default() }))
    }

    /// Applies an update and returns the new value.
    #[doc(hidden)]
    pub fn record(&self, update: MetricUpdate<'_>) -> Result<Sample> {
        let limits = self.0.limits;
        let mut metrics = self.0.metrics.locked();
        if !metrics.contains_key(update.name) {
            if metrics.len() >= limits.max_metrics {
                return Err(cardinality_error(format!(
                    "the limit of {} metrics is reached",
                    limits.max_metrics
                )));
            }
            let metric = MetricEntry {
                kind: update.kind,
                help: update.help.to_owned(),
                bounds: update.bounds.to_vec(),
                series: BTreeMap::new(),
            };
            metrics.insert(update.name.to_owned(), metric);
        }
        let metric = metrics.get_mut(update.name);
        let metric = metric.ok_or_else(|| Error::internal("a metric is missing after its insertion"))?;
        metric.check(&update)?;
        if !metric.series.contains_key(&update.labels) && metric.series.len() >= limits.max_series {
            let message = format!("`{}` has reached the limit of {} series", update.name, limits.max_series);
            return Err(cardinality_error(message));
        }
        let bounds = &metric.bounds;
        let state = metric.series.entry(update.labels).or_insert_with(|| match update.kind {
            MetricKind::Counter | MetricKind::Gauge => SeriesState::Number(0.0),
            MetricKind::Histogram => SeriesState::Histogram(vec![0; bounds.len() + 1], 0.0),
        });
        match (&mut *state, update.change) {
            (SeriesState::Number(number), MetricChange::Add(delta)) => *number += delta,
            (SeriesState::Number(number), MetricChange::Set(value)) => *number = value,
            (SeriesState::Histogram(counts, sum), MetricChange::Observe(value)) => {
                counts[bounds.partition_point(|bound| *bound < value)] += 1;
                *sum += value;
            }
            _ => return Err(Error::internal("a change does not match its metric type")),
        }
        Ok(sample(bounds, state))
    }

    /// Returns a snapshot of all metrics, sorted by name.
    #[must_use]
    pub fn snapshot(&self) -> Vec<Family> {
        let metrics = self.0.metrics.locked();
        let family = |(name, metric): (&String, &MetricEntry)| Family {
            name: name.clone(),
            kind: metric.kind,
            help: metric.help.clone(),
            series: metric.series(),
        };
        metrics.iter().map(family).collect()
    }

    /// All metrics in the text format of Prometheus, version 0.0.4.
    #[must_use]
    pub fn to_prometheus(&self) -> String {
        text::render(&self.snapshot())
    }
}

impl MetricEntry {
    /// Checks that `update` has the type and buckets of this metric.
    fn check(&self, update: &MetricUpdate<'_>) -> Result<()> {
        let message = if self.kind != update.kind {
            format!("`{}` is a {}, not a {}", update.name, self.kind.as_str(), update.kind.as_str())
        } else if self.bounds != update.bounds {
            format!("`{}` already exists with different buckets", update.name)
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::Conflict, "metrics.kind", message)
            .with_hint("all nodes that use a metric name must use the same type and buckets"))
    }

    fn series(&self) -> Vec<Series> {
        let series = self.series.iter();
        series
            .map(|(labels, state)| Series { labels: labels.clone(), sample: sample(&self.bounds, state) })
            .collect()
    }
}

fn sample(bounds: &[f64], state: &SeriesState) -> Sample {
    match state {
        SeriesState::Number(number) => Sample::Number(*number),
        SeriesState::Histogram(counts, sum) => {
            let bounds = bounds.iter().copied().chain([f64::INFINITY]);
            let mut count = 0;
            let buckets = bounds.zip(counts).map(|(bound, bucket_count)| {
                count += bucket_count;
                (bound, count)
            });
            let buckets: Vec<_> = buckets.collect();
            Sample::Histogram { buckets, sum: *sum, count }
        }
    }
}

fn cardinality_error(message: String) -> Error {
    Error::new(ErrorKind::Limit, "metrics.cardinality", message).with_retry(Retry::Never).with_hint(
        "avoid names and labels with many distinct values; only a program can raise `MetricsLimits`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update<'r>(name: &'r str, label: &str, change: MetricChange) -> MetricUpdate<'r> {
        let kind = match change {
            MetricChange::Add(_) => MetricKind::Counter,
            MetricChange::Set(_) => MetricKind::Gauge,
            MetricChange::Observe(_) => MetricKind::Histogram,
        };
        let labels = vec![("l".to_owned(), label.to_owned())];
        let bounds: &[f64] = if kind == MetricKind::Histogram { &[1.0, 5.0] } else { &[] };
        MetricUpdate { name, kind, help: "", bounds, labels, change }
    }

    #[test]
    fn bucket_bounds_are_inclusive() {
        let metrics = NodeMetrics::default();
        for value in [0.5, 1.0, 1.1, 5.0, 6.0] {
            metrics.record(update("h", "a", MetricChange::Observe(value))).unwrap();
        }
        let expected =
            Sample::Histogram { buckets: vec![(1.0, 2), (5.0, 4), (f64::INFINITY, 5)], sum: 13.6, count: 5 };
        assert_eq!(metrics.snapshot()[0].series[0].sample, expected);
    }

    #[test]
    fn limits_reject_new_series_but_not_existing_ones() {
        let metrics = NodeMetrics::new(MetricsLimits { max_metrics: 1, max_series: 2 });
        for label in ["a", "b"] {
            metrics.record(update("c", label, MetricChange::Add(1.0))).unwrap();
        }
        for (name, label) in [("c", "d"), ("other", "a")] {
            let error = metrics.record(update(name, label, MetricChange::Add(1.0))).unwrap_err();
            assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "metrics.cardinality"));
        }
        assert_eq!(metrics.record(update("c", "a", MetricChange::Add(2.0))).unwrap(), Sample::Number(3.0));
    }

    #[test]
    fn conflicting_type_or_buckets_are_rejected() {
        let metrics = NodeMetrics::default();
        metrics.record(update("m", "a", MetricChange::Add(1.0))).unwrap();
        let error = metrics.record(update("m", "a", MetricChange::Set(1.0))).unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "metrics.kind"));
        metrics.record(update("h", "a", MetricChange::Observe(1.0))).unwrap();
        let other = MetricUpdate { bounds: &[2.0], ..update("h", "a", MetricChange::Observe(1.0)) };
        assert_eq!(metrics.record(other).unwrap_err().code(), "metrics.kind");
    }

    #[test]
    fn concurrent_updates_are_not_lost() {
        let metrics = NodeMetrics::default();
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..500 {
                        metrics.record(update("c", "a", MetricChange::Add(1.0))).unwrap();
                    }
                });
            }
        });
        assert_eq!(metrics.snapshot()[0].series[0].sample, Sample::Number(4000.0));
    }
}
