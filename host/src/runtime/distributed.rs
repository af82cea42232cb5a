//! Connects a host to the workers that run its nodes.

use async_trait::async_trait;
use kailash_core::{Result, Services};
use kailash_host_base::{
    config::DistributedSection,
    metrics::Metrics,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_runtime::{DistributedRuntime, Route, Settings};

pub(super) async fn connect(
    section: &DistributedSection,
    services: Services,
    settings: Settings,
) -> Result<DistributedRuntime> {
    let url = section.redis.read_address_blocking("config.secret")?;
    let route = Route { prefix: section.prefix.clone(), queue: section.queue.clone() };
    DistributedRuntime::with_settings(&url, &route, services, settings).await
}

/// Exports the state of the queues, and notifies the workers when the host stops.
pub(super) struct WorkerDriver(pub(super) DistributedRuntime);

#[async_trait]
impl HostService for WorkerDriver {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.add_queues(self.0.fleet());
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        let driver = self.0.clone();
        // Unlike `close`, a task also notifies them after a failed start.
        startup.tasks.start("driver", FailurePolicy::Restart, move |stop| {
            let driver = driver.clone();
            async move {
                stop.cancelled().await;
                driver.leave().await;
                Ok(())
            }
        });
    }
}
