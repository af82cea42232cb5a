//! Samples the local machine in this process, without a host.

use std::time::Duration;

use kailash_core::{Result, exec::Timestamp};
use kailash_edge::monitor::{
    Measurement, MetricValue, MonitorSettings, Monitoring, Query, alerts,
    collect::{Collector, Reading},
    series::Selector,
};

use super::snapshot::{ActiveAlert, HISTORY_MINUTES, MachineSnapshot, MetricSample};

/// The maximum number of processes to show.
const MAX_PROCESSES: usize = 8;

/// The maximum number of samples in a snapshot.
const MAX_SAMPLES: usize = 100_000;

/// The metrics collector and in-memory history of the local machine.
pub(super) struct LocalMachine {
    collector: Collector,
    monitoring: Monitoring,
    name: String,
}

impl LocalMachine {
    /// The delay before the first snapshot, which needs an earlier reading to compute the load.
    pub(super) const WARMUP_DELAY: Duration = Duration::from_millis(500);

    /// Starts measuring.
    ///
    /// # Errors
    /// Fails if the system statistics cannot be read.
    pub(super) fn new() -> Result<Self> {
        let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let monitoring = Monitoring::temporary(MonitorSettings::default(), None);
        let mut machine = Self { collector: Collector::new()?, monitoring, name };
        machine.snapshot();
        Ok(machine)
    }

    /// Takes a snapshot. Blocks for a few milliseconds.
    pub(super) fn snapshot(&mut self) -> MachineSnapshot {
        let readings = self.collector.read(self.monitoring.now());
        let processes = self.collector.processes(MAX_PROCESSES);
        let (metrics, alerts) = self.monitoring.with(|monitor, now| {
            for Reading { metric, tags, value } in &readings {
                let tags: Vec<_> = tags.iter().map(|(tag, value)| (*tag, value.as_str())).collect();
                let measurement =
                    Measurement { edge_node: &self.name, metric, tags: &tags, value: *value, at: Some(now) };
                if let Err(error) = monitor.record_metric(now, &measurement) {
                    tracing::debug!(target: "kailash::cli::monitor::machine", metric, %error, "cannot record a metric of the machine");
                }
            }
            monitor.tick(now);
            let series = Selector { edge: Some(&self.name), ..Selector::default() };
            let from = now.saturating_sub(HISTORY_MINUTES * 60_000_000);
            let query = Query { series, from, to: now.saturating_add(1), step: None, limit: MAX_SAMPLES };
            let metrics: Vec<_> = monitor.query_metrics(&query).metrics.iter().map(to_sample).collect();
            let filter = alerts::AlertFilter { active_only: true, ..alerts::AlertFilter::default() };
            let alerts: Vec<_> = monitor.get_alerts(&filter).into_iter().map(to_alert).collect();
            (metrics, alerts)
        });
        MachineSnapshot { edge_node: self.name.clone(), metrics, processes, alerts }
    }
}

fn to_sample(value: &MetricValue) -> MetricSample {
    let tags = value.series.tags().map(|(name, value)| (name.to_owned(), value.to_owned()));
    MetricSample {
        timestamp: Timestamp::from_unix_micros(value.samples.at),
        metric_type: value.series.metric().to_owned(),
        value: value.samples.last,
        tags: tags.collect(),
    }
}

fn to_alert(alert: &alerts::Alert) -> ActiveAlert {
    ActiveAlert {
        timestamp: Timestamp::from_unix_micros(alert.timestamp),
        severity: alert.severity,
        message: alert.message.clone(),
    }
}
