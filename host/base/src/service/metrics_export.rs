//! Makes the export of metrics a service. `metrics` cannot do so itself, because every service depends on it.

use async_trait::async_trait;

use super::{HostService, Startup};
use crate::{metrics::otlp::MetricsExporter, supervisor::FailurePolicy};

#[async_trait]
impl HostService for MetricsExporter {
    async fn start(&self, startup: &mut Startup<'_>) {
        let exporter = self.clone();
        startup
            .tasks
            .start("metrics", FailurePolicy::Restart, move |stop| exporter.clone().export_until(stop));
    }
}
