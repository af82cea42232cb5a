//! All that can be said about the metrics of an edge.
//!
//! The evidence is collected first, which is quick, and judged apart from the store, which takes some milliseconds: nobody
//! who records has to wait for that.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{Change, Forecast, Season, Trend, advice, changes, exhaustion, points, season, trend};
use crate::monitor::{MetricType, Thresholds, alerts::Alert, series::Aggregate, sketch::Sketch};

/// One series of the evidence.
#[derive(Clone, Debug)]
pub struct Series {
    /// The metric's name.
    pub metric: String,
    /// The name with tags, such as `resource_usage{resource="disk"}`.
    pub name: String,
    /// Its samples in order.
    pub rows: Vec<Aggregate>,
    /// Their quantiles.
    pub quantiles: Sketch,
}

/// What is known of an edge's metrics over a time.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The edge.
    pub edge_node: String,
    /// Its series.
    pub series: Vec<Series>,
    /// Series that were left out because there are too many.
    pub omitted: usize,
    /// Anomalies in this time.
    pub anomalies: Vec<Alert>,
    /// From when on a value is bad.
    pub thresholds: Thresholds,
}

/// What was found, by the names that results have.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Analytics {
    /// The edge.
    pub edge_node: String,
    /// By metric, over all its series.
    pub metrics_summary: BTreeMap<String, Statistics>,
    /// By series.
    pub trends: BTreeMap<String, SeriesAnalysis>,
    /// Alerts about unusual values.
    pub anomalies: Vec<Alert>,
    /// What to do, for a person.
    pub recommendations: Vec<String>,
    /// Series that were not looked at because there are too many.
    pub omitted: usize,
}

/// What the values of a metric are like. Quantiles are within 1 %.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Statistics {
    /// How many samples.
    pub count: u64,
    /// Their mean.
    pub mean: f64,
    /// Half of them are below.
    pub median: f64,
    /// Their standard deviation.
    pub std_dev: f64,
    /// The lowest.
    pub min: f64,
    /// The highest.
    pub max: f64,
    /// 95 % of them are below.
    pub p95: f64,
    /// 99 % of them are below.
    pub p99: f64,
}

/// What the past of one series says.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SeriesAnalysis {
    /// Where it goes.
    #[serde(flatten)]
    pub trend: Trend,
    /// When its level changed, oldest first.
    pub changes: Vec<Change>,
    /// What repeats.
    pub season: Option<Season>,
    /// When a resource is used up; none for other metrics.
    pub exhaustion: Option<Forecast>,
}

impl Evidence {
    /// Draws the conclusions.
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
            recommendations.extend(advice::of_series(metric, &series.name, &analysis));
            trends.insert(series.name.clone(), analysis);
        }
        let metrics_summary = self.summary();
        for (name, statistics) in &metrics_summary {
            let metric = MetricType::from_name(name);
            recommendations
                .extend(metric.and_then(|metric| advice::of_level(metric, statistics, &self.thresholds)));
        }
        let (edge_node, anomalies, omitted) = (self.edge_node, self.anomalies, self.omitted);
        Analytics { edge_node, metrics_summary, trends, anomalies, recommendations, omitted }
    }

    fn summary(&self) -> BTreeMap<String, Statistics> {
        let mut metrics: BTreeMap<&str, (Option<Aggregate>, Sketch)> = BTreeMap::new();
        for series in &self.series {
            let (all, quantiles) = metrics.entry(&series.metric).or_default();
            for row in &series.rows {
                match all {
                    Some(all) => all.merge(row),
                    None => *all = Some(*row),
                }
            }
            quantiles.merge(&series.quantiles);
        }
        let statistics = |(name, (all, quantiles)): (&str, (Option<Aggregate>, Sketch))| {
            let all = all?;
            let at = |share| quantiles.quantile(share).unwrap_or(all.last).clamp(all.min, all.max);
            let statistics = Statistics {
                count: all.count,
                mean: all.mean(),
                median: at(0.5),
                std_dev: all.deviation(),
                min: all.min,
                max: all.max,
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

    /// A kind of bad input: its name, and the stamp and value of each record.
    type Wild = (&'static str, fn(i64) -> (i64, f64));

    #[test]
    fn whatever_was_recorded_the_answers_are_numbers() {
        let wild: [Wild; 8] = [
            ("one stamp for all", |n| (7, n as f64)),
            ("a constant", |n| (n * 1_000_000, 0.5)),
            ("microseconds between samples", |n| (n, n as f64 / 50.0)),
            ("growing gaps", |n| (1 << n, n as f64 / 50.0)),
            ("two heaps, years apart", |n| (n + ((n / 20) << 60), n as f64 / 50.0)),
            ("a rise to something huge", |n| (n * 1_000_000, n as f64 * 1e298)),
            ("something huge of either sign", |n| (n * 1_000_000, if n % 2 == 0 { 1e300 } else { -1e300 })),
            ("next to nothing", |n| (n * 1_000_000, f64::from_bits(n as u64))),
        ];
        for (name, wild) in wild {
            for count in [0, 1, 40] {
                let rows: Vec<_> =
                    (0..count).map(wild).map(|(at, value)| Aggregate::sample(at, value)).collect();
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
                let told = format!("{:?}", evidence.analyse());
                let mut words = told.split(|letter: char| !letter.is_alphanumeric());
                assert!(!words.any(|word| word == "NaN" || word == "inf"), "{name}: {told}");
            }
        }
    }
}
