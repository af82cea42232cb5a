//! Watches the files of the certificates, and exports their expiry times.

use async_trait::async_trait;

use super::Tls;
use crate::{
    metrics::Metrics,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

#[async_trait]
impl HostService for Tls {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.register(self.clone());
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        let tls = self.clone();
        startup.tasks.start("certificate", FailurePolicy::Restart, move |stop| tls.clone().watch_files(stop));
    }
}
