//! The analytics report of an edge: statistics, trends and recommendations.
//!
//! Copying the input data from the store is fast. The analysis takes a few milliseconds and runs on the copy, so it
//! does not block recording.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::{Change, Forecast, Season, Trend, advice, changes, exhaustion, points, season, trend};
use crate::monitor::{MetricType, Thresholds, alerts::Alert, series::Aggregate, sketch::Sketch};

/// One input series of an analysis.
#[derive(Clone, Debug)]
pub struct Series {
    /// The metric's name.
    pub metric: String,
    /// The name with tags, such as `resource_usage{resource="disk"}`.
    pub name: String,
    /// The samples, sorted by time.
    pub rows: Vec<Aggregate>,
    /// The quantile sketch of the samples.
    pub quantiles: Sketch,
}

/// The input of an analysis: a copy of an edge's metrics over a time range.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The edge.
    pub edge_node: String,
    /// The series of the edge.
    pub series: Vec<Series>,
    /// Number of series omitted because the edge has too many.
    pub omitted: usize,
    /// Anomaly alerts in the time range.
    pub anomalies: Vec<Alert>,
    /// The alert thresholds.
    pub thresholds: Thresholds,
}

/// The result of an analysis.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "Analytics")]
pub struct Analytics {
    /// The edge.
    pub edge_node: String,
    /// Statistics by metric, across all its series.
    pub metrics_summary: BTreeMap<String, Statistics>,
    /// Analyses by series name.
    pub trends: BTreeMap<String, SeriesAnalysis>,
    /// Anomaly alerts.
    pub anomalies: Vec<Alert>,
    /// Human-readable recommendations.
    pub recommendations: Vec<String>,
    /// Number of series omitted because the edge has too many.
    pub omitted: usize,
}

/// Summary statistics of a metric. Quantiles are accurate to 1 %.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "Statistics")]
pub struct Statistics {
    /// Number of samples.
    pub count: u64,
    /// The mean.
    pub mean: f64,
    /// The median.
    pub median: f64,
    /// The standard deviation.
    pub std_dev: f64,
    /// The minimum.
    pub min: f64,
    /// The maximum.
    pub max: f64,
    /// The 95th percentile.
    pub p95: f64,
    /// The 99th percentile.
    pub p99: f64,
}

/// The analysis of one series.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "Trend")]
pub struct SeriesAnalysis {
    /// The trend.
    #[serde(flatten)]
    pub trend: Trend,
    /// Level changes, oldest first.
    pub changes: Vec<Change>,
    /// The periodic pattern, if there is one.
    pub season: Option<Season>,
    /// The exhaustion forecast of a resource; `None` for other metrics.
    pub exhaustion: Option<Forecast>,
}

impl Evidence {
    /// Runs the analysis.
    #[must_use]
    pub fn analyse(self) -> Analytics {
        let mut trends = BTreeMap::new();
        let mut recommendations = Vec::new();
        for series in &self.series {
            let metric = MetricType::from_name(&series.metric);
            let points = points(&series.rows);
            let Some(trend) = trend(&points) else { continue };
            let exhaustion = (metric == Some(MetricType::ResourceUsage)).then(|| exhaustion(&points, 1.0));
            let analysis =
                SeriesAnalysis { trend, changes: changes(&points), season: season(&points), exhaustion };
            recommendations.extend(advice::for_series(metric, &series.name, &analysis));
            trends.insert(series.name.clone(), analysis);
        }
        let metrics_summary = self.summary();
        for (name, statistics) in &metrics_summary {
            let metric = MetricType::from_name(name);
            recommendations.extend(
                metric.and_then(|metric| advice::for_quantiles(metric, statistics, &self.thresholds)),
            );
        }
        let edge_node = self.edge_node;
        let anomalies = self.anomalies;
        let omitted = self.omitted;
        Analytics { edge_node, metrics_summary, trends, anomalies, recommendations, omitted }
    }

    fn summary(&self) -> BTreeMap<String, Statistics> {
        let mut metrics: BTreeMap<&str, (Option<Aggregate>, Sketch)> = BTreeMap::new();
        for series in &self.series {
            let (total, quantiles) = metrics.entry(&series.metric).or_default();
            for row in &series.rows {
                match total {
                    Some(total) => total.merge(row),
                    None => *total = Some(*row),
                }
            }
            quantiles.merge(&series.quantiles);
        }
        let statistics = |(name, (total, quantiles)): (&str, (Option<Aggregate>, Sketch))| {
            let total = total?;
            let at =
                |quantile| quantiles.quantile(quantile).unwrap_or(total.last).clamp(total.min, total.max);
            let statistics = Statistics {
                count: total.count,
                mean: total.mean(),
                median: at(0.5),
                std_dev: total.deviation(),
                min: total.min,
                max: total.max,
                p95: at(0.95),
                p99: at(0.99),
            };
            Some((name.to_owned(), statistics))
        };
        metrics.into_iter().filter_map(statistics).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A kind of bad input: its name, and the timestamp and value of each sample.
    type BadInput = (&'static str, fn(i64) -> (i64, f64));

    #[test]
    fn analysis_is_finite_for_any_input() {
        let cases: [BadInput; 8] = [
            ("one stamp for all", |n| (7, n as f64)),
            ("a constant", |n| (n * 1_000_000, 0.5)),
            ("microseconds between samples", |n| (n, n as f64 / 50.0)),
            ("growing gaps", |n| (1 << n, n as f64 / 50.0)),
            ("two heaps, years apart", |n| (n + ((n / 20) << 60), n as f64 / 50.0)),
            ("a rise to something huge", |n| (n * 1_000_000, n as f64 * 1e298)),
            ("something huge of either sign", |n| (n * 1_000_000, if n % 2 == 0 { 1e300 } else { -1e300 })),
            ("next to nothing", |n| (n * 1_000_000, f64::from_bits(n as u64))),
        ];
        for (name, input) in cases {
            for count in [0, 1, 40] {
                let rows: Vec<_> =
                    (0..count).map(input).map(|(at, value)| Aggregate::sample(at, value)).collect();
                let mut quantiles = Sketch::default();
                rows.iter().for_each(|row| quantiles.add(row.last));
                let metric = MetricType::ResourceUsage.name().to_owned();
                let evidence = Evidence {
                    edge_node: "west".to_owned(),
                    series: vec![Series { name: metric.clone(), metric, rows, quantiles }],
                    omitted: 0,
                    anomalies: Vec::new(),
                    thresholds: Thresholds::default(),
                };
                let text = format!("{:?}", evidence.analyse());
                let mut words = text.split(|letter: char| !letter.is_alphanumeric());
                assert!(!words.any(|word| word == "NaN" || word == "inf"), "{name}: {text}");
            }
        }
    }
}
