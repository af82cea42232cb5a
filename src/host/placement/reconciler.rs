//! Builds the host's view of the cluster from the desired state, and starts a worker for each part that concerns it.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, Result, Text, locks::MutexExt};
use kailash_edge::{
    coordination::{Consistency, state::ChangeKind},
    data::STRONG_PREFIX,
    desired::{DESIRED_PREFIX, DesiredState, Reconciler, reconcile},
    orchestration::{ClusterView, HostView, ViewChange},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    agent::Agent,
    blocking,
    lease::{host_of_lease, lease_name},
    part::{copy_folder, run_part},
};

/// The interval at which the view is rebuilt while flows run. A change of the membership causes no event.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// For how long an expired lease marks its host as offline. Its lifecycle entry has expired by then, or it is back.
const LAPSE_MEMORY: Duration = Duration::from_secs(5);

struct PartReconciler {
    agent: Arc<Agent>,
    /// The state of the last round, or `None` before the first.
    previous: Option<DesiredState>,
    workers: JoinSet<()>,
}

impl Reconciler for PartReconciler {
    async fn reconcile(&mut self, state: &DesiredState) -> Result<Option<Duration>> {
        while let Some(ended) = self.workers.try_join_next() {
            ended.map_err(|error| Error::internal(format!("the worker of a part failed: {error}")))?;
        }
        let agent = &self.agent;
        let mut view = ClusterView::clone(&agent.view());
        agent.update_hosts(&mut view).await?;
        let previous = self.previous.replace(state.clone());
        view.update(state, previous.as_ref().unwrap_or(&DesiredState::new()));
        let view = Arc::new(view);
        let involved = view
            .parts
            .iter()
            .filter(|(id, part)| part.value.involves(&agent.host) && view.flow_of(id).is_some());
        let involved: Vec<_> = involved.map(|(id, _)| id).collect();
        if previous.is_none() && !view.has_unreadable_flows {
            agent
                .remove_copies_except(involved.iter().map(|id| copy_folder(&agent.folder, id)).collect())
                .await;
        }
        agent.views.send_if_modified(|current| *std::mem::replace(current, Arc::clone(&view)) != *view);
        for id in involved {
            if !agent.parts.borrow().contains_key(id) {
                self.workers.spawn(run_part(agent, id.clone()).boxed());
            }
        }
        agent.rounds.send_modify(|rounds| *rounds += 1);
        Ok(view.needs_leases().then_some(REFRESH_INTERVAL))
    }
}

impl Agent {
    pub(super) async fn follow_desired_state(self: Arc<Self>) -> Result<Infallible> {
        let mut reconciler =
            PartReconciler { agent: Arc::clone(&self), previous: None, workers: JoinSet::new() };
        reconcile(&self.store, &mut reconciler, &self.wakeup).await
    }

    /// Updates the members, their availability and their leases.
    async fn update_hosts(&self, view: &mut ClusterView) -> Result<()> {
        let members = self.coordinator.status().members;
        let mut known = std::mem::take(&mut view.hosts);
        view.voters = members.iter().filter(|member| member.voter).count();
        view.leases.clear();
        for member in members {
            let lease = self.coordinator.holder(&lease_name(&member.host), Consistency::StaleOk).await?.value;
            let has_lapsed = lease.is_none()
                && self.lapsed.locked().get(&member.host).is_some_and(|since| since.elapsed() < LAPSE_MEMORY);
            let unavailable = match self.coordinator.lifecycle(member.id)? {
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
    pub(super) async fn watch_hosts(self: Arc<Self>) -> Result<Infallible> {
        loop {
            let mut changes =
                self.coordinator.watch(self.coordinator.status().applied.map_or(0, |last| last + 1));
            self.wakeup.notify_one();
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
                    self.wakeup.notify_one();
                }
            }
            // A snapshot has replaced the changes, or the member has stopped.
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Keeps the profile of this host in the directory.
    pub(super) async fn publish_profile(self: Arc<Self>) -> Result<Infallible> {
        loop {
            let outdated = |view: &ClusterView| {
                let published = view.hosts.get(&self.host)?.profile.as_ref();
                let is_current = published.is_some_and(|published| *published.value == self.profile);
                (!is_current).then(|| published.map(|published| published.revision))
            };
            let expected = self.wait_for_view(outdated).await;
            let change =
                ViewChange::Host { id: self.host.clone(), expected, value: Some(self.profile.clone()) };
            if let Err(error) = change.write(&self.store).await {
                tracing::debug!(%error, "cannot publish the profile of this host");
            }
            sleep(REFRESH_INTERVAL).await;
        }
    }

    /// Deletes the copies that were given up while this host was down.
    async fn remove_copies_except(&self, needed: BTreeSet<std::path::PathBuf>) {
        let folder = self.folder.clone();
        let removed = blocking(move || {
            let copies = std::fs::read_dir(&folder).into_iter().flatten().flatten().map(|entry| entry.path());
            copies
                .filter(|copy| copy.is_dir() && !needed.contains(copy))
                .try_for_each(|copy| super::part::remove_copy(&copy))
        });
        if let Err(error) = removed.await {
            tracing::warn!(%error, "cannot delete a copy of a part that has moved");
        }
    }
}
