//! This machine, read by this process alone.

use std::time::Duration;

use kailash_core::{Result, exec::Timestamp};
use kailash_edge::monitor::{
    Measurement, MetricValue, MonitorSettings, Monitoring, Query, alerts,
    collect::{Collector, Reading},
    series::Selector,
};

use super::look::{Alert, Look, MINUTES, Sample};

/// How many processes are shown.
const PROCESSES: usize = 8;

/// The most samples of the last minutes.
const SAMPLES: usize = 100_000;

/// This machine.
pub(super) struct Machine {
    collector: Collector,
    monitoring: Monitoring,
    name: String,
}

impl Machine {
    /// How long until the first look tells how busy it is.
    pub(super) const WARM: Duration = Duration::from_millis(500);

    /// Begins to measure.
    ///
    /// # Errors
    /// A system that cannot be read.
    pub(super) fn new() -> Result<Self> {
        let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let monitoring = Monitoring::temporary(MonitorSettings::default(), None);
        let mut machine = Self { collector: Collector::new()?, monitoring, name };
        machine.look();
        Ok(machine)
    }

    /// Reads it. Blocks for some milliseconds.
    pub(super) fn look(&mut self) -> Look {
        let readings = self.collector.read(self.monitoring.now());
        let processes = self.collector.processes(PROCESSES);
        let (metrics, alerts) = self.monitoring.with(|monitor, now| {
            for Reading { metric, tags, value } in &readings {
                let tags: Vec<_> = tags.iter().map(|(tag, value)| (*tag, value.as_str())).collect();
                let measured =
                    Measurement { edge_node: &self.name, metric, tags: &tags, value: *value, at: Some(now) };
                if let Err(error) = monitor.record_metric(now, &measured) {
                    tracing::debug!(metric, %error, "what the machine says is left out");
                }
            }
            monitor.tick(now);
            let series = Selector { edge: Some(&self.name), ..Selector::default() };
            let from = now.saturating_sub(MINUTES * 60_000_000);
            let query = Query { series, from, to: now.saturating_add(1), step: None, limit: SAMPLES };
            let metrics: Vec<_> = monitor.query_metrics(&query).metrics.iter().map(sample).collect();
            let asked = alerts::AlertFilter { active_only: true, ..alerts::AlertFilter::default() };
            let alerts: Vec<_> = monitor.get_alerts(&asked).into_iter().map(alert).collect();
            (metrics, alerts)
        });
        Look { edge_node: self.name.clone(), metrics, processes, alerts }
    }
}

fn sample(value: &MetricValue) -> Sample {
    let tags = value.series.tags().map(|(name, value)| (name.to_owned(), value.to_owned()));
    Sample {
        timestamp: Timestamp::from_unix_micros(value.samples.at),
        metric_type: value.series.metric().to_owned(),
        value: value.samples.last,
        tags: tags.collect(),
    }
}

fn alert(alert: &alerts::Alert) -> Alert {
    Alert {
        timestamp: Timestamp::from_unix_micros(alert.timestamp),
        severity: alert.severity,
        message: alert.message.clone(),
    }
}
