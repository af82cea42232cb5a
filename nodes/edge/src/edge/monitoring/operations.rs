//! Executes the operations of `EdgeMonitoring` on the host's monitor.

use kailash_core::{Error, ErrorKind, Result, Value, node::Context, value};
use kailash_edge::monitor::{
    Comparison, LOCAL, Measurement, MetricValue, Monitoring, Query, Severity, Threshold,
    alerts::{Alert, AlertFilter},
    series::{Aggregate, Selector, SeriesKey},
};

use crate::edge::{
    operation_inputs::{InputErrorCodes, OperationInputs, micros},
    operation_set::OperationSet,
    outputs::{OperationOutputs, failure, format_timestamp, readable, success},
    sdk_outputs,
};

pub(super) const OPERATIONS: OperationSet = OperationSet {
    names: "record_metric query_metrics get_health get_alerts get_analytics set_threshold get_summary \
            start_monitor stop_monitor",
    service: "monitoring",
    codes: &InputErrorCodes {
        not_finite: "monitoring.value",
        ..InputErrorCodes::new("monitoring.operation", "monitoring.input")
    },
};

/// The maximum number of metrics that a query returns.
const MAX_QUERY_RESULTS: usize = 10_000;

/// Executes the operation that the inputs select.
///
/// # Errors
/// Fails on permanent errors. Temporary failures are reported in the outputs.
pub(super) async fn run(
    monitoring: Monitoring,
    inputs: OperationInputs,
    cx: Context,
) -> Result<OperationOutputs> {
    let result = match inputs.operation.as_str() {
        "record_metric" => record(&monitoring, &inputs),
        // Only a reader of `truncated` handles too many results, so that error becomes no report.
        "query_metrics" => Ok(query(&monitoring, &inputs, &cx).await?),
        "get_health" => {
            let edge = edge_name(&inputs).to_owned();
            let health = cx
                .blocking(move || readable(&monitoring.with(|monitor, now| monitor.get_health(now, &edge))));
            health.await.map(|health| success([("health", health)]))
        }
        "get_alerts" => alerts(&monitoring, &inputs),
        "get_analytics" => analytics(&monitoring, &inputs, &cx).await,
        "set_threshold" => set_threshold(&monitoring, &inputs),
        "get_summary" => {
            let summary = monitoring.with(|monitor, now| monitor.get_summary(now));
            readable(&summary).map(|summary| success([("summary", summary)]))
        }
        "start_monitor" => start(&monitoring, &inputs, &cx).await,
        _ => {
            let edge = inputs.text("edge_node").map(str::to_owned);
            cx.blocking(move || Ok(monitoring.unwatch(edge.as_deref()))).await?;
            Ok(success([("monitor_active", false.into())]))
        }
    };
    match result {
        Ok(outputs) if inputs.form.is_sdk() => to_sdk_form(outputs, &inputs),
        // A full series store or an unreadable machine is no reason to fail the run.
        Err(error) if matches!(error.kind(), ErrorKind::Limit | ErrorKind::Unavailable) => {
            Ok(failure(&error))
        }
        result => result,
    }
}

/// Converts outputs to the SDK's form. In the SDK, each node has its own monitor and settings.
fn to_sdk_form(outputs: OperationOutputs, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let outputs = outputs.into_iter().map(|(name, value)| {
        let value = match name {
            "health" if value.get("status").and_then(Value::as_str) == Some("unknown") => {
                let mut health = value.into_map().unwrap_or_default();
                health.insert("issues", Vec::<Value>::new());
                if inputs.text("edge_node").is_none() {
                    health.insert("edge_node", "unknown");
                }
                health.into()
            }
            "analytics" => sdk_outputs::without_fields(value, &["omitted"]),
            "summary" => {
                let summary = sdk_outputs::without_fields(value, &["store", "waiting_notifications"]);
                let mut summary = summary.into_map().unwrap_or_default();
                summary.insert("retention_period", retention(inputs)? as f64 / 1e6);
                summary.insert("anomaly_detection", inputs.is_enabled("anomaly_detection"));
                summary.into()
            }
            _ => value,
        };
        Ok((name, value))
    });
    outputs.filter(|entry| !matches!(entry, Ok(("truncated", _)))).collect()
}

fn record(monitoring: &Monitoring, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let metric = metric_name(inputs)?;
    let value = inputs.required_number("value")?;
    let tags = parse_tags(inputs)?;
    let tags = borrow_tags(&tags);
    let edge_node = edge_name(inputs);
    let series = SeriesKey::new(metric, edge_node, tags.iter().copied())?;

    let measurement = Measurement { edge_node, metric, tags: &tags, value, at: None };
    let samples = monitoring.with(|monitor, now| {
        monitor.record_exported(now, &measurement).map(|()| Aggregate::sample(now, value))
    })?;
    let metric = readable(&MetricValue { series, samples })?;
    Ok(success([("metric_recorded", true.into()), ("metric", metric)]))
}

async fn query(monitoring: &Monitoring, inputs: &OperationInputs, cx: &Context) -> Result<OperationOutputs> {
    let tags = parse_tags(inputs)?;
    let span = time_range(inputs)?;
    let edge = inputs.text("edge_node").map(str::to_owned);
    let metric = inputs.text("metric_type").map(str::to_owned);
    let monitoring = monitoring.clone();
    let may_truncate = !cx.is_unread("truncated");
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
        if result.truncated && !may_truncate {
            let message = format!("the query has more than {MAX_QUERY_RESULTS} results");
            let hint = "narrow it, or read the output `truncated` to get the latest results";
            return Err(Error::new(ErrorKind::Limit, "monitoring.truncated", message).with_hint(hint));
        }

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
    let span = time_range(inputs)?;
    let severity = parse_severity(inputs)?;
    let active_only = inputs.flag("active_only").unwrap_or(false);
    let alerts: Vec<Alert> = monitoring.with(|monitor, now| {
        let since = Some(now.saturating_sub(span));
        let filter = AlertFilter { edge: inputs.text("edge_node"), severity, since, active_only };
        monitor.get_alerts(&filter).into_iter().cloned().collect()
    });
    let active = alerts.iter().filter(|alert| alert.is_active()).count();
    let count = alerts.len();
    let alerts = readable(&alerts)?;
    Ok(success([("alerts", alerts), ("count", count.into()), ("active_count", active.into())]))
}

async fn analytics(
    monitoring: &Monitoring,
    inputs: &OperationInputs,
    cx: &Context,
) -> Result<OperationOutputs> {
    let span = time_range(inputs)?;
    let monitoring = monitoring.clone();
    let edge = edge_name(inputs).to_owned();
    let analytics = cx.blocking(move || {
        let evidence = monitoring
            .with(|monitor, now| monitor.evidence(&edge, now.saturating_sub(span), now.saturating_add(1)));
        readable(&evidence.analyse())
    });
    let analytics = analytics.await?;
    Ok(success([("analytics", analytics)]))
}

fn set_threshold(monitoring: &Monitoring, inputs: &OperationInputs) -> Result<OperationOutputs> {
    let metric = threshold_metric(inputs)?;
    let value = inputs.required_number("threshold_value")?;
    let severity = parse_severity(inputs)?.unwrap_or(Severity::Warning);
    let comparison = parse_comparison(inputs, metric)?;
    monitoring.set_threshold(metric, Threshold::new(comparison, value).with_severity(severity))?;
    Ok(success([
        ("threshold_set", true.into()),
        ("metric_type", metric.into()),
        ("severity", severity.name().into()),
        ("value", value.into()),
    ]))
}

async fn start(monitoring: &Monitoring, inputs: &OperationInputs, cx: &Context) -> Result<OperationOutputs> {
    let retention = retention(inputs)?;
    let cooldown = cooldown(inputs)?;
    let interval = inputs.seconds("health_check_interval")?;
    let detect_anomalies = inputs.is_enabled("anomaly_detection");
    // Validate the name now. Otherwise every later sample would be rejected silently.
    SeriesKey::new("edge", edge_name(inputs), [])?;
    let handle = monitoring.clone();
    let edge = edge_name(inputs).to_owned();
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

fn edge_name(inputs: &OperationInputs) -> &str {
    inputs.text("edge_node").unwrap_or(LOCAL)
}

fn metric_name(inputs: &OperationInputs) -> Result<&str> {
    inputs.required_text("metric_type", "name the metric, such as latency")
}

/// Returns the metric of a threshold, which must be a name that a series can have.
fn threshold_metric(inputs: &OperationInputs) -> Result<&str> {
    let name = metric_name(inputs)?;
    if let Err(reason) = SeriesKey::new(name, "", []) {
        let error = Error::invalid("monitoring.metric", reason.to_string()).at("metric_type");
        return Err(error.with_hint("use a name such as queue_depth"));
    }
    Ok(name)
}

fn parse_comparison(inputs: &OperationInputs, metric: &str) -> Result<Comparison> {
    match inputs.text("comparison") {
        None => Ok(Comparison::usual_for(metric)),
        Some("at_least") => Ok(Comparison::AtLeast),
        Some("at_most") => Ok(Comparison::AtMost),
        Some(other) => Err(Error::invalid("monitoring.comparison", format!("unknown comparison `{other}`"))
            .at("comparison")
            .with_hint("one of: at_least at_most")),
    }
}

/// Returns the severity, if the inputs name one.
fn parse_severity(inputs: &OperationInputs) -> Result<Option<Severity>> {
    let Some(name) = inputs.text("severity") else { return Ok(None) };
    Severity::from_name(name).map(Some).ok_or_else(|| {
        Error::invalid("monitoring.severity", format!("unknown severity `{name}`"))
            .at("severity")
            .with_hint(format!("one of: {}", Severity::ALL.map(Severity::name).join(" ")))
    })
}

/// Returns the tags, with their values as text.
fn parse_tags(inputs: &OperationInputs) -> Result<Vec<(String, String)>> {
    let tags = inputs.get("tags").and_then(Value::as_map).into_iter().flatten();
    let tags = tags.filter(|(_, value)| !value.is_null()).map(|(name, value)| {
        let text = match value {
            Value::Str(text) => text.as_str().to_owned(),
            Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => value.to_json()?,
            other => {
                let message = format!("tag `{name}` cannot be {}", other.kind());
                return Err(Error::invalid("monitoring.tag", message)
                    .at("tags")
                    .with_hint("a tag must be text, a number or a boolean"));
            }
        };
        Ok((name.as_str().to_owned(), text))
    });
    tags.collect()
}

/// Returns the length of the query window, in microseconds.
fn time_range(inputs: &OperationInputs) -> Result<i64> {
    inputs.minutes("time_range_minutes").map(micros)
}

/// Returns the retention period of metrics, in microseconds.
fn retention(inputs: &OperationInputs) -> Result<i64> {
    inputs.seconds("retention_period").map(micros)
}

/// Returns the cooldown between notifications, in microseconds; 0 disables it.
fn cooldown(inputs: &OperationInputs) -> Result<i64> {
    if inputs.number("alert_cooldown") == Some(0.0) {
        return Ok(0);
    }
    inputs.seconds("alert_cooldown").map(micros)
}
