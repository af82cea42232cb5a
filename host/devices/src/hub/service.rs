//! Starts the tasks of a hub.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_host_base::{
    metrics::Metrics,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

use super::Hub;

#[async_trait]
impl HostService for Hub {
    fn register_metrics(&self, metrics: &Metrics) {
        self.0.maintenance.metrics.register(&mut metrics.registry());
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        // Started first, so that it stops last and closes the database.
        let contacts = Arc::clone(&self.0.contacts);
        startup.tasks.start("hub-contacts", FailurePolicy::Restart, move |stop| {
            Arc::clone(&contacts).save_contacts_until(stop)
        });
        let ingest = Arc::clone(&self.0.ingest);
        startup
            .tasks
            .start("hub-ingest", FailurePolicy::Restart, move |stop| Arc::clone(&ingest).ingest_until(stop));
        let sets = Arc::clone(&self.0.sets);
        startup.tasks.start("hub-rollouts", FailurePolicy::Restart, move |stop| {
            stop.run_until_cancelled_owned(Arc::clone(&sets).control().boxed()).map(|_| Ok(()))
        });
        let maintenance = Arc::clone(&self.0.maintenance);
        startup.tasks.start("hub-maintenance", FailurePolicy::Restart, move |stop| {
            Arc::clone(&maintenance).maintain_until(stop)
        });
    }
}
