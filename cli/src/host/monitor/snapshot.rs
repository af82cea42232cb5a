//! A snapshot of a local or remote machine, with the field names of the host API.

use std::collections::BTreeMap;

use kailash_core::exec::Timestamp;
use kailash_edge::monitor::{Severity, collect::ProcessUse};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

/// The length of the history that is shown.
pub(super) const HISTORY_MINUTES: i64 = 5;

/// The metrics, processes and alerts of a machine at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct MachineSnapshot {
    /// The name of the machine.
    pub(super) edge_node: String,
    /// The samples of the last minutes, in time order.
    pub(super) metrics: Vec<MetricSample>,
    /// The busiest processes. Empty for a remote machine.
    pub(super) processes: Vec<ProcessUse>,
    /// The active alerts, newest first.
    pub(super) alerts: Vec<ActiveAlert>,
}

/// One value of a metric.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct MetricSample {
    pub(super) timestamp: Timestamp,
    pub(super) metric_type: String,
    pub(super) value: f64,
    pub(super) tags: BTreeMap<String, String>,
}

/// An active alert.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub(super) struct ActiveAlert {
    pub(super) timestamp: Timestamp,
    pub(super) severity: Severity,
    pub(super) message: String,
}

impl MachineSnapshot {
    /// Returns the `--json` document: the latest sample of each series, the processes and the alerts.
    pub(super) fn to_json(&self) -> Json {
        let series = self.metrics.iter().map(|sample| ((&sample.metric_type, &sample.tags), sample));
        // Later samples replace earlier ones.
        let latest: BTreeMap<_, &MetricSample> = series.collect();
        let process = |process: &ProcessUse| {
            let ProcessUse { pid, name, cores, memory } = process;
            json!({ "pid": pid, "name": name, "cores": cores, "memory": memory })
        };
        json!({
            "edge_node": self.edge_node,
            "metrics": latest.into_values().collect::<Vec<_>>(),
            "processes": self.processes.iter().map(process).collect::<Vec<_>>(),
            "alerts": self.alerts,
        })
    }
}
