//! The operations, carried out by the monitor of the host.

use kailash_core::{
    ErrorKind, Result, Value,
    node::{Context, Inputs, Outputs, Ports},
    value,
};
use kailash_edge::monitor::{
    MetricValue, Monitoring, Query, Severity,
    alerts::{Alert, AlertFilter},
    series::{Aggregate, Selector, SeriesKey},
};

use super::given::{Given, micros};
use crate::{
    edge::{
        sdk_outputs,
        told::{Told, done, failed, outputs, readable, time},
    },
    sdk::OutputForm,
};

/// The most metrics that a query gives.
const MOST: usize = 10_000;

/// Carries the operation out that the inputs ask for.
///
/// # Errors
/// What could never be done.
pub(super) async fn run(
    monitoring: &Monitoring,
    ports: &Ports,
    form: OutputForm,
    inputs: Inputs,
    cx: &Context,
) -> Result<Outputs> {
    let given = Given::read(inputs)?;
    let told = match given.operation.as_str() {
        "record_metric" => record(monitoring, &given),
        "query_metrics" => query(monitoring, &given, cx).await,
        "get_health" => {
            let (monitoring, edge) = (monitoring.clone(), given.edge().to_owned());
            let health = cx
                .blocking(move || readable(&monitoring.with(|monitor, now| monitor.get_health(now, &edge))));
            health.await.map(|health| done([("health", health)]))
        }
        "get_alerts" => alerts(monitoring, &given),
        "get_analytics" => analytics(monitoring, &given, cx).await,
        "set_threshold" => set_threshold(monitoring, &given),
        "get_summary" => {
            let summary = monitoring.with(|monitor, now| monitor.get_summary(now));
            readable(&summary).map(|summary| done([("summary", summary)]))
        }
        "start_monitor" => start(monitoring, &given, cx).await,
        _ => {
            let (monitoring, edge) = (monitoring.clone(), given.named_edge().map(str::to_owned));
            cx.blocking(move || Ok(monitoring.unwatch(edge.as_deref()))).await?;
            Ok(done([("monitor_active", false.into())]))
        }
    };
    match told {
        Ok(told) if form.is_sdk() => Ok(outputs(ports, in_sdk_form(told, &given)?)),
        Ok(told) => Ok(outputs(ports, told)),
        // No room for another series, or a machine that does not let itself be read: no reason to end a run.
        Err(error) if matches!(error.kind(), ErrorKind::Limit | ErrorKind::Unavailable) => {
            Ok(outputs(ports, failed(&error)))
        }
        Err(error) => Err(error),
    }
}

/// What an operation tells as the SDK has it: each of its nodes has a monitor with settings of its own.
fn in_sdk_form(told: Told, given: &Given) -> Result<Told> {
    let told = told.into_iter().map(|(name, value)| {
        let value = match name {
            "health" if value.get("status").and_then(Value::as_str) == Some("unknown") => {
                let mut health = value.into_map().unwrap_or_default();
                health.insert("issues", Vec::<Value>::new());
                if given.named_edge().is_none() {
                    health.insert("edge_node", "unknown");
                }
                health.into()
            }
            "analytics" => sdk_outputs::without(value, &["omitted"]),
            "summary" => {
                let summary = sdk_outputs::without(value, &["store", "waiting_notifications"]);
                let mut summary = summary.into_map().unwrap_or_default();
                summary.insert("retention_period", given.retention()? as f64 / 1e6);
                summary.insert("anomaly_detection", given.anomaly_detection()?);
                summary.into()
            }
            _ => value,
        };
        Ok((name, value))
    });
    told.filter(|told| !matches!(told, Ok(("truncated", _)))).collect()
}

fn record(monitoring: &Monitoring, given: &Given) -> Result<Told> {
    let (metric, value, tags) = (given.metric()?, given.value()?, given.tags()?);
    let series = SeriesKey::new(metric, given.edge(), borrowed(&tags))?;
    let samples = monitoring.with(|monitor, now| {
        let id = monitor.series(now, &series)?;
        monitor.record(now, id, now, value).map(|()| Aggregate::sample(now, value))
    })?;
    let metric = readable(&MetricValue { series, samples })?;
    Ok(done([("metric_recorded", true.into()), ("metric", metric)]))
}

async fn query(monitoring: &Monitoring, given: &Given, cx: &Context) -> Result<Told> {
    let (tags, span) = (given.tags()?, given.time_range()?);
    let edge = given.named_edge().map(str::to_owned);
    let metric = given.named_metric().map(str::to_owned);
    let monitoring = monitoring.clone();
    // Thousands of metrics take some milliseconds.
    cx.blocking(move || {
        let tags = borrowed(&tags);
        let series = Selector { metric: metric.as_deref(), edge: edge.as_deref(), tags: &tags };
        let to = monitoring.now();
        let from = to.saturating_sub(span);
        // What came in this very microsecond is among them.
        let found =
            monitoring.query(&Query { series, from, to: to.saturating_add(1), step: None, limit: MOST });
        Ok(done([
            ("metrics", readable(&found.metrics)?),
            ("count", found.count.into()),
            ("truncated", found.truncated.into()),
            ("time_range", value!({"start": (time(from)), "end": (time(to))})),
        ]))
    })
    .await
}

fn alerts(monitoring: &Monitoring, given: &Given) -> Result<Told> {
    let (span, severity, active_only) = (given.time_range()?, given.severity()?, given.active_only()?);
    let alerts: Vec<Alert> = monitoring.with(|monitor, now| {
        let since = Some(now.saturating_sub(span));
        let asked = AlertFilter { edge: given.named_edge(), severity, since, active_only };
        monitor.get_alerts(&asked).into_iter().cloned().collect()
    });
    let active = alerts.iter().filter(|alert| alert.is_active()).count();
    let (count, alerts) = (alerts.len(), readable(&alerts)?);
    Ok(done([("alerts", alerts), ("count", count.into()), ("active_count", active.into())]))
}

async fn analytics(monitoring: &Monitoring, given: &Given, cx: &Context) -> Result<Told> {
    let span = given.time_range()?;
    let (monitoring, edge) = (monitoring.clone(), given.edge().to_owned());
    let analytics = cx.blocking(move || {
        let evidence = monitoring
            .with(|monitor, now| monitor.evidence(&edge, now.saturating_sub(span), now.saturating_add(1)));
        readable(&evidence.analyse())
    });
    let analytics = analytics.await?;
    Ok(done([("analytics", analytics)]))
}

fn set_threshold(monitoring: &Monitoring, given: &Given) -> Result<Told> {
    let (metric, value) = (given.metric_type()?, given.threshold()?);
    let severity = given.severity()?.unwrap_or(Severity::Warning);
    monitoring.with(|monitor, now| monitor.set_threshold(now, metric, severity, Some(value)))?;
    Ok(done([
        ("threshold_set", true.into()),
        ("metric_type", metric.name().into()),
        ("severity", severity.name().into()),
        ("value", value.into()),
    ]))
}

async fn start(monitoring: &Monitoring, given: &Given, cx: &Context) -> Result<Told> {
    let (retention, cooldown) = (given.retention()?, given.cooldown()?);
    let (interval, detects) = (given.check_interval()?, given.anomaly_detection()?);
    // Under a name that no series can have, every reading would be refused later and nobody would hear of it.
    SeriesKey::new("edge", given.edge(), [])?;
    let (watched, edge) = (monitoring.clone(), given.edge().to_owned());
    cx.blocking(move || watched.watch(&edge, interval)).await?;
    monitoring.with(|monitor, _| {
        monitor.keep_for(retention);
        monitor.expect_every(micros(interval));
        monitor.set_cooldown(cooldown);
        monitor.set_anomaly_detection(detects);
    });
    Ok(done([("monitor_active", true.into())]))
}

fn borrowed(tags: &[(String, String)]) -> Vec<(&str, &str)> {
    tags.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}
