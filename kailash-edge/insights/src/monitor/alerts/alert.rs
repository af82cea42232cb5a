//! One alert, with the names that results have.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::monitor::{Severity, series::SeriesKey};

/// Something that a person should know of. Times are microseconds since the epoch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Alert {
    /// Its number; later ones are higher.
    pub alert_id: u64,
    /// When it was raised.
    pub timestamp: i64,
    /// Where it was measured.
    pub edge_node: String,
    /// How bad it is.
    pub severity: Severity,
    /// What was measured.
    pub metric_type: String,
    /// What happened, for a person.
    pub message: String,
    /// The latest value.
    pub current_value: f64,
    /// The threshold that was reached; none for an anomaly.
    pub threshold: Option<f64>,
    /// The tags of the series.
    pub tags: BTreeMap<String, String>,
    /// What raised it.
    pub cause: Cause,
    /// How many samples were as bad.
    pub occurrences: u64,
    /// When the latest of them came.
    pub updated: i64,
    /// When somebody took it over.
    pub acknowledged: Option<i64>,
    /// Its end.
    pub resolved: Option<Resolved>,
    /// Whether a notice went out.
    pub notified: bool,
}

/// What raises an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A value beyond a threshold.
    Threshold,
    /// A value that is unusual for its series.
    Anomaly,
}

/// The end of an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolved {
    /// When.
    pub at: i64,
    /// Why.
    pub reason: Resolution,
}

/// Why an alert ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    /// The values are better again.
    Recovered,
    /// No more values come: nobody knows.
    Silent,
}

impl Alert {
    /// Whether it still holds.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.resolved.is_none()
    }

    /// The series that it is about; none if the names are none, as they came from elsewhere.
    pub(crate) fn series(&self) -> Option<SeriesKey> {
        let tags = self.tags.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        SeriesKey::new(&self.metric_type, &self.edge_node, tags).ok()
    }
}
