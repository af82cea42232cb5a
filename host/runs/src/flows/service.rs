//! Starts the stored flows with their host, and stops all flows when it drains.

use std::time::Duration;

use async_trait::async_trait;
use kailash_host_base::{
    disk_wear::DailyWrites,
    metrics::Metrics,
    service::{HostPurpose, HostService, Startup},
    supervisor::FailurePolicy,
};

use super::{Flows, metrics::FlowMetrics};

#[async_trait]
impl HostService for Flows {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.register(FlowMetrics::new(self));
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        if startup.purpose == HostPurpose::Serve {
            self.start_stored(startup.unusable);

            DailyWrites::forget(&startup.config.host.data);
            let flows = self.clone();
            startup.tasks.start("disk writes", FailurePolicy::Restart, move |stop| {
                flows.clone().report_disk_writes(stop)
            });
        }
    }

    async fn drain(&self, limit: Duration) {
        self.shutdown(limit).await;
    }
}
