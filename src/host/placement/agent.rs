//! [`Agent`]: the state that the placement tasks of a host share, and their start and end.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, SyncBox, Text, exec::Timestamp};
use kailash_edge::{
    coordination::Coordinator,
    data::DataService,
    desired::{ClusterStore, is_stale_write},
    directory::HostProfile,
    orchestration::{ClusterView, ControllerSettings, PartId, ViewChange},
};
use kailash_runtime::FlowRuntime;
use tokio::{
    sync::{Notify, SetOnce, watch},
    task::JoinSet,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    FunctionServer, HostParts, RolloutReporter, files::FileStore, lease::HeldLease, measure::RoundTrips,
    migrations::Transfer, part::PartHandle, peers::PeerStreams, runs::RunMover,
};
use crate::host::{
    cluster::{ClusterStreams, StreamReceiver},
    directory::LoadProbe,
    flows::Flows,
    workflows::Workflows,
};

/// How long a request waits for this host to apply what the cluster has committed.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a host that stops waits for the owners to stop counting on its standby copies.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// How far the shutdown of the host has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AgentPhase {
    Serving,
    /// The host starts no part, and hands over those that it has.
    HandingOver,
    /// The remaining nodes stop.
    Stopping,
    /// The host gives up its lease.
    Leaving,
}

/// The placement state of one host.
pub(super) struct Agent {
    pub(super) host: Text,
    pub(super) profile: HostProfile,
    pub(super) coordinator: Coordinator,
    pub(super) store: ClusterStore,
    pub(super) peers: PeerStreams,
    pub(super) incoming: SyncBox<StreamReceiver>,
    pub(super) workflows: Workflows,
    pub(super) flows: Flows,
    pub(super) runtime: SyncBox<FlowRuntime>,
    /// The folder of the parts' copies.
    pub(super) folder: PathBuf,
    pub(super) settings: ControllerSettings,
    pub(super) files: FileStore,
    pub(super) runs: RunMover,
    pub(super) data: DataService,
    /// These two services start after placement and refer to it. As concrete types they would form a cycle, which
    /// slows the compiler's proofs of `Send` and `Sync`.
    pub(super) functions: SetOnce<Weak<dyn FunctionServer>>,
    pub(super) rollouts: OnceLock<Weak<dyn RolloutReporter>>,
    pub(super) probe: LoadProbe,
    pub(super) round_trips: RoundTrips,
    /// The cluster as this host has applied it. It is empty until the host has caught up once, and never goes back.
    pub(super) views: SyncBox<watch::Sender<Arc<ClusterView>>>,
    /// The number of times that the view was rebuilt, and the request to rebuild it.
    pub(super) rounds: watch::Sender<u64>,
    pub(super) wakeup: Notify,
    /// The hosts whose lease has expired recently, and when.
    pub(super) lapsed: Mutex<BTreeMap<Text, Instant>>,
    pub(super) lease: watch::Sender<Option<HeldLease>>,
    /// The parts that this host owns or has a copy of.
    pub(super) parts: SyncBox<watch::Sender<BTreeMap<PartId, Arc<PartHandle>>>>,
    /// The transfers from this host, by migration id.
    pub(super) transfers: Mutex<BTreeMap<Text, Arc<Transfer>>>,
    pub(super) phase: watch::Sender<AgentPhase>,
}

impl Agent {
    pub(super) fn new(
        host: &HostParts<'_>,
        ClusterStreams { coordinator, dial, local, incoming }: ClusterStreams,
        profile: HostProfile,
        probe: LoadProbe,
    ) -> Arc<Self> {
        let data = &host.config.host.data;
        Arc::new(Self {
            host: coordinator.host(),
            profile,
            store: ClusterStore::new(coordinator.clone()),
            peers: PeerStreams::new(coordinator.clone(), dial, local),
            coordinator,
            incoming: SyncBox::new(incoming),
            workflows: host.workflows.clone(),
            flows: host.flows.clone(),
            runtime: SyncBox::new(FlowRuntime::new(host.services.clone())),
            folder: data.join("placed"),
            settings: host.config.placement.controller(),
            files: FileStore::new(data),
            runs: RunMover::new(host.runs.clone()),
            data: host.data.clone(),
            functions: SetOnce::new(),
            rollouts: OnceLock::new(),
            probe,
            round_trips: RoundTrips::default(),
            views: SyncBox::new(watch::Sender::default()),
            rounds: watch::Sender::new(0),
            wakeup: Notify::new(),
            lapsed: Mutex::default(),
            lease: watch::Sender::new(None),
            parts: SyncBox::new(watch::Sender::default()),
            transfers: Mutex::default(),
            phase: watch::Sender::new(AgentPhase::Serving),
        })
    }

    /// Runs all placement tasks until `stop` is cancelled or one of them fails.
    pub(super) async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&self).follow_desired_state().boxed());
        tasks.spawn(Arc::clone(&self).watch_hosts().boxed());
        tasks.spawn(Arc::clone(&self).publish_profile().boxed());
        tasks.spawn(Arc::clone(&self).hold_lease().boxed());
        tasks.spawn(Arc::clone(&self).serve_streams().boxed());
        tasks.spawn(Arc::clone(&self).run_migrations().boxed());
        tasks.spawn(Arc::clone(&self).connect_ahead().boxed());
        tasks.spawn(Arc::clone(&self).control().boxed());
        let ended = tokio::select! {
            () = stop.cancelled() => Ok(()),
            Some(ended) = tasks.join_next() => match ended {
                Ok(Err(error)) => Err(error),
                Err(error) => Err(Error::internal(format!("a placement task failed: {error}"))),
            },
        };
        tasks.shutdown().await;
        // The next process or attempt takes a new lease, and with it new epochs.
        self.lease.send_replace(None);
        self.parts.send_replace(BTreeMap::new());
        ended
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

    /// Hands the parts of this host to their standbys and stops the others, within about `limit`.
    pub(super) async fn drain(self: &Arc<Self>, limit: Duration) {
        self.phase.send_replace(AgentPhase::HandingOver);
        let parts: Vec<_> = self.parts.borrow().values().cloned().collect();
        // One at a time: two neighbours that stop together wait for each other's reliable links.
        let hand_over = async {
            for part in &parts {
                if let Err(error) = part.hand_to_standby(self).await {
                    tracing::warn!(part = %part.id, %error, "cannot hand the part to a standby before the host stops");
                }
            }
        };
        drop(timeout(limit / 2, hand_over).await);
        self.phase.send_replace(AgentPhase::Stopping);
        drop(
            timeout(limit / 2, futures_util::future::join_all(parts.iter().map(|part| part.halted()))).await,
        );
        self.phase.send_replace(AgentPhase::Leaving);
        let has_left = |view: &ClusterView| {
            let is_awaited = view.parts.values().any(|part| {
                view.leases.contains_key(&part.value.owner)
                    && part.value.in_sync().any(|host| *host == self.host)
            });
            (!is_awaited && !view.leases.contains_key(&self.host)).then_some(())
        };
        if self.coordinator.status().quorum {
            drop(timeout(LEAVE_TIMEOUT, self.wait_for_view(has_left)).await);
        }
    }
}
