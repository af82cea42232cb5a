//! The statistics of calls by function and host. Listings, Prometheus and the gates of rollouts all read these.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Text, exec::Timestamp, locks::MutexExt};
use serde::{Deserialize, Serialize};

use crate::CallStats;

pub(crate) type SharedStats = Arc<Mutex<CallStats>>;

/// A call that ran outside a [`FunctionRuntime`](crate::FunctionRuntime), which counts its own calls.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InvocationRecord {
    /// The function.
    pub function_id: Text,
    /// The host.
    pub node_id: Text,
    /// How long the call took.
    pub duration_ms: f64,
    /// Whether it succeeded.
    pub success: bool,
    /// When it ended.
    pub timestamp: Timestamp,
    /// Why it failed, or empty.
    pub error: Text,
}

impl InvocationRecord {
    /// Creates a record without an error message.
    pub fn new(
        function_id: impl Into<Text>,
        node_id: impl Into<Text>,
        duration_ms: f64,
        success: bool,
        timestamp: Timestamp,
    ) -> Self {
        let function_id = function_id.into();
        let node_id = node_id.into();
        Self { function_id, node_id, duration_ms, success, timestamp, error: Text::default() }
    }
}

/// One series of [`CallStats`] for each function on each host. Clones share the series.
#[derive(Clone, Debug, Default)]
pub struct CallMetrics(Arc<Mutex<BTreeMap<(Text, Text), SharedStats>>>);

impl CallMetrics {
    /// Counts a call.
    pub fn record(&self, record: &InvocationRecord) {
        let key = (record.function_id.clone(), record.node_id.clone());
        let duration = Duration::try_from_secs_f64(record.duration_ms / 1000.0).unwrap_or_default();
        self.0.locked().entry(key).or_default().locked().record(duration, record.success);
    }

    /// Returns the sum of the series that match; `None` matches every function or host.
    #[must_use]
    pub fn stats(&self, function: Option<&str>, host: Option<&str>) -> CallStats {
        let matches = |filter: Option<&str>, name: &Text| filter.is_none_or(|filter| filter == name.as_str());
        let mut sum = CallStats::default();
        for (key, stats) in self.0.locked().iter() {
            if matches(function, &key.0) && matches(host, &key.1) {
                sum.merge(&stats.locked());
            }
        }
        sum
    }

    /// Returns the function, the host and the statistics of each series.
    #[must_use]
    pub fn series(&self) -> Vec<(Text, Text, CallStats)> {
        let series = self.0.locked();
        series.iter().map(|(key, stats)| (key.0.clone(), key.1.clone(), stats.locked().clone())).collect()
    }

    /// Replaces a series with an empty one, so that a late call of the previous version is not counted in it.
    pub(crate) fn restart(&self, function: &Text, host: &Text) -> SharedStats {
        let stats = SharedStats::default();
        self.0.locked().insert((function.clone(), host.clone()), Arc::clone(&stats));
        stats
    }

    pub(crate) fn remove(&self, function: &Text, host: &Text) {
        self.0.locked().remove(&(function.clone(), host.clone()));
    }
}
