//! Starts the tasks of a device, and closes its files.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_edge::monitor::Monitoring;
use kailash_host_base::{
    metrics::Metrics,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

use super::{AlertForwarder, Device, events::EventCollector, metrics::DeviceMetrics};

/// Maintains the result log of a device, collects its events, and syncs with its hub.
pub struct DeviceService {
    device: Device,
    monitoring: Monitoring,
    /// Forwards the alerts of the monitor to the hub.
    pub alerts: AlertForwarder,
}

impl DeviceService {
    /// Creates the service of `device`.
    pub fn new(device: &Device, monitoring: &Monitoring, has_other_receiver: bool) -> Self {
        let alerts = AlertForwarder::new(device, monitoring, has_other_receiver);
        Self { device: device.clone(), monitoring: monitoring.clone(), alerts }
    }
}

#[async_trait]
impl HostService for DeviceService {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.register(DeviceMetrics(self.device.downgrade()));
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        let retention = Arc::clone(&self.device.0.retention);
        // No run can end once the log is broken.
        startup
            .tasks
            .start("results", FailurePolicy::StopHost, move |stop| Arc::clone(&retention).maintain_log(stop));
        let collector =
            EventCollector { log: Arc::clone(&self.device.0.log), events: Arc::clone(&self.device.0.events) };
        let monitoring = self.monitoring.clone();
        let alerts = self.alerts.clone();
        startup.tasks.start("events", FailurePolicy::Restart, move |stop| {
            collector.clone().collect_events(monitoring.clone(), alerts.clone(), stop)
        });
        if self.device.0.auto_sync {
            let sync = Arc::clone(&self.device.0.sync);
            startup
                .tasks
                .start("uplink", FailurePolicy::Restart, move |stop| Arc::clone(&sync).sync_until(stop));
        }
        if let Some(interval) = self.device.0.ping_interval {
            let sync = Arc::clone(&self.device.0.sync);
            startup.tasks.start("ping", FailurePolicy::Restart, move |stop| {
                Arc::clone(&sync).ping_until(interval, stop)
            });
        }
    }

    async fn close(&self) {
        self.device.0.log.save_final_cursor().await;
        self.device.0.entries.close().await;
    }
}
