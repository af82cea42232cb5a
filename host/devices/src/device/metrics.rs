//! The metrics of a device's outbox and uplink.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

use super::{HubConnection, WeakDevice};

/// Collects the state of the device at each scrape.
pub(super) struct DeviceMetrics(pub(super) WeakDevice);

impl fmt::Debug for DeviceMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DeviceMetrics")
    }
}

impl Collector for DeviceMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(status) = self.0.upgrade().map(|device| device.status()) else { return Ok(()) };
        let is_up = status.sync.map(|sync| u64::from(sync.connection == HubConnection::Connected));
        let gauges = [
            (
                "outbox_pending_results",
                "Results that the hub does not have yet",
                Some(status.pending_results),
            ),
            ("outbox_bytes", "Size of the result log", Some(status.outbox_bytes)),
            ("outbox_dead_letters", "Records that the hub has rejected", Some(status.dead_letters as u64)),
            ("uplink_up", "Whether the hub answered the last request", is_up),
        ];
        for (name, help, value) in gauges {
            let Some(value) = value else { continue };
            ConstGauge::new(value).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Gauge,
            )?)?;
        }
        let help = "Undelivered results that a full outbox has dropped";
        let dropped = encoder.encode_descriptor("outbox_dropped_results", help, None, MetricType::Counter)?;
        ConstCounter::new(status.dropped_results).encode(dropped)
    }
}
