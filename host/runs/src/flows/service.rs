//! Starts the stored flows with their host, and stops all flows when it drains.

use std::time::Duration;

use async_trait::async_trait;
use kailash_host_base::{
    metrics::Metrics,
    service::{HostPurpose, HostService, Startup},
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
        }
    }

    async fn drain(&self, limit: Duration) {
        self.shutdown(limit).await;
    }
}
