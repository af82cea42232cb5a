//! Executes the operations of `EdgeMonitoring` on the host's monitor.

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

use super::operation_inputs::{OperationInputs, micros};
use crate::{
    edge::{
        outputs::{OperationOutputs, failure, format_timestamp, readable, success, to_port_outputs},
        sdk_outputs,
    },
    sdk::OutputForm,
};

/// The maximum number of metrics that a query returns.
const MAX_QUERY_RESULTS: usize = 10_000;

/// Executes the operation that the inputs select.
///
/// # Errors
/// Fails on permanent errors. Temporary failures are reported in the outputs.
pub(super) async fn run(
    monitoring: &Monitoring,
    ports: &Ports,
    form: OutputForm,
    inputs: Inputs,
    cx: &Context,
) -> Result<Outputs> {
    let operation_inputs = OperationInputs::parse(inputs)?;
    let result = match operation_inputs.operation.as_str() {
        "record_metric" => record(monitoring, &operation_inputs),
        "query_metrics" => query(monitoring, &operation_inputs, cx).await,
        "get_health" => {
            let (monitoring, edge) = (monitoring.clone(), operation_inputs.edge().to_owned());
            let health = cx
                .blocking(move || readable(&monitoring.with(|monitor, now| monitor.get_health(now, &edge))));
            health.await.map(|health| success([("health", health)]))
        }
        "get_alerts" => alerts(monitoring, &operation_inputs),
        "get_analytics" => analytics(monitoring, &operation_inputs, cx).await,
        "set_threshold" => set_threshold(monitoring, &operation_inputs),
        "get_summary" => {
            let summary = monitoring.with(|monitor, now| monitor.get_summary(now));
            readable(&summary).map(|summary| success([("summary", summary)]))
        }
        "start_monitor" => start(monitoring, &operation_inputs, cx).await,
        _ => {
            let (monitoring, edge) =
                (monitoring.clone(), operation_inputs.optional_edge().map(str::to_owned));
            cx.blocking(move || Ok(monitoring.unwatch(edge.as_deref()))).await?;
            Ok(success([("monitor_active", false.into())]))
        }
    };
    match result {
        Ok(outputs) if form.is_sdk() => Ok(to_port_outputs(ports, to_sdk_form(outputs, &operation_inputs)?)),
        Ok(outputs) => Ok(to_port_outputs(ports, outputs)),
        // A full series store or an unreadable machine is no reason to fail the run.
        Err(error) if matches!(error.kind(), ErrorKind::Limit | ErrorKind::Unavailable) => {
            Ok(to_port_outputs(ports, failure(&error)))
        }
        Err(error) => Err(error),
    }
}

/// Converts outputs to the SDK's form. In the SDK, each node has its own monitor and settings.
fn to_sdk_form(outputs: OperationOutputs, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let outputs = outputs.into_iter().map(|(name, value)| {
        let value = match name {
            "health" if value.get("status").and_then(Value::as_str) == Some("unknown") => {
                let mut health = value.into_map().unwrap_or_default();
                health.insert("issues", Vec::<Value>::new());
                if inputs.optional_edge().is_none() {
                    health.insert("edge_node", "unknown");
                }
                health.into()
            }
            "analytics" => sdk_outputs::without_fields(value, &["omitted"]),
            "summary" => {
                let summary = sdk_outputs::without_fields(value, &["store", "waiting_notifications"]);
                let mut summary = summary.into_map().unwrap_or_default();
                summary.insert("retention_period", inputs.retention()? as f64 / 1e6);
                summary.insert("anomaly_detection", inputs.anomaly_detection()?);
                summary.into()
            }
            _ => value,
        };
        Ok((name, value))
    });
    outputs.filter(|entry| !matches!(entry, Ok(("truncated", _)))).collect()
}

fn record(monitoring: &Monitoring, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let (metric, value, tags) = (inputs.metric()?, inputs.value()?, inputs.tags()?);
    let series = SeriesKey::new(metric, inputs.edge(), borrow_tags(&tags))?;
    let samples = monitoring.with(|monitor, now| {
        let id = monitor.series(now, &series)?;
        monitor.record(now, id, now, value).map(|()| Aggregate::sample(now, value))
    })?;
    let metric = readable(&MetricValue { series, samples })?;
    Ok(success([("metric_recorded", true.into()), ("metric", metric)]))
}

async fn query(monitoring: &Monitoring, inputs: &OperationInputs, cx: &Context) -> Result<OperationOutputs> {
    let (tags, span) = (inputs.tags()?, inputs.time_range()?);
    let edge = inputs.optional_edge().map(str::to_owned);
    let metric = inputs.optional_metric().map(str::to_owned);
    let monitoring = monitoring.clone();
    // A query over thousands of metrics takes several milliseconds.
    cx.blocking(move || {
        let tags = borrow_tags(&tags);
        let series = Selector { metric: metric.as_deref(), edge: edge.as_deref(), tags: &tags };
        let to = monitoring.now();
        let from = to.saturating_sub(span);
        // Include samples that were recorded in the current microsecond.
        let result = monitoring.query(&Query {
            series,
            from,
            to: to.saturating_add(1),
            step: None,
            limit: MAX_QUERY_RESULTS,
        });
        Ok(success([
            ("metrics", readable(&result.metrics)?),
            ("count", result.count.into()),
            ("truncated", result.truncated.into()),
            ("time_range", value!({"start": (format_timestamp(from)), "end": (format_timestamp(to))})),
        ]))
    })
    .await
}

fn alerts(monitoring: &Monitoring, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let (span, severity, active_only) = (inputs.time_range()?, inputs.severity()?, inputs.active_only()?);
    let alerts: Vec<Alert> = monitoring.with(|monitor, now| {
        let since = Some(now.saturating_sub(span));
        let filter = AlertFilter { edge: inputs.optional_edge(), severity, since, active_only };
        monitor.get_alerts(&filter).into_iter().cloned().collect()
    });
    let active = alerts.iter().filter(|alert| alert.is_active()).count();
    let (count, alerts) = (alerts.len(), readable(&alerts)?);
    Ok(success([("alerts", alerts), ("count", count.into()), ("active_count", active.into())]))
}

async fn analytics(
    monitoring: &Monitoring,
    inputs: &OperationInputs,
    cx: &Context,
) -> Result<OperationOutputs> {
    let span = inputs.time_range()?;
    let (monitoring, edge) = (monitoring.clone(), inputs.edge().to_owned());
    let analytics = cx.blocking(move || {
        let evidence = monitoring
            .with(|monitor, now| monitor.evidence(&edge, now.saturating_sub(span), now.saturating_add(1)));
        readable(&evidence.analyse())
    });
    let analytics = analytics.await?;
    Ok(success([("analytics", analytics)]))
}

fn set_threshold(monitoring: &Monitoring, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let (metric, value) = (inputs.metric_type()?, inputs.threshold()?);
    let severity = inputs.severity()?.unwrap_or(Severity::Warning);
    monitoring.with(|monitor, now| monitor.set_threshold(now, metric, severity, Some(value)))?;
    Ok(success([
        ("threshold_set", true.into()),
        ("metric_type", metric.name().into()),
        ("severity", severity.name().into()),
        ("value", value.into()),
    ]))
}

async fn start(monitoring: &Monitoring, inputs: &OperationInputs, cx: &Context) -> Result<OperationOutputs> {
    let (retention, cooldown) = (inputs.retention()?, inputs.cooldown()?);
    let (interval, detect_anomalies) = (inputs.check_interval()?, inputs.anomaly_detection()?);
    // Validate the name now. Otherwise every later sample would be rejected silently.
    SeriesKey::new("edge", inputs.edge(), [])?;
    let (handle, edge) = (monitoring.clone(), inputs.edge().to_owned());
    cx.blocking(move || handle.watch(&edge, interval)).await?;
    monitoring.with(|monitor, _| {
        monitor.keep_for(retention);
        monitor.expect_every(micros(interval));
        monitor.set_cooldown(cooldown);
        monitor.set_anomaly_detection(detect_anomalies);
    });
    Ok(success([("monitor_active", true.into())]))
}

fn borrow_tags(tags: &[(String, String)]) -> Vec<(&str, &str)> {
    tags.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect()
}
