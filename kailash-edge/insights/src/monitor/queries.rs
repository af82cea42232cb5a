//! Monitor queries and their result types: metrics, health, alerts, analytics and the summary.

use std::collections::BTreeMap;

use kailash_core::exec::Timestamp;
use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use super::{
    Monitor,
    alerts::{Alert, AlertFilter, Cause},
    analytics::{Analytics, Evidence, Series},
    health::HealthStatus,
    series::{Aggregate, Selector, SeriesId, SeriesKey, StoreStatus, steps},
};

/// Time window of the metrics in [`Health`], in microseconds.
const RECENT_WINDOW: i64 = 300_000_000;

/// Maximum number of series analysed per edge.
const MAX_ANALYSED_SERIES: usize = 64;

/// Maximum number of series per edge included in [`RecentValues`].
const MAX_SUMMARY_SERIES: usize = 1000;

/// Maximum number of series findings listed in a health report.
const MAX_ISSUES: usize = 20;

/// Number of series read per batch.
const READ_BATCH_SERIES: usize = 8;

/// A query for samples.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// The series to read.
    pub series: Selector<'a>,
    /// Start of the time range (inclusive), in microseconds since the epoch.
    pub from: i64,
    /// End of the time range (exclusive).
    pub to: i64,
    /// Aggregation step in microseconds; `None` returns samples at their stored resolution.
    pub step: Option<i64>,
    /// Maximum number of results; the query returns the latest ones.
    pub limit: usize,
}

/// One sample of a series, or an aggregate of several samples.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricValue {
    /// The series.
    pub series: SeriesKey,
    /// The samples.
    pub samples: Aggregate,
}

/// A sample, or an aggregate of several.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Sample")]
struct SampleFields<'a> {
    /// The time of the sample; for an aggregate, the start of its interval.
    #[schemars(with = "Timestamp")]
    timestamp: i64,
    edge_node: &'a str,
    #[schemars(extend("examples" = ["latency", "resource_usage"]))]
    metric_type: &'a str,
    /// The value; for an aggregate, the mean.
    value: f64,
    /// Tags that distinguish the series from others.
    tags: BTreeMap<&'a str, &'a str>,
    /// The number of samples in an aggregate.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    /// The minimum of an aggregate.
    #[serde(skip_serializing_if = "Option::is_none")]
    min: Option<f64>,
    /// The maximum of an aggregate.
    #[serde(skip_serializing_if = "Option::is_none")]
    max: Option<f64>,
}

impl Serialize for MetricValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { series, samples } = self;
        let is_aggregate = samples.count != 1;
        let fields = SampleFields {
            timestamp: samples.at,
            edge_node: series.edge(),
            metric_type: series.metric(),
            value: samples.mean(),
            tags: series.tags().collect(),
            count: is_aggregate.then_some(samples.count),
            min: is_aggregate.then_some(samples.min),
            max: is_aggregate.then_some(samples.max),
        };
        fields.serialize(serializer)
    }
}

/// The result of a query for samples.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "Samples")]
pub struct Metrics {
    /// The values, ordered by time.
    #[schemars(with = "Vec<SampleFields<'static>>")]
    pub metrics: Vec<MetricValue>,
    /// Number of values in `metrics`.
    pub count: usize,
    /// Whether the limit cut off earlier values.
    pub truncated: bool,
}

/// The health report of an edge.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "EdgeHealth")]
pub struct Health {
    /// The edge.
    pub edge_node: String,
    /// The overall status.
    pub status: HealthStatus,
    /// When the status last changed; `None` if the monitor has no series of this edge.
    #[schemars(with = "Option<Timestamp>")]
    pub since: Option<i64>,
    /// Time of this check.
    #[schemars(with = "Timestamp")]
    pub last_check: i64,
    /// Seconds since the first sample of the edge.
    pub uptime_seconds: f64,
    /// The edge's metrics over the last five minutes.
    pub metrics_summary: BTreeMap<String, RecentValues>,
    /// The reasons for the status, most severe first.
    pub issues: Vec<String>,
}

/// Recent values of a metric across its series. Only the first 1,000 series of an edge are included.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RecentValues {
    /// The latest value.
    pub current: f64,
    /// The mean.
    pub avg: f64,
    /// The minimum.
    pub min: f64,
    /// The maximum.
    pub max: f64,
}

/// An overview of the monitor.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(title = "MonitorSummary")]
pub struct Summary {
    /// Whether periodic checks are running.
    pub monitoring_active: bool,
    /// Number of monitored edges.
    pub total_nodes: usize,
    /// Number of edges that reported recently.
    pub active_nodes: usize,
    /// Number of edges by health status.
    pub health_summary: BTreeMap<&'static str, usize>,
    /// Number of alerts in the last hour, by severity.
    pub recent_alerts: BTreeMap<&'static str, usize>,
    /// Number of samples recorded since the start.
    pub total_metrics: u64,
    /// Retention period of samples, in seconds.
    pub retention_period: f64,
    /// Whether anomaly detection is enabled.
    pub anomaly_detection: bool,
    /// Number of notifications awaiting delivery.
    pub waiting_notifications: usize,
    /// Statistics of the series store.
    pub store: StoreStatus,
}

/// Calls `read` on batches of the series `ids` and merges the results.
pub(super) fn read_batched(
    query: &Query<'_>,
    ids: &[SeriesId],
    mut read: impl FnMut(&[SeriesId]) -> Vec<MetricValue>,
) -> Metrics {
    let mut metrics: Vec<MetricValue> = Vec::new();
    let mut truncated = false;
    let mut truncate = |metrics: &mut Vec<MetricValue>| {
        metrics.sort_by_key(|value| value.samples.at);
        let extra = metrics.len().saturating_sub(query.limit);
        metrics.drain(..extra);
        truncated |= extra > 0;
    };
    for batch in ids.chunks(READ_BATCH_SERIES) {
        metrics.extend(read(batch));
        // Keep the buffer within a small multiple of the limit.
        if metrics.len() / 2 > query.limit.max(1024) {
            truncate(&mut metrics);
        }
    }
    truncate(&mut metrics);
    Metrics { count: metrics.len(), metrics, truncated }
}

impl Monitor {
    /// Returns the samples that match `query`.
    #[must_use]
    pub fn query_metrics(&self, query: &Query<'_>) -> Metrics {
        read_batched(query, &self.store.select(&query.series), |batch| self.samples(batch, query))
    }

    /// Reads the time range of `query` from each of the series `ids`, in order.
    pub(super) fn samples(&self, ids: &[SeriesId], query: &Query<'_>) -> Vec<MetricValue> {
        let mut metrics = Vec::new();
        for id in ids {
            let Some(series) = self.store.key(*id) else { continue };
            let mut rows = self.store.read(*id, query.from, query.to);
            if let Some(step) = query.step {
                rows = steps(&rows, query.from, step);
            }
            metrics.extend(rows.into_iter().map(|samples| MetricValue { series: series.clone(), samples }));
        }
        metrics
    }

    /// Returns the health of `edge`; the status is unknown if the edge has not reported.
    pub fn get_health(&mut self, now: i64, edge: &str) -> Health {
        let mut health = Health {
            edge_node: edge.to_owned(),
            status: HealthStatus::Unknown,
            since: None,
            last_check: now,
            uptime_seconds: 0.0,
            metrics_summary: self.recent_values(now, edge),
            issues: Vec::new(),
        };
        if let Some(edge) = self.edges.by_name_mut(edge) {
            edge.assess(now, &self.settings.health);
            health.status = edge.health.status();
            health.since = Some(edge.health.since());
            health.uptime_seconds = now.saturating_sub(edge.first_seen).max(0) as f64 / 1e6;
            if edge.health.flaps() {
                health.issues.push("the status is flapping".to_owned());
            }
            let mut findings: Vec<_> = edge.findings.iter().collect();
            findings.sort_by_key(|(_, level)| std::cmp::Reverse(**level));
            health.issues.extend(findings.iter().take(MAX_ISSUES).filter_map(|(id, level)| {
                let watch = self.series_states.get(**id)?;
                let key = self.store.key(**id)?;
                let Some(severity) = **level else { return Some(format!("{} is unusual", key.metric())) };
                let threshold = self.thresholds.of(watch.metric, key)?.get(severity)?;
                Some(super::evaluation::breach_message(key, &self.host_id, watch.value, threshold))
            }));
        }
        if health.status == HealthStatus::Unknown {
            health.issues.insert(0, "no recent metrics".to_owned());
        }
        health
    }

    fn recent_values(&self, now: i64, edge: &str) -> BTreeMap<String, RecentValues> {
        let mut metrics: BTreeMap<String, Aggregate> = BTreeMap::new();
        for id in self
            .store
            .select(&Selector { edge: Some(edge), ..Selector::default() })
            .into_iter()
            .take(MAX_SUMMARY_SERIES)
        {
            let Some(key) = self.store.key(id) else { continue };
            for row in self.store.read(id, now.saturating_sub(RECENT_WINDOW), i64::MAX) {
                match metrics.get_mut(key.metric()) {
                    Some(total) => {
                        let (latest, last) =
                            if row.at >= total.at { (row.at, row.last) } else { (total.at, total.last) };
                        total.merge(&row);
                        total.at = latest;
                        total.last = last;
                    }
                    None => drop(metrics.insert(key.metric().to_owned(), row)),
                }
            }
        }
        let summarize = |total: Aggregate| RecentValues {
            current: total.last,
            avg: total.mean(),
            min: total.min,
            max: total.max,
        };
        metrics.into_iter().map(|(metric, total)| (metric, summarize(total))).collect()
    }

    /// Returns the alerts that match `filter`, newest first.
    #[must_use]
    pub fn get_alerts(&self, filter: &AlertFilter<'_>) -> Vec<&Alert> {
        self.alert_store.alerts(filter)
    }

    /// Copies the data needed to analyse `edge` over `from..to`, so that [`Evidence::analyse`] can run without a lock.
    #[must_use]
    pub fn evidence(&self, edge: &str, from: i64, to: i64) -> Evidence {
        let ids = self.store.select(&Selector { edge: Some(edge), ..Selector::default() });
        let series = ids.iter().take(MAX_ANALYSED_SERIES).filter_map(|id| {
            let key = self.store.key(*id)?;
            let tags: Vec<_> = key.tags().map(|(name, value)| format!("{name}={value:?}")).collect();
            let name = if tags.is_empty() { String::new() } else { format!("{{{}}}", tags.join(",")) };
            Some(Series {
                metric: key.metric().to_owned(),
                name: format!("{}{name}", key.metric()),
                rows: self.store.read(*id, from, to),
                quantiles: self.store.quantiles(*id, from, to),
            })
        });
        let alerts = self.alert_store.alerts(&AlertFilter {
            edge: Some(edge),
            since: Some(from),
            ..AlertFilter::default()
        });
        Evidence {
            edge_node: edge.to_owned(),
            series: series.collect(),
            omitted: ids.len().saturating_sub(MAX_ANALYSED_SERIES),
            anomalies: alerts.into_iter().filter(|alert| alert.cause == Cause::Anomaly).cloned().collect(),
            thresholds: self.thresholds.clone(),
        }
    }

    /// Analyses the metrics of `edge` over `from..to`. This takes a few milliseconds; while holding a lock, call
    /// [`Monitor::evidence`] instead.
    #[must_use]
    pub fn get_analytics(&self, edge: &str, from: i64, to: i64) -> Analytics {
        self.evidence(edge, from, to).analyse()
    }

    /// Returns an overview of the monitor.
    #[must_use]
    pub fn get_summary(&self, now: i64) -> Summary {
        let mut health_summary = BTreeMap::new();
        let mut total_nodes = 0;
        let mut active_nodes = 0;
        for edge in self.edges.iter() {
            total_nodes += 1;
            let is_active = now.saturating_sub(edge.last_seen) < self.settings.health.silence;
            active_nodes += usize::from(is_active);
            *health_summary.entry(edge.health.status().name()).or_default() += 1;
        }
        let mut recent_alerts = BTreeMap::new();
        let recent = now.saturating_sub(3_600_000_000);
        for alert in
            self.alert_store.alerts(&AlertFilter::default()).iter().filter(|alert| alert.timestamp > recent)
        {
            *recent_alerts.entry(alert.severity.name()).or_default() += 1;
        }
        Summary {
            monitoring_active: self.active,
            total_nodes,
            active_nodes,
            health_summary,
            recent_alerts,
            total_metrics: self.store.status().samples,
            retention_period: self.settings.store.retention as f64 / 1e6,
            anomaly_detection: self.anomaly_detection && self.detectors.is_some(),
            waiting_notifications: self.alert_store.outbox().waiting().len(),
            store: self.store.status(),
        }
    }
}
