//! [`Leadership`]: what a host runs while it owns a part, for one epoch.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
};

use kailash_core::{Error, Result, Text};
use kailash_edge::orchestration::{Assignment, CopyState, StandbyHealth};
use kailash_host_runs::flows::accumulate;
use kailash_runtime::{standby::Primary, task};
use tokio::{sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::{
    super::{client::ClusterClient, protocol::PartActivity, transfers::Transfers},
    LocalParts, PartHandle,
    definition::PartDefinition,
    nodes::{NodesExit, StopRequest, run_nodes},
    routes::PartRoutes,
    standby_link::StandbyLink,
};

/// The state of the nodes within an epoch. They start at most once: a restart needs a new epoch.
pub(super) enum NodesState {
    NotStarted,
    Running {
        task: AbortOnDropHandle<Result<NodesExit>>,
        stop: watch::Sender<Option<StopRequest>>,
        since: Instant,
    },
    Stopped,
    Ended,
    Failed {
        error: Error,
        retry_at: Instant,
    },
}

/// A link with its task, and the migration that it was last opened for.
struct OpenLink {
    link: Arc<StandbyLink>,
    migration: Option<Text>,
    _task: AbortOnDropHandle<Infallible>,
}

/// The primary copy, the standby links and the nodes of a part. Dropping it cancels the nodes and fences their writes.
pub(super) struct Leadership {
    pub(super) epoch: u64,
    pub(super) nodes: NodesState,
    /// The version that the nodes were started with.
    pub(super) version: Option<u32>,
    /// When the nodes were asked to stop.
    pub(super) stop_requested: Option<Instant>,
    primary: Arc<Primary>,
    links: BTreeMap<Text, OpenLink>,
    cluster: Arc<ClusterClient>,
    transfers: Arc<Transfers>,
    part: Arc<PartHandle>,
}

impl Leadership {
    pub(super) fn new(parts: &LocalParts, part: &Arc<PartHandle>, epoch: u64, primary: Primary) -> Self {
        part.snapshot.send_modify(|snapshot| {
            snapshot.epoch = Some(epoch);
            snapshot.activity = PartActivity::Starting;
        });
        Self {
            epoch,
            nodes: NodesState::NotStarted,
            version: None,
            stop_requested: None,
            primary: Arc::new(primary),
            links: BTreeMap::new(),
            cluster: Arc::clone(&parts.cluster),
            transfers: Arc::clone(&parts.transfers),
            part: Arc::clone(part),
        }
    }

    pub(super) fn link(&self, host: &str) -> Option<&Arc<StandbyLink>> {
        self.links.get(host).map(|open| &open.link)
    }

    pub(super) fn healths(&self) -> BTreeMap<Text, StandbyHealth> {
        self.links.iter().map(|(host, open)| (host.clone(), open.link.health())).collect()
    }

    /// Forgets an earlier failure of the host that a new migration names, which deserves an attempt of its own.
    pub(super) fn retry_target(&mut self, assignment: &Assignment, awaited: &BTreeSet<Text>) {
        let Some(target) = assignment.target.as_ref().filter(|target| !awaited.contains(&target.host)) else {
            return;
        };
        let is_old_failure = |open: &OpenLink| {
            open.migration.as_ref() != Some(&target.migration) && open.link.error().is_some()
        };
        if self.links.get(&target.host).is_some_and(is_old_failure) {
            self.links.remove(&target.host);
        }
    }

    /// Opens and closes links as `assignment` at `revision` says, and makes checkpoints wait for the `awaited` hosts.
    pub(super) fn update_links(&mut self, assignment: &Assignment, revision: u64, awaited: &BTreeSet<Text>) {
        let target_of = |host: &Text| assignment.target.as_ref().filter(|target| target.host == *host);
        let is_active = |host: &&Text| !target_of(host).is_some_and(|target| target.is_paused);
        let wanted: BTreeSet<&Text> = assignment.standbys.keys().filter(is_active).chain(awaited).collect();
        for host in &wanted {
            let open = self.links.entry((*host).clone()).or_insert_with(|| {
                let link = Arc::new(StandbyLink::new((*host).clone(), self.primary.add_standby()));
                let task =
                    Arc::clone(&link).run(self.cluster.peers.clone(), Arc::clone(&self.part), self.epoch);
                // Before the task runs, so that no record escapes the limit.
                link.standby.set_meter(target_of(host).map(|target| self.transfers.meter(target)));
                OpenLink { link, migration: None, _task: AbortOnDropHandle::new(task::spawn(task)) }
            });
            // A copy that is in sync carries only new checkpoints, which a limit would stall.
            let filling =
                target_of(host).filter(|_| assignment.standbys.get(*host) != Some(&CopyState::InSync));
            open.link.standby.set_meter(filling.map(|target| self.transfers.meter(target)));
            open.migration = target_of(host).map(|target| target.migration.clone());
        }
        // Add before removing, so that no checkpoint is released in between.
        for is_awaited in [true, false] {
            let links = self.links.iter().filter(|(host, _)| awaited.contains(*host) == is_awaited);
            links.for_each(|(_, open)| open.link.standby.set_awaited(is_awaited));
        }
        self.links.retain(|host, _| wanted.contains(host));
        self.part.snapshot.send_if_modified(|snapshot| {
            let is_same = snapshot.revision == revision
                && snapshot
                    .standbys
                    .values()
                    .map(Arc::as_ptr)
                    .eq(self.links.values().map(|open| Arc::as_ptr(&open.link)));
            if !is_same {
                snapshot.revision = revision;
                snapshot.standbys =
                    self.links.iter().map(|(host, open)| (host.clone(), Arc::clone(&open.link))).collect();
            }
            !is_same
        });
    }

    /// Returns an awaited standby that does not have everything that was released yet.
    pub(super) fn lagging(&self, awaited: &BTreeSet<Text>) -> Option<&Arc<StandbyLink>> {
        awaited.iter().filter_map(|host| self.link(host)).find(|link| !link.standby.is_current())
    }

    /// Starts the nodes. No awaited standby may be [lagging](Self::lagging): consumers read the whole ledger from now on.
    pub(super) fn start_nodes(&mut self, definition: &Arc<PartDefinition>) {
        let routes = PartRoutes {
            cluster: Arc::clone(&self.cluster),
            consumer: self.part.id.clone(),
            epoch: self.epoch,
        };
        let (stop, stopped) = watch::channel(None);
        let nodes = run_nodes(
            Arc::clone(definition),
            Arc::clone(&self.primary),
            routes,
            Arc::clone(&self.part),
            stopped,
        );
        self.nodes = NodesState::Running {
            task: AbortOnDropHandle::new(task::spawn(nodes)),
            stop,
            since: Instant::now(),
        };
        self.version = Some(definition.version);
        self.stop_requested = None;
    }

    /// Asks the nodes to stop. Returns the time of the first request.
    pub(super) fn stop_nodes(&mut self, request: StopRequest) -> Instant {
        if let NodesState::Running { stop, .. } = &self.nodes
            && stop.borrow().is_none_or(|earlier| request.forces && !earlier.forces)
        {
            stop.send_replace(Some(request));
        }
        *self.stop_requested.get_or_insert_with(Instant::now)
    }

    /// Waits until running nodes have exited. Cancel-safe.
    pub(super) async fn nodes_exit(&mut self) -> Result<NodesExit> {
        let NodesState::Running { task, .. } = &mut self.nodes else { return std::future::pending().await };
        let exit = task
            .await
            .unwrap_or_else(|error| Err(Error::internal(format!("the nodes of a part failed: {error}"))));
        // A cancelled node may still be computing. The ledger must not grow after its end was handed over.
        self.primary.fence();
        self.nodes = NodesState::Stopped;
        exit
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        // First, because dropping a link would release the checkpoints that wait for it.
        self.primary.fence();
        let mut control = None;
        self.part.snapshot.send_modify(|snapshot| {
            control = snapshot.control.take();
            if let Some(control) = &control {
                snapshot.earlier_stats = accumulate(control.stats(), &snapshot.earlier_stats);
            }
            snapshot.epoch = None;
            snapshot.activity = PartActivity::Starting;
            snapshot.standbys = BTreeMap::new();
        });
        // This also ends the sessions of its links.
        control.inspect(kailash_runtime::FlowControl::cancel);
    }
}
