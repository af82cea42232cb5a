//! What a monitor answers, by the names that results have.

use std::collections::BTreeMap;

use serde::{Serialize, Serializer, ser::SerializeStruct};

use super::{
    Monitor,
    alerts::{Alert, Asked, Cause},
    analytics::{Analytics, Evidence, Series},
    health::HealthStatus,
    series::{Aggregate, Selector, SeriesId, SeriesKey, StoreStatus, steps},
};

/// How far back the figures of [`Health`] go, in microseconds.
const LATELY: i64 = 300_000_000;

/// The most series of an edge that are analysed.
const ANALYSED: usize = 64;

/// The most series of an edge that [`Lately`] sums up.
const SHOWN: usize = 1000;

/// The most reasons that health gives.
const REASONS: usize = 20;

/// How many series are read at a time.
const FEW: usize = 8;

/// A question for samples.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// Of which series.
    pub series: Selector<'a>,
    /// From this time on, in microseconds since the epoch.
    pub from: i64,
    /// Up to before this time.
    pub to: i64,
    /// Summed up in steps of so many microseconds; none for samples as they are kept.
    pub step: Option<i64>,
    /// The most answers; the latest count.
    pub limit: usize,
}

/// A value of a series, or of several summed up.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricValue {
    /// The series.
    pub series: SeriesKey,
    /// The samples.
    pub samples: Aggregate,
}

impl Serialize for MetricValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let single = self.samples.count == 1;
        let mut fields = serializer.serialize_struct("metric", if single { 5 } else { 8 })?;
        fields.serialize_field("timestamp", &self.samples.at)?;
        fields.serialize_field("edge_node", self.series.edge())?;
        fields.serialize_field("metric_type", self.series.metric())?;
        fields.serialize_field("value", &self.samples.mean())?;
        fields.serialize_field("tags", &self.series.tags().collect::<BTreeMap<_, _>>())?;
        if !single {
            fields.serialize_field("count", &self.samples.count)?;
            fields.serialize_field("min", &self.samples.min)?;
            fields.serialize_field("max", &self.samples.max)?;
        }
        fields.end()
    }
}

/// The samples asked for.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Metrics {
    /// By time.
    pub metrics: Vec<MetricValue>,
    /// How many these are.
    pub count: usize,
    /// Whether there are earlier ones beyond the limit.
    pub truncated: bool,
}

/// How an edge is.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Health {
    /// The edge.
    pub edge_node: String,
    /// In a word.
    pub status: HealthStatus,
    /// Since when; none if nothing was ever heard.
    pub since: Option<i64>,
    /// When this was found.
    pub last_check: i64,
    /// How long ago its first sample came, in seconds.
    pub uptime_seconds: f64,
    /// Its metrics in the last five minutes.
    pub metrics_summary: BTreeMap<String, Lately>,
    /// The reasons, the worst first.
    pub issues: Vec<String>,
}

/// A metric in the last minutes, over its series; of an edge with more than a thousand over the first.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Lately {
    /// The latest value.
    pub current: f64,
    /// The mean.
    pub avg: f64,
    /// The lowest.
    pub min: f64,
    /// The highest.
    pub max: f64,
}

/// Everything in a few figures.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Summary {
    /// Whether it checks regularly.
    pub monitoring_active: bool,
    /// How many edges are known.
    pub total_nodes: usize,
    /// How many were heard lately.
    pub active_nodes: usize,
    /// How many are in which state.
    pub health_summary: BTreeMap<&'static str, usize>,
    /// How many alerts of the last hour, by severity.
    pub recent_alerts: BTreeMap<&'static str, usize>,
    /// How many samples were taken since the start.
    pub total_metrics: u64,
    /// How long samples are kept, in seconds.
    pub retention_period: f64,
    /// Whether unusual values are looked for.
    pub anomaly_detection: bool,
    /// How many notices wait to be delivered.
    pub waiting_notifications: usize,
    /// The store's own figures.
    pub store: StoreStatus,
}

/// Puts together what `read` gives of a few of the series `ids` at a time.
pub(super) fn gather(
    query: &Query<'_>,
    ids: &[SeriesId],
    mut read: impl FnMut(&[SeriesId]) -> Vec<MetricValue>,
) -> Metrics {
    let mut metrics: Vec<MetricValue> = Vec::new();
    let mut truncated = false;
    let mut cut = |metrics: &mut Vec<MetricValue>| {
        metrics.sort_by_key(|value| value.samples.at);
        let extra = metrics.len().saturating_sub(query.limit);
        metrics.drain(..extra);
        truncated |= extra > 0;
    };
    for few in ids.chunks(FEW) {
        metrics.extend(read(few));
        // Never much more than was asked for at a time.
        if metrics.len() / 2 > query.limit.max(1024) {
            cut(&mut metrics);
        }
    }
    cut(&mut metrics);
    Metrics { count: metrics.len(), metrics, truncated }
}

impl Monitor {
    /// The samples asked for.
    #[must_use]
    pub fn query_metrics(&self, query: &Query<'_>) -> Metrics {
        gather(query, &self.store.select(&query.series), |few| self.samples(few, query))
    }

    /// What `query` asks of the series `ids`, one after the other.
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

    /// How `edge` is; unknown if nothing was heard of it.
    pub fn get_health(&mut self, now: i64, edge: &str) -> Health {
        let mut health = Health {
            edge_node: edge.to_owned(),
            status: HealthStatus::Unknown,
            since: None,
            last_check: now,
            uptime_seconds: 0.0,
            metrics_summary: self.lately(now, edge),
            issues: Vec::new(),
        };
        if let Some(edge) = self.edges.named_mut(edge) {
            edge.assess(now, &self.settings.health);
            health.status = edge.machine.status();
            health.since = Some(edge.machine.since());
            health.uptime_seconds = now.saturating_sub(edge.first).max(0) as f64 / 1e6;
            if edge.machine.flaps() {
                health.issues.push("the state changes all the time".to_owned());
            }
            let mut findings: Vec<_> = edge.findings.iter().collect();
            findings.sort_by_key(|(_, grade)| std::cmp::Reverse(**grade));
            health.issues.extend(findings.iter().take(REASONS).filter_map(|(id, grade)| {
                let (watch, key) = (self.watches.get(**id)?, self.store.key(**id)?);
                let (Some(metric), Some(severity)) = (watch.metric, **grade) else {
                    return Some(format!("{} is unusual", key.metric()));
                };
                let threshold = self.thresholds.get(metric, severity);
                Some(super::judge::beyond(metric, key, severity, watch.value, threshold))
            }));
        }
        if health.status == HealthStatus::Unknown {
            health.issues.insert(0, "no metrics came lately".to_owned());
        }
        health
    }

    fn lately(&self, now: i64, edge: &str) -> BTreeMap<String, Lately> {
        let mut metrics: BTreeMap<String, Aggregate> = BTreeMap::new();
        for id in
            self.store.select(&Selector { edge: Some(edge), ..Selector::default() }).into_iter().take(SHOWN)
        {
            let Some(key) = self.store.key(id) else { continue };
            for row in self.store.read(id, now.saturating_sub(LATELY), i64::MAX) {
                match metrics.get_mut(key.metric()) {
                    Some(all) => {
                        let (latest, last) =
                            if row.at >= all.at { (row.at, row.last) } else { (all.at, all.last) };
                        all.merge(&row);
                        (all.at, all.last) = (latest, last);
                    }
                    None => drop(metrics.insert(key.metric().to_owned(), row)),
                }
            }
        }
        let lately =
            |all: Aggregate| Lately { current: all.last, avg: all.mean(), min: all.min, max: all.max };
        metrics.into_iter().map(|(metric, all)| (metric, lately(all))).collect()
    }

    /// The alerts asked for, the latest first.
    #[must_use]
    pub fn get_alerts(&self, asked: &Asked<'_>) -> Vec<&Alert> {
        self.book.alerts(asked)
    }

    /// What is needed to analyse `edge` from `from` up to before `to`. [`Evidence::analyse`] needs no lock any more.
    #[must_use]
    pub fn evidence(&self, edge: &str, from: i64, to: i64) -> Evidence {
        let ids = self.store.select(&Selector { edge: Some(edge), ..Selector::default() });
        let series = ids.iter().take(ANALYSED).filter_map(|id| {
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
        let alerts = self.book.alerts(&Asked { edge: Some(edge), since: Some(from), ..Asked::default() });
        Evidence {
            edge_node: edge.to_owned(),
            series: series.collect(),
            omitted: ids.len().saturating_sub(ANALYSED),
            anomalies: alerts.into_iter().filter(|alert| alert.cause == Cause::Anomaly).cloned().collect(),
            thresholds: self.thresholds.clone(),
        }
    }

    /// What the metrics of `edge` say from `from` up to before `to`. It takes some milliseconds: behind a lock take
    /// [`Monitor::evidence`].
    #[must_use]
    pub fn get_analytics(&self, edge: &str, from: i64, to: i64) -> Analytics {
        self.evidence(edge, from, to).analyse()
    }

    /// Everything in a few figures.
    #[must_use]
    pub fn get_summary(&self, now: i64) -> Summary {
        let mut health_summary = BTreeMap::new();
        let (mut total_nodes, mut active_nodes) = (0, 0);
        for edge in self.edges.iter() {
            total_nodes += 1;
            let lately = now.saturating_sub(edge.heard) < self.settings.health.silence;
            active_nodes += usize::from(lately);
            *health_summary.entry(edge.machine.status().name()).or_default() += 1;
        }
        let mut recent_alerts = BTreeMap::new();
        let recent = now.saturating_sub(3_600_000_000);
        for alert in self.book.alerts(&Asked::default()).iter().filter(|alert| alert.timestamp > recent) {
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
            anomaly_detection: self.detects && self.detectors.is_some(),
            waiting_notifications: self.book.outbox().waiting().len(),
            store: self.store.status(),
        }
    }
}
