//! The alert record, as it appears in results.

use std::collections::BTreeMap;

use kailash_core::exec::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::monitor::{Severity, series::SeriesKey};

/// A condition that needs an operator's attention. Times are microseconds since the epoch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Alert", description = "A condition that needs an operator's attention.")]
pub struct Alert {
    /// The id; later alerts have higher ids.
    #[schemars(range(min = 1))]
    pub alert_id: u64,
    /// When the alert was raised.
    #[schemars(with = "Timestamp")]
    pub timestamp: i64,
    /// The affected edge.
    pub edge_node: String,
    /// The severity.
    pub severity: Severity,
    /// The metric name.
    pub metric_type: String,
    /// Human-readable description.
    pub message: String,
    /// The latest value.
    pub current_value: f64,
    /// The breached threshold; `None` for an anomaly, and for a fault such as a failed run.
    pub threshold: Option<f64>,
    /// The tags of the series.
    pub tags: BTreeMap<String, String>,
    /// The cause.
    pub cause: Cause,
    /// Number of samples that triggered this alert.
    pub occurrences: u64,
    /// Arrival time of the latest such sample.
    #[schemars(with = "Timestamp")]
    pub updated: i64,
    /// When the alert was acknowledged.
    #[schemars(with = "Option<Timestamp>")]
    pub acknowledged: Option<i64>,
    /// When and why the alert was resolved.
    pub resolved: Option<AlertResolution>,
    /// Whether a notification was queued.
    pub notified: bool,
}

/// The cause of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A value breached a threshold.
    Threshold,
    /// A value that is unusual for its series.
    Anomaly,
}

/// The time and reason of an alert's resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlertResolution {
    /// When the alert was resolved.
    #[schemars(with = "Timestamp")]
    pub at: i64,
    /// Why the alert was resolved.
    pub reason: Resolution,
}

/// Why an alert was resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    /// The values have recovered.
    Recovered,
    /// The series stopped reporting, so its state is unknown.
    Silent,
}

impl Alert {
    /// Returns whether the alert is unresolved.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.resolved.is_none()
    }

    /// Returns the key of the alert's series; `None` if a deserialized alert has invalid names.
    pub(crate) fn series(&self) -> Option<SeriesKey> {
        let tags = self.tags.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        SeriesKey::new(&self.metric_type, &self.edge_node, tags).ok()
    }
}
