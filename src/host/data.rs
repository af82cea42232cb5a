//! Opens the collections of edge data in `collections/` of the data folder, and keeps them in sync.

use std::{sync::Arc, time::Duration};

use kailash_core::{Result, Services};
use kailash_edge::{
    data::{DataHost, DataService},
    directory::HostProfile,
};

use super::{
    Cluster,
    config::Config,
    placement::DataLinks,
    supervisor::{FailurePolicy, Supervisor},
};

/// Returns the data service of `services`, or a new one, attached to this host.
pub(super) async fn open(
    config: &Config,
    profile: HostProfile,
    services: &Services,
    cluster: &Cluster,
    links: Option<Arc<DataLinks>>,
) -> Result<DataService> {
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

pub(super) fn spawn(service: &DataService, supervisor: &mut Supervisor) {
    let service = service.clone();
    supervisor.start("data", FailurePolicy::Restart, move |stop| {
        let service = service.clone();
        async move { stop.run_until_cancelled(service.run()).await.transpose().map(drop) }
    });
}
