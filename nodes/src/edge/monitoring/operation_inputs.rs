//! The inputs of `EdgeMonitoring`, validated when an operation reads them.

use std::time::Duration;

use kailash_core::{Error, Result, Text, Value, node::Inputs};
use kailash_edge::monitor::{LOCAL, MetricType, Severity};

use crate::{operation, seconds::seconds};

const OPERATION: usize = 0;
const EDGE_NODE: usize = 1;
const METRIC_TYPE: usize = 2;
const VALUE: usize = 3;
const TAGS: usize = 4;
const TIME_RANGE: usize = 5;
const SEVERITY: usize = 6;
const ACTIVE_ONLY: usize = 7;
const THRESHOLD_VALUE: usize = 8;
const RETENTION_PERIOD: usize = 9;
const ALERT_COOLDOWN: usize = 10;
const CHECK_INTERVAL: usize = 11;
const ANOMALY_DETECTION: usize = 12;

/// The supported operations, separated by spaces.
const OPERATIONS: &str = "record_metric query_metrics get_health get_alerts get_analytics set_threshold get_summary \
                          start_monitor stop_monitor";

/// Rejects an unknown operation.
pub(super) fn validate_operation(name: &str) -> Result<()> {
    operation::validate("monitoring.operation", name, OPERATIONS)
}

/// The inputs of an operation. All validation errors are of kind `Invalid`.
pub(super) struct OperationInputs {
    pub(super) operation: Text,
    inputs: Inputs,
}

impl OperationInputs {
    pub(super) fn parse(mut inputs: Inputs) -> Result<Self> {
        let operation = inputs.text(OPERATION)?;
        validate_operation(&operation)?;
        Ok(Self { operation, inputs })
    }

    /// Returns the edge, if the inputs name one.
    pub(super) fn optional_edge(&self) -> Option<&str> {
        self.text(EDGE_NODE)
    }

    pub(super) fn edge(&self) -> &str {
        self.optional_edge().unwrap_or(LOCAL)
    }

    /// Returns the metric, if the inputs name one.
    pub(super) fn optional_metric(&self) -> Option<&str> {
        self.text(METRIC_TYPE)
    }

    pub(super) fn metric(&self) -> Result<&str> {
        self.optional_metric()
            .ok_or_else(|| self.missing_input("metric_type", "name the metric, such as latency"))
    }

    /// Returns the metric, which must be one that supports thresholds.
    pub(super) fn metric_type(&self) -> Result<MetricType> {
        let name = self.metric()?;
        MetricType::from_name(name).ok_or_else(|| {
            Error::invalid("monitoring.metric", format!("metric `{name}` has no thresholds"))
                .at("metric_type")
                .with_hint(format!("one of: {}", MetricType::ALL.map(MetricType::name).join(" ")))
        })
    }

    pub(super) fn value(&self) -> Result<f64> {
        self.finite_number(VALUE, "value")
    }

    pub(super) fn threshold(&self) -> Result<f64> {
        self.finite_number(THRESHOLD_VALUE, "threshold_value")
    }

    /// Returns the severity, if the inputs name one.
    pub(super) fn severity(&self) -> Result<Option<Severity>> {
        let Some(name) = self.text(SEVERITY) else { return Ok(None) };
        Severity::from_name(name).map(Some).ok_or_else(|| {
            Error::invalid("monitoring.severity", format!("unknown severity `{name}`"))
                .at("severity")
                .with_hint(format!("one of: {}", Severity::ALL.map(Severity::name).join(" ")))
        })
    }

    /// Returns the tags, with their values as text.
    pub(super) fn tags(&self) -> Result<Vec<(String, String)>> {
        let tags = self.inputs.get(TAGS).and_then(Value::as_map).into_iter().flatten();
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

    pub(super) fn active_only(&self) -> Result<bool> {
        Ok(self.inputs.bool(ACTIVE_ONLY)?.unwrap_or(false))
    }

    pub(super) fn anomaly_detection(&self) -> Result<bool> {
        Ok(self.inputs.bool(ANOMALY_DETECTION)?.unwrap_or(true))
    }

    /// Returns the length of the query window, in microseconds.
    pub(super) fn time_range(&self) -> Result<i64> {
        self.duration(TIME_RANGE, "time_range_minutes", 60.0).map(micros)
    }

    /// Returns the retention period of metrics, in microseconds.
    pub(super) fn retention(&self) -> Result<i64> {
        self.duration(RETENTION_PERIOD, "retention_period", 1.0).map(micros)
    }

    /// Returns the cooldown between notifications, in microseconds; 0 disables it.
    pub(super) fn cooldown(&self) -> Result<i64> {
        if self.inputs.number(ALERT_COOLDOWN)? == Some(0.0) {
            return Ok(0);
        }
        self.duration(ALERT_COOLDOWN, "alert_cooldown", 1.0).map(micros)
    }

    pub(super) fn check_interval(&self) -> Result<Duration> {
        self.duration(CHECK_INTERVAL, "health_check_interval", 1.0)
    }

    fn text(&self, index: usize) -> Option<&str> {
        self.inputs.get(index).and_then(Value::as_str)
    }

    /// Reads a duration from an input whose unit is `unit` seconds. The duration is capped at one year.
    fn duration(&self, index: usize, name: &str, unit: f64) -> Result<Duration> {
        let number = self.inputs.number(index)?.unwrap_or_default();
        seconds(number * unit).map_err(|error| error.at(name).with_hint("use a number greater than 0"))
    }

    fn finite_number(&self, index: usize, name: &str) -> Result<f64> {
        let number =
            self.inputs.number(index)?.ok_or_else(|| self.missing_input(name, "set it to a number"))?;
        if number.is_finite() {
            return Ok(number);
        }
        let message = format!("{number} is not a finite number");
        Err(Error::invalid("monitoring.value", message).at(name).with_hint("use a finite number"))
    }

    fn missing_input(&self, name: &str, hint: &str) -> Error {
        let message = format!("operation `{}` needs `{name}`", self.operation);
        Error::invalid("monitoring.input", message).at(name).with_hint(hint)
    }
}

/// Converts a duration to microseconds.
pub(super) fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}
