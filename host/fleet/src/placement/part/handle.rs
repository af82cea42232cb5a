//! [`PartHandle`]: what other tasks see of a part, and how they ask its worker to hand it over.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Map, Result, SyncBox, Text,
    exec::{Clock, SystemClock},
    locks::MutexExt,
};
use kailash_edge::orchestration::{CopyState, PartId};
use kailash_host_runs::flows::accumulate;
use kailash_runtime::{DiskWrites, FlowControl, NodeStats, standby::PartCopy};
use tokio::{
    sync::{Notify, oneshot, watch},
    time::{Instant, timeout},
};

use super::{
    super::{
        client::ClusterClient,
        protocol::{PartActivity, PartReport},
    },
    nodes::StopRequest,
    standby_link::StandbyLink,
};

/// The maximum number of log entries of a part.
const MAX_LOG_ENTRIES: usize = 20;

/// How long a host that stops lets its heir load the state before it hands the part over.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(3);

/// The state of a part on this host.
#[derive(Clone, Default)]
pub(in super::super) struct PartSnapshot {
    /// The copy once it is open, or why it cannot be.
    pub(in super::super) copy: Option<Result<PartCopy>>,
    /// The epoch that this host leads.
    pub(in super::super) epoch: Option<u64>,
    pub(in super::super) activity: PartActivity,
    /// Serves the links of this epoch, once the nodes have started.
    pub(in super::super) control: Option<FlowControl>,
    /// The revision of the assignment that `standbys` reflects.
    pub(super) revision: u64,
    pub(super) standbys: BTreeMap<Text, Arc<StandbyLink>>,
    pub(super) restarts: u32,
    pub(super) results: Map,
    /// The counters of earlier epochs on this host.
    pub(super) earlier_stats: Vec<NodeStats>,
    /// What has become of the items that waited when the part inherited its state on this host.
    pub(super) outcome: Vec<String>,
    /// The version of the flow at that time.
    pub(super) outcome_version: u32,
}

/// A request to stop the nodes and make a standby the owner.
pub(super) struct HandOverRequest {
    pub(super) to: Text,
    /// The migration, which the assignment must still name. `None` if this host is stopping.
    pub(super) migration: Option<Text>,
    /// If it forces the stop, nodes that had to be cancelled are moved anyway.
    pub(super) stop: StopRequest,
    pub(super) made_at: Instant,
    /// Receives the time at which the nodes were asked to stop. Dropping the receiver withdraws the request.
    pub(super) reply: oneshot::Sender<Result<Instant>>,
}

impl HandOverRequest {
    /// Returns the state of this host's copy afterwards.
    pub(super) fn own_copy(&self) -> CopyState {
        if self.migration.is_some() { CopyState::InSync } else { CopyState::Failed }
    }
}

/// A part that this host owns or has a copy of.
pub(in super::super) struct PartHandle {
    pub(in super::super) id: PartId,
    pub(super) snapshot: SyncBox<watch::Sender<PartSnapshot>>,
    /// Makes the worker decide again.
    pub(super) wakeup: Notify,
    pub(super) request: Mutex<Option<HandOverRequest>>,
    log: Mutex<VecDeque<(i64, String)>>,
}

impl PartHandle {
    pub(super) fn new(id: PartId) -> Self {
        let (request, log) = Default::default();
        Self { id, snapshot: SyncBox::new(watch::Sender::default()), wakeup: Notify::new(), request, log }
    }

    /// Makes the worker decide again.
    pub(in super::super) fn wake(&self) {
        self.wakeup.notify_one();
    }

    /// Adds an event to the host's log and to that of the flow.
    pub(super) fn log(&self, event: String) {
        tracing::info!(
            target: "kailash::host::placement::part::handle",
            part = %self.id,
            event,
            "a part of a placed flow changed"
        );
        let mut log = self.log.locked();
        if log.len() == MAX_LOG_ENTRIES {
            log.pop_front();
        }
        log.push_back((SystemClock::default().now().unix_micros(), event));
    }

    /// Waits until `check` returns a result.
    pub(in super::super) async fn wait_for<T>(&self, check: impl Fn(&PartSnapshot) -> Option<T>) -> T {
        let mut snapshots = self.snapshot.subscribe();
        loop {
            if let Some(result) = check(&snapshots.borrow_and_update()) {
                return result;
            }
            // This cannot fail, because `self` owns the sender.
            drop(snapshots.changed().await);
        }
    }

    /// Waits until no node of the part runs on this host.
    pub(super) async fn halted(&self) {
        self.wait_for(|snapshot| (snapshot.activity != PartActivity::Running).then_some(())).await;
    }

    pub(in super::super) fn control(&self) -> Option<FlowControl> {
        self.snapshot.borrow().control.clone()
    }

    /// Returns the size of the copy.
    pub(in super::super) fn bytes(&self) -> u64 {
        self.snapshot.borrow().copy.iter().flatten().map(PartCopy::bytes).sum()
    }

    pub(super) fn disk_writes(&self) -> DiskWrites {
        self.snapshot.borrow().copy.iter().flatten().map(PartCopy::disk_writes).sum()
    }

    /// Returns the statistics of the nodes, accumulated over the epochs on this host.
    pub(in super::super) fn stats(&self) -> Vec<NodeStats> {
        let snapshot = self.snapshot.borrow();
        match &snapshot.control {
            Some(control) => accumulate(control.stats(), &snapshot.earlier_stats),
            None => snapshot.earlier_stats.clone(),
        }
    }

    pub(in super::super) fn report(&self) -> PartReport {
        let state_bytes = self.bytes();
        let nodes = self.stats().into_iter().map(Into::into).collect();
        let id = self.id.clone();
        let log = self.log.locked().clone().into();
        let snapshot = self.snapshot.borrow();
        let activity = snapshot.activity.clone();
        let results = snapshot.results.clone();
        let health = snapshot
            .control
            .iter()
            .flat_map(|control| control.stats().into_iter().map(|stats| stats.node).zip(control.health()))
            .collect();
        let outcome = snapshot.outcome.clone();
        PartReport {
            id,
            activity,
            restarts: snapshot.restarts,
            state_bytes,
            nodes,
            results,
            log,
            health,
            outcome,
            outcome_version: snapshot.outcome_version,
        }
    }

    /// Stops the nodes and makes `to` the owner. Returns when the nodes were asked to stop.
    pub(super) async fn hand_over(&self, to: Text, migration: Option<Text>, forces: bool) -> Result<Instant> {
        let stop = StopRequest { limit: Duration::from_secs(if forces { 2 } else { 10 }), forces };
        let (reply, result) = oneshot::channel();
        *self.request.locked() =
            Some(HandOverRequest { to, migration, stop, made_at: Instant::now(), reply });
        self.wake();
        result.await.unwrap_or_else(|_| Err(interrupted(&self.id, "its host has given it up")))
    }

    /// Hands the part to a standby, if this host leads it and one is in sync.
    pub(super) async fn hand_to_standby(&self, cluster: &ClusterClient) -> Result<()> {
        let view = cluster.view();
        let Some(assignment) = view.parts.get(&self.id).filter(|part| part.value.owner == cluster.host)
        else {
            return Ok(());
        };

        let heir = view.standby_for_hand_over(&assignment.value);
        let link = heir.and_then(|heir| self.snapshot.borrow().standbys.get(heir).cloned());
        let (Some(heir), Some(link)) = (heir, link) else {
            if !assignment.value.standbys.is_empty() {
                self.log(format!("{} stops, and no standby is ready to take it", cluster.host));
            }
            return Ok(());
        };

        timeout(PREPARE_TIMEOUT, link.standby.prepare(false)).await.unwrap_or(Ok(None))?;
        self.hand_over(heir.clone(), None, true).await.map(drop)
    }
}

/// Returns the error for a move that cannot continue.
pub(super) fn interrupted(part: &PartId, reason: &str) -> Error {
    Error::new(ErrorKind::Unavailable, "migration.interrupted", format!("cannot move `{part}`: {reason}"))
}
