//! [`ClusterClient`]: how placement reads the cluster, changes its desired state and reaches its hosts.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, SyncBox, Text, exec::Timestamp};
use kailash_edge::{
    coordination::Coordinator,
    desired::{ClusterStore, is_stale_write},
    orchestration::{ClusterView, ViewChange},
};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use super::peers::PeerStreams;

/// How long a request waits for this host to apply what the cluster has committed.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// One host's access to its cluster.
pub(super) struct ClusterClient {
    /// The id of this host.
    pub(super) host: Text,
    pub(super) coordinator: Coordinator,
    pub(super) store: ClusterStore,
    pub(super) peers: PeerStreams,
    /// The cluster as this host has applied it. It is empty until the host has caught up once, and never goes back.
    pub(super) views: SyncBox<watch::Sender<Arc<ClusterView>>>,
    /// The number of times that the view was rebuilt, and the request to rebuild it.
    pub(super) rounds: watch::Sender<u64>,
    pub(super) wakeup: Notify,
}

impl ClusterClient {
    pub(super) fn new(coordinator: Coordinator, peers: PeerStreams) -> Self {
        Self {
            host: coordinator.host(),
            store: ClusterStore::new(coordinator.clone()),
            coordinator,
            peers,
            views: SyncBox::new(watch::Sender::default()),
            rounds: watch::Sender::new(0),
            wakeup: Notify::new(),
        }
    }

    /// Returns the local view, which may be behind.
    pub(super) fn view(&self) -> Arc<ClusterView> {
        Arc::clone(&self.views.borrow())
    }

    /// Returns a view with every write that was acknowledged before the call.
    pub(super) async fn fresh_view(&self) -> Result<Arc<ClusterView>> {
        self.coordinator.catch_up().await?;
        let mut rounds = self.rounds.subscribe();
        // The round in progress may have started before the writes were applied.
        let wanted = *rounds.borrow_and_update() + 2;
        let rebuilt = async {
            while *rounds.borrow_and_update() < wanted {
                self.wakeup.notify_one();
                // This cannot fail, because `self` owns the sender.
                drop(rounds.changed().await);
            }
        };
        timeout(VIEW_TIMEOUT, rebuilt).await.map_err(|_| {
            Error::new(
                ErrorKind::Unavailable,
                "coordinate.behind",
                "this host has not read the desired state yet",
            )
        })?;
        Ok(self.view())
    }

    /// Waits until `check` returns a result for the local view.
    pub(super) async fn wait_for_view<T>(&self, mut check: impl FnMut(&ClusterView) -> Option<T>) -> T {
        let mut views = self.views.subscribe();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            if let Some(result) = check(&view) {
                return result;
            }
            // This cannot fail, because `self` owns the sender.
            drop(views.changed().await);
        }
    }

    /// Writes the change that `decide` derives from the view, and decides again if another writer was faster. Returns the
    /// result of `decide` and the new revision, if it wanted a change.
    pub(super) async fn update<T>(
        &self,
        mut decide: impl FnMut(&ClusterView) -> Result<(T, Option<ViewChange>)>,
    ) -> Result<(T, Option<u64>)> {
        let mut view = self.view();
        loop {
            let (result, change) = decide(&view)?;
            let Some(change) = change else { return Ok((result, None)) };
            match change.write(&self.store).await {
                Ok(revision) => return Ok((result, Some(revision))),
                Err(error) if is_stale_write(&error) => view = self.fresh_view().await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the time for records. The cluster's time keeps their order when one host's clock is wrong.
    pub(super) fn now(&self) -> Timestamp {
        self.coordinator.record_time()
    }
}
