//! Follows the availability and the leases of the cluster's members, and publishes the profile of this one.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Result, Text, locks::MutexExt};
use kailash_edge::{
    coordination::{Consistency, state::ChangeKind},
    data::STRONG_PREFIX,
    desired::DESIRED_PREFIX,
    directory::HostProfile,
    orchestration::{ClusterView, HostView, ViewChange},
};
use tokio::time::{Instant, sleep};

use super::{
    client::ClusterClient,
    lease::{host_of_lease, lease_name},
};

/// The shortest time between two writes of the profile.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// For how long an expired lease marks its host as offline. Its lifecycle entry has expired by then, or it is back.
const LAPSE_MEMORY: Duration = Duration::from_secs(5);

/// Supplies the part of the view that is not in the desired state.
pub(super) struct MemberWatcher {
    cluster: Arc<ClusterClient>,
    /// The hosts whose lease has expired recently, and when.
    lapsed: Mutex<BTreeMap<Text, Instant>>,
}

impl MemberWatcher {
    pub(super) fn new(cluster: &Arc<ClusterClient>) -> Self {
        Self { cluster: Arc::clone(cluster), lapsed: Mutex::default() }
    }

    /// Updates the members, their availability and their leases.
    pub(super) async fn update_hosts(&self, view: &mut ClusterView) -> Result<()> {
        let members = self.cluster.coordinator.status().members;
        let mut known = std::mem::take(&mut view.hosts);
        view.voters = members.iter().filter(|member| member.voter).count();
        view.leases.clear();
        for member in members {
            let lease =
                self.cluster.coordinator.holder(&lease_name(&member.host), Consistency::StaleOk).await?.value;
            let has_lapsed = lease.is_none()
                && self.lapsed.locked().get(&member.host).is_some_and(|since| since.elapsed() < LAPSE_MEMORY);
            let unavailable = match self.cluster.coordinator.lifecycle(member.id)? {
                Some(state) if state.admits_work() && !has_lapsed => None,
                Some(state) if !state.admits_work() => Some(state.as_str().into()),
                _ => Some(Text::from("offline")),
            };
            view.leases.extend(lease.map(|lease| (member.host.clone(), lease.token)));
            // A host that has lost its disk joins as a new member, next to its old one.
            if view.hosts.get(&member.host).is_none_or(|other| other.unavailable.is_some()) {
                let host = view
                    .hosts
                    .remove(&member.host)
                    .or_else(|| known.remove(&member.host))
                    .unwrap_or_default();
                view.hosts.insert(member.host, HostView { unavailable, ..host });
            }
        }
        Ok(())
    }

    /// Rebuilds the view when a lease or the lifecycle state of a host changes.
    pub(super) async fn run(self: Arc<Self>) -> Result<Infallible> {
        loop {
            let mut changes = self
                .cluster
                .coordinator
                .watch(self.cluster.coordinator.status().applied.map_or(0, |last| last + 1));
            self.cluster.wakeup.notify_one();
            while let Ok(change) = changes.next().await {
                let concerns_a_host = match &change.what {
                    ChangeKind::Freed { lease, lapsed, .. } => host_of_lease(lease)
                        .inspect(|host| {
                            self.lapsed.locked().extend(lapsed.then(|| (Text::from(*host), Instant::now())));
                        })
                        .is_some(),
                    ChangeKind::Granted { lease, .. } => host_of_lease(lease).is_some(),
                    ChangeKind::Put { key, .. } | ChangeKind::Deleted { key, .. } => {
                        key.starts_with("lifecycle/")
                            && ![DESIRED_PREFIX, STRONG_PREFIX].iter().any(|prefix| key.starts_with(prefix))
                    }
                    _ => false,
                };
                if concerns_a_host {
                    self.cluster.wakeup.notify_one();
                }
            }
            // A snapshot has replaced the changes, or the member has stopped.
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Keeps the profile of this host in the directory.
pub(super) async fn publish_profile(cluster: Arc<ClusterClient>, profile: HostProfile) -> Result<Infallible> {
    loop {
        let outdated = |view: &ClusterView| {
            let published = view.hosts.get(&cluster.host)?.profile.as_ref();
            let is_current = published.is_some_and(|published| *published.value == profile);
            (!is_current).then(|| published.map(|published| published.revision))
        };
        let expected = cluster.wait_for_view(outdated).await;
        let change = ViewChange::Host { id: cluster.host.clone(), expected, value: Some(profile.clone()) };
        if let Err(error) = change.write(&cluster.store).await {
            tracing::debug!(
                target: "kailash::host::placement::members",
                %error,
                "cannot publish the profile of this host"
            );
        }
        sleep(PUBLISH_INTERVAL).await;
    }
}
