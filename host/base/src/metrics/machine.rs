//! Exports the monitor's machine readings as host metrics.

use std::fmt;

use kailash_core::Map;
use kailash_edge::monitor::{
    LOCAL, Monitor, Monitoring, Severity,
    alerts::{Alert, AlertFilter},
    series::Selector,
};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

/// The maximum number of disks, interfaces, sensors or batteries that are exported.
const MAX_SERIES_PER_GAUGE: usize = 32;

/// A machine gauge: its name, its help text and its series in the monitor.
struct MachineGauge(&'static str, &'static str, SeriesSelector);

/// Selects the series of a gauge in the monitor.
struct SeriesSelector {
    metric: &'static str,
    /// The `resource` tag, if one metric covers several resources.
    resource: Option<&'static str>,
    /// The label that distinguishes instances, such as disks or interfaces.
    label: Option<&'static str>,
}

const fn resource(name: &'static str, label: Option<&'static str>) -> SeriesSelector {
    SeriesSelector { metric: "resource_usage", resource: Some(name), label }
}

const fn metric(metric: &'static str, label: Option<&'static str>) -> SeriesSelector {
    SeriesSelector { metric, resource: None, label }
}

static GAUGES: [MachineGauge; 9] = [
    MachineGauge("host_cpu_usage", "Fraction of CPU capacity in use", resource("cpu", None)),
    MachineGauge("host_memory_usage", "Fraction of memory in use", resource("memory", None)),
    MachineGauge("host_disk_usage", "Fraction of a disk in use", resource("disk", Some("mount"))),
    MachineGauge("host_swap_usage", "Fraction of swap space in use", metric("swap_usage", None)),
    MachineGauge("host_load_average", "One-minute load average", metric("load_average", None)),
    MachineGauge(
        "host_network_receive_bytes_per_second",
        "Bytes received per second on an interface",
        metric("network_receive", Some("interface")),
    ),
    MachineGauge(
        "host_network_transmit_bytes_per_second",
        "Bytes transmitted per second on an interface",
        metric("network_transmit", Some("interface")),
    ),
    MachineGauge(
        "host_temperature_celsius",
        "Temperature at a sensor",
        metric("temperature", Some("sensor")),
    ),
    MachineGauge(
        "host_battery_charge",
        "Charge of a battery, from 0 to 1",
        metric("battery_charge", Some("battery")),
    ),
];

/// Collects the machine readings from the monitor at each scrape.
pub struct MachineMetrics {
    monitoring: Monitoring,
    /// Older values are not exported.
    max_age_micros: i64,
}

/// The values of one gauge, each with its label value.
type GaugeValues = Vec<(String, f64)>;

impl MachineMetrics {
    /// Creates a collector for the machine that `monitoring` watches.
    pub fn new(monitoring: Monitoring, max_age_micros: i64) -> Self {
        Self { monitoring, max_age_micros }
    }

    /// Returns whether `alert` was raised by a reading of this machine.
    pub fn is_about_machine(alert: &Alert) -> bool {
        alert.edge_node == LOCAL
            && GAUGES.iter().any(|MachineGauge(.., series)| series.metric == alert.metric_type)
    }

    /// Returns the latest readings, named like their gauges, with the instance after a colon.
    pub fn readings(&self) -> Map {
        let mut readings = Map::new();
        self.monitoring.with(|monitor, now| {
            for MachineGauge(name, _, series) in &GAUGES {
                for (instance, value) in self.latest(monitor, now, series) {
                    let separator = if instance.is_empty() { "" } else { ":" };
                    readings.insert(format!("{name}{separator}{instance}"), value);
                }
            }
        });
        readings
    }

    fn latest(&self, monitor: &Monitor, now: i64, series: &SeriesSelector) -> GaugeValues {
        let resource = series.resource.map(|resource| ("resource", resource));
        let selector = Selector { metric: Some(series.metric), edge: Some(LOCAL), tags: resource.as_slice() };
        let store = monitor.store();
        let since = now.saturating_sub(self.max_age_micros);
        // A series with more tags comes from a node that also measures this machine.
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
        values.take(MAX_SERIES_PER_GAUGE).collect()
    }
}

impl fmt::Debug for MachineMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MachineMetrics")
    }
}

impl Collector for MachineMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (readings, series_count, alerts) = self.monitoring.with(|monitor, now| {
            let readings =
                GAUGES.each_ref().map(|MachineGauge(.., series)| self.latest(monitor, now, series));
            let active = monitor.get_alerts(&AlertFilter { active_only: true, ..AlertFilter::default() });
            let count = |severity: Severity| active.iter().filter(|alert| alert.severity == severity).count();
            let alerts = Severity::ALL.map(|severity| (severity.name(), count(severity)));
            (readings, monitor.store().status().series, alerts)
        });
        for (MachineGauge(name, help, series), values) in GAUGES.iter().zip(&readings) {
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
        let help = "Time series that the monitor stores";
        let series = encoder.encode_descriptor("monitor_series", help, None, MetricType::Gauge)?;
        ConstGauge::new(series_count).encode(series)?;
        let help = "Active alerts, by severity";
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
    fn per_core_series_of_nodes_are_not_exported_as_total_cpu_usage() {
        let monitoring = Monitoring::temporary(MonitorSettings::default(), None);
        for (tags, value) in
            [(&[("resource", "cpu")][..], 0.25), (&[("resource", "cpu"), ("core", "3")][..], 0.5)]
        {
            let measurement =
                Measurement { edge_node: LOCAL, metric: "resource_usage", tags, value, at: None };
            monitoring.with(|monitor, now| monitor.record_metric(now, &measurement)).unwrap();
        }
        let mut registry = Registry::default();
        registry.register_collector(Box::new(MachineMetrics::new(monitoring, 60_000_000)));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert!(text.lines().any(|line| line == "host_cpu_usage 0.25"), "{text}");
    }
}
