//! Exports the metrics of the cluster, and makes this member resign and stop with its host.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_edge::{
    coordination::Coordination,
    lifecycle::{Lifecycle, Signal},
};
use kailash_host_base::{metrics::Metrics, service::HostService};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{Cluster, advance, metrics::ClusterGauges, observer::ClusterObserver};

/// The service of a [`Cluster`]. Its tasks are not supervised, because other services need them while they close.
pub struct ClusterService {
    coordination: Coordination,
    observer: Arc<ClusterObserver>,
    lifecycle: watch::Sender<Lifecycle>,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl ClusterService {
    /// Creates the service of `cluster`.
    pub fn new(cluster: &Cluster) -> Self {
        Self {
            coordination: cluster.coordination.clone(),
            observer: Arc::clone(&cluster.observer),
            lifecycle: cluster.lifecycle.clone(),
            stop: cluster.stop.clone(),
            tasks: cluster.tasks.clone(),
        }
    }
}

#[async_trait]
impl HostService for ClusterService {
    fn register_metrics(&self, metrics: &Metrics) {
        self.observer.counters.register(&mut metrics.registry());
        metrics.register(ClusterGauges(self.coordination.clone()));
    }

    async fn drain(&self, _limit: Duration) {
        if let Some(coordinator) = self.coordination.if_started() {
            coordinator.end_leader_tasks().await;
        }
    }

    async fn close(&self) {
        // A host may stop without having drained.
        advance(&self.lifecycle, Signal::Drain);
        advance(&self.lifecycle, Signal::Drained);
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}
