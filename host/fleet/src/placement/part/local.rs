//! [`LocalParts`]: the parts on this host, and what their workers share.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{Error, ErrorKind, Result, SyncBox, Text};
use kailash_edge::orchestration::{ClusterView, PartId};
use kailash_host_runs::flows::{FlowStats, unwell_nodes};
use kailash_runtime::DiskWrites;
use tokio::{sync::watch, time::timeout};

use super::{
    super::{
        client::ClusterClient,
        lease::HeldLease,
        protocol::{PartActivity, PartReport},
        transfers::Transfers,
    },
    FlowBuilder, PartHandle, PartSnapshot,
};

/// How long a host that stops waits for the owners to stop counting on its standby copies.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// How far the shutdown of the host has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) enum DrainPhase {
    Serving,
    /// The host starts no part, and hands over those that it has.
    HandingOver,
    /// The remaining nodes stop.
    Stopping,
    /// The host gives up its lease.
    Leaving,
}

/// The parts that this host owns or has a copy of.
pub(in super::super) struct LocalParts {
    pub(in super::super) cluster: Arc<ClusterClient>,
    pub(in super::super) builder: Arc<FlowBuilder>,
    /// The folder of the copies.
    pub(in super::super) folder: PathBuf,
    pub(in super::super) transfers: Arc<Transfers>,
    pub(in super::super) lease: watch::Receiver<Option<HeldLease>>,
    pub(in super::super) phase: watch::Sender<DrainPhase>,
    pub(in super::super) handles: SyncBox<watch::Sender<BTreeMap<PartId, Arc<PartHandle>>>>,
}

impl LocalParts {
    pub(in super::super) fn get(&self, part: &PartId) -> Option<Arc<PartHandle>> {
        self.handles.borrow().get(part).cloned()
    }

    /// Waits until `check` returns a result for the local state of `part`.
    pub(in super::super) async fn wait_for<T>(
        &self,
        part: &PartId,
        limit: Duration,
        check: impl Fn(&PartSnapshot) -> Option<Result<T>>,
    ) -> Result<T> {
        let mut parts = self.handles.subscribe();
        let found = async {
            loop {
                let handle = parts.borrow_and_update().get(part).cloned();
                let checked = async {
                    match &handle {
                        Some(handle) => handle.wait_for(&check).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    result = checked => return result,
                    // The worker may have been replaced.
                    _ = parts.changed() => {}
                }
            }
        };
        timeout(limit, found).await.unwrap_or_else(|_| Err(not_here(part)))
    }

    /// Returns what this host knows of its parts, of one flow or of all.
    pub(in super::super) fn reports(&self, flow: Option<&str>) -> Vec<PartReport> {
        let parts = self.handles.borrow().clone();
        parts
            .values()
            .filter(|part| flow.is_none_or(|flow| part.id.flow == flow))
            .map(|part| part.report())
            .collect()
    }

    /// Returns the statistics of the nodes that this host owns, for its metrics.
    pub(in super::super) fn flow_stats(&self) -> Vec<FlowStats> {
        let view = self.cluster.view();
        let parts = self.handles.borrow().clone();
        let mut flows = BTreeMap::new();
        let is_owned =
            |id: &PartId| view.parts.get(id).is_some_and(|part| part.value.owner == self.cluster.host);
        for part in parts.values().filter(|part| is_owned(&part.id)) {
            let name = part.id.flow.clone();
            let report = part.report();
            let flow = flows.entry(name.clone()).or_insert(FlowStats {
                name,
                is_running: false,
                restarts: 0,
                nodes: Vec::new(),
                unwell: BTreeSet::new(),
            });
            flow.is_running |= report.activity == PartActivity::Running;
            flow.restarts += report.restarts;
            flow.unwell.extend(unwell_nodes(&report.health));
            flow.nodes.extend(report.nodes.into_iter().map(Into::into));
        }
        flows.into_values().collect()
    }

    /// Returns what this host writes for each flow, as the owner of its parts or as their standby.
    pub(in super::super) fn disk_writes(&self) -> BTreeMap<Text, DiskWrites> {
        let parts = self.handles.borrow().clone();
        let mut flows = BTreeMap::new();
        for part in parts.values() {
            let total: &mut DiskWrites = flows.entry(part.id.flow.clone()).or_default();
            *total = [*total, part.disk_writes()].into_iter().sum();
        }
        flows
    }

    /// Hands the parts of this host to their standbys and stops the others, within about `limit`.
    pub(in super::super) async fn drain(&self, limit: Duration) {
        self.phase.send_replace(DrainPhase::HandingOver);
        let parts: Vec<_> = self.handles.borrow().values().cloned().collect();
        // One at a time: two neighbours that stop together wait for each other's reliable links.
        let hand_over = async {
            for part in &parts {
                if let Err(error) = part.hand_to_standby(&self.cluster).await {
                    tracing::warn!(
                        target: "kailash::host::placement::part::local",
                        part = %part.id,
                        %error,
                        "cannot hand the part to a standby before the host stops"
                    );
                }
            }
        };
        drop(timeout(limit / 2, hand_over).await);
        self.phase.send_replace(DrainPhase::Stopping);
        drop(timeout(limit / 2, join_all(parts.iter().map(|part| part.halted()))).await);
        self.phase.send_replace(DrainPhase::Leaving);
        let has_left = |view: &ClusterView| {
            let is_awaited = view.parts.values().any(|part| {
                view.leases.contains_key(&part.value.owner)
                    && part.value.in_sync().any(|host| *host == self.cluster.host)
            });
            (!is_awaited && !view.leases.contains_key(&self.cluster.host)).then_some(())
        };
        if self.cluster.coordinator.status().quorum {
            drop(timeout(LEAVE_TIMEOUT, self.cluster.wait_for_view(has_left)).await);
        }
    }
}

pub(in super::super) fn not_here(part: &PartId) -> Error {
    Error::new(ErrorKind::Unavailable, "flow.away", format!("`{part}` is not ready on this host"))
}
