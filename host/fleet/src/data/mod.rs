//! Opens the collections of edge data in `collections/` of the data folder, and keeps them in sync.

mod metrics;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Result, Services};
use kailash_edge::{
    data::{DataHost, DataService},
    directory::HostProfile,
};
use kailash_host_base::{
    config::Config,
    metrics::Metrics,
    recovery::mark_copied_replicas,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_runs::cluster::Cluster;

use self::metrics::DataMetrics;
use crate::placement::DataLinks;

/// Returns the data service of `services`, or a new one, attached to this host.
pub async fn open(
    config: &Config,
    profile: HostProfile,
    services: &Services,
    cluster: &Cluster,
    links: Option<Arc<DataLinks>>,
) -> Result<DataService> {
    if links.is_some() {
        mark_copied_replicas(&config.host.data)?;
    }
    let coordination = cluster.coordination();
    let service = services.get().cloned().unwrap_or_else(|| DataService::temporary(coordination.clone()));
    let mut host = DataHost::new(profile, coordination.clone());
    host.folder = Some(config.host.data.join("collections"));
    host.peers = links.map(|links| links as _);
    host.max_collection_bytes = config.data.max_collection_mb << 20;
    host.max_drift = Duration::from_secs(config.data.max_drift_s);
    host.collects_garbage = config.data.collect_garbage;
    host.max_absence = Duration::from_secs(config.data.max_absence_s);
    service.attach(host).await?;
    Ok(service)
}

/// Keeps the collections in sync with their other replicas.
pub struct DataReplicator(pub DataService);

#[async_trait]
impl HostService for DataReplicator {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.register(DataMetrics(self.0.clone()));
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        let service = self.0.clone();
        startup.tasks.start("data", FailurePolicy::Restart, move |stop| {
            let service = service.clone();
            async move { stop.run_until_cancelled(service.run()).await.transpose().map(drop) }
        });
    }

    async fn close(&self) {
        self.0.close().await;
    }
}
