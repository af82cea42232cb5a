//! What the monitor knows of this machine, among the metrics of the host: the table in guides/operating.md.

use std::fmt;

use kailash_edge::monitor::{LOCAL, Monitor, Monitoring, Severity, alerts::AlertFilter, series::Selector};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

/// The most disks, interfaces, sensors and batteries that are told, of each.
const MOST: usize = 32;

/// A value of the machine: its name, what it is, and where it stands among the series.
struct Gauge(&'static str, &'static str, Series);

/// The series of a value.
struct Series {
    metric: &'static str,
    /// The resource, where one metric tells of several.
    resource: Option<&'static str>,
    /// What tells several apart: disks, interfaces.
    label: Option<&'static str>,
}

const fn resource(name: &'static str, label: Option<&'static str>) -> Series {
    Series { metric: "resource_usage", resource: Some(name), label }
}

const fn metric(metric: &'static str, label: Option<&'static str>) -> Series {
    Series { metric, resource: None, label }
}

static GAUGES: [Gauge; 9] = [
    Gauge("host_cpu_usage", "The share of the processors that is in use", resource("cpu", None)),
    Gauge("host_memory_usage", "The share of the memory that is in use", resource("memory", None)),
    Gauge("host_disk_usage", "The share of a disk that is in use", resource("disk", Some("mount"))),
    Gauge("host_swap_usage", "The share of the swap that is in use", metric("swap_usage", None)),
    Gauge("host_load_average", "The load over a minute", metric("load_average", None)),
    Gauge(
        "host_network_receive_bytes_per_second",
        "What comes in",
        metric("network_receive", Some("interface")),
    ),
    Gauge(
        "host_network_transmit_bytes_per_second",
        "What goes out",
        metric("network_transmit", Some("interface")),
    ),
    Gauge("host_temperature_celsius", "The temperature at a sensor", metric("temperature", Some("sensor"))),
    Gauge("host_battery_charge", "How full a battery is, 0 to 1", metric("battery_charge", Some("battery"))),
];

/// What the monitor knows of the machine, looked up when it is asked for.
pub(super) struct MachineMetrics {
    monitoring: Monitoring,
    /// How old a value may be, in microseconds.
    fresh: i64,
}

/// The values of one gauge, each with that of its label.
type Values = Vec<(String, f64)>;

impl MachineMetrics {
    /// Of the machine that `monitoring` watches; values are told for `fresh` microseconds.
    pub(super) fn new(monitoring: Monitoring, fresh: i64) -> Self {
        Self { monitoring, fresh }
    }

    fn latest(&self, monitor: &Monitor, now: i64, series: &Series) -> Values {
        let resource = series.resource.map(|resource| ("resource", resource));
        let selector = Selector { metric: Some(series.metric), edge: Some(LOCAL), tags: resource.as_slice() };
        let (store, since) = (monitor.store(), now.saturating_sub(self.fresh));
        // With more tags it is of a node that measures here, too.
        let count = usize::from(resource.is_some()) + usize::from(series.label.is_some());
        let values = store.select(&selector).into_iter().filter_map(|id| {
            let key = store.key(id).filter(|key| key.tags().count() == count)?;
            let value = store.read(id, since, i64::MAX).last()?.last;
            let label = match series.label {
                Some(label) => key.tags().find(|(name, _)| *name == label)?.1.to_owned(),
                None => String::new(),
            };
            Some((label, value))
        });
        values.take(MOST).collect()
    }
}

impl fmt::Debug for MachineMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MachineMetrics")
    }
}

impl Collector for MachineMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (told, kept, alerts) = self.monitoring.with(|monitor, now| {
            let told = GAUGES.each_ref().map(|Gauge(.., series)| self.latest(monitor, now, series));
            let active = monitor.get_alerts(&AlertFilter { active_only: true, ..AlertFilter::default() });
            let count = |severity: Severity| active.iter().filter(|alert| alert.severity == severity).count();
            let alerts = Severity::ALL.map(|severity| (severity.name(), count(severity)));
            (told, monitor.store().status().series, alerts)
        });
        for (Gauge(name, help, series), values) in GAUGES.iter().zip(&told) {
            let Some((_, first)) = values.first() else { continue };
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            let Some(label) = series.label else {
                ConstGauge::new(*first).encode(family)?;
                continue;
            };
            for (name, value) in values {
                ConstGauge::new(*value).encode(family.encode_family(&[(label, name.as_str())])?)?;
            }
        }
        let help = "Series that the monitor keeps";
        let series = encoder.encode_descriptor("monitor_series", help, None, MetricType::Gauge)?;
        ConstGauge::new(kept).encode(series)?;
        let help = "Alerts that hold, by severity";
        let mut family = encoder.encode_descriptor("alerts_active", help, None, MetricType::Gauge)?;
        for (severity, count) in alerts {
            ConstGauge::new(count).encode(family.encode_family(&[("severity", severity)])?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kailash_edge::monitor::{Measurement, MonitorSettings};
    use prometheus_client::{encoding::text::encode, registry::Registry};

    use super::*;

    #[test]
    fn what_nodes_measure_of_the_processors_is_not_taken_for_all_of_them() {
        let monitoring = Monitoring::temporary(MonitorSettings::default(), None);
        for (tags, value) in
            [(&[("resource", "cpu")][..], 0.25), (&[("resource", "cpu"), ("core", "3")][..], 0.5)]
        {
            let measured = Measurement { edge_node: LOCAL, metric: "resource_usage", tags, value, at: None };
            monitoring.with(|monitor, now| monitor.record_metric(now, &measured)).unwrap();
        }
        let mut registry = Registry::default();
        registry.register_collector(Box::new(MachineMetrics::new(monitoring, 60_000_000)));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert!(text.lines().any(|line| line == "host_cpu_usage 0.25"), "{text}");
    }
}
