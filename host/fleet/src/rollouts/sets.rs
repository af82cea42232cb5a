//! What the rollout of a set adds: after its end, the leader settles the members that exist once in a cluster.

use std::{convert::Infallible, sync::Arc, time::Duration};

use kailash_core::{Result, Retry, Text, locks::MutexExt};
use kailash_edge::{
    desired::{RolloutOptions, RolloutState, VersionRole, is_stale_write},
    fleet::HostSelector,
};
use tokio::time::sleep;

use super::{
    RolloutService, Rollouts, SubjectKey, SubjectVersion, member::describe, records::RolloutRecord,
    requests::check_readable,
};

/// The kind of the rollouts of sets.
pub const SET_KIND: &str = "set";

/// How soon a set is settled again after a failure, and a follower checks whether it leads.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The last version of a set that has completed its rollout and was not undone.
pub struct StableSet {
    /// Its content.
    pub version: SubjectVersion,
    /// Its hosts.
    pub selector: HostSelector,
    /// The options of the latest rollout.
    pub options: RolloutOptions,
    /// False while some hosts may serve another version.
    pub is_served: bool,
}

impl RolloutRecord {
    /// Returns the stable version, and one that is being rolled out.
    pub(super) fn held_versions(&self) -> impl Iterator<Item = &SubjectVersion> {
        let rollout = &self.rollout;
        let has_ended = matches!(rollout.state(), RolloutState::Completed | RolloutState::RolledBack);
        let candidate = Some(rollout.candidate()).filter(|_| !has_ended);
        rollout.stable().into_iter().chain(candidate).map(|version| &version.subject)
    }

    /// Returns the version to which the shared members of a set still have to follow.
    pub(super) fn unsettled(&self, key: &SubjectKey) -> Option<VersionRole> {
        let role = match self.rollout.state() {
            RolloutState::Completed => VersionRole::Candidate,
            RolloutState::RolledBack => VersionRole::Previous,
            _ => return None,
        };
        (key.kind == SET_KIND && self.settled != Some(role)).then_some(role)
    }

    /// Returns the state that users see. A set has not ended before it is settled.
    pub(super) fn state(&self, key: &SubjectKey) -> RolloutState {
        match self.unsettled(key) {
            Some(VersionRole::Candidate) => RolloutState::InProgress,
            Some(VersionRole::Previous) => RolloutState::RollingBack,
            None => self.rollout.state(),
        }
    }
}

impl Rollouts {
    /// Returns the stable version of the set `name`, if it has one.
    #[doc(hidden)]
    pub async fn stable_set(&self, name: &str) -> Result<Option<StableSet>> {
        let key = SubjectKey::new(SET_KIND, name);
        let view = self.0.store.fresh_view().await?;
        check_readable(&view, &key)?;
        Ok(view.rollouts.get(&key).and_then(|record| {
            let stable = record.value.rollout.stable()?;
            Some(StableSet {
                version: stable.subject.clone(),
                selector: stable.selector.clone(),
                options: record.value.rollout.options().clone(),
                is_served: matches!(
                    record.value.state(&key),
                    RolloutState::Completed | RolloutState::RolledBack
                ),
            })
        }))
    }

    /// Returns each set with its stable version, and with one that is being rolled out. It asks no other host.
    #[doc(hidden)]
    pub fn set_versions(&self) -> Vec<(Text, SubjectVersion)> {
        let view = self.0.store.view();
        let mut versions = Vec::new();
        for (key, record) in view.rollouts.iter().filter(|(key, _)| key.kind == SET_KIND) {
            versions.extend(record.value.held_versions().map(|version| (key.name.clone(), version.clone())));
        }
        versions
    }

    /// Returns each set with the newest version that was rolled out, in any state, and with the one before it.
    #[doc(hidden)]
    pub async fn latest_sets(&self) -> Result<Vec<(Text, SubjectVersion, Option<SubjectVersion>)>> {
        let view = self.0.store.readable_view().await?;
        let mut sets = Vec::new();
        for (key, record) in view.rollouts.iter().filter(|(key, _)| key.kind == SET_KIND) {
            let rollout = &record.value.rollout;
            let previous = rollout.version(VersionRole::Previous).map(|version| version.subject.clone());
            sets.push((key.name.clone(), rollout.candidate().subject.clone(), previous));
        }
        Ok(sets)
    }

    /// Returns whether this host is still stopping the members of a set that was removed.
    #[doc(hidden)]
    pub fn is_removing_set(&self) -> bool {
        let view = self.0.store.view();
        let is_removed =
            |key: &SubjectKey| !view.rollouts.contains_key(key) && !view.unreadable.contains_key(key);
        let members = self.0.members.locked();
        members.iter().any(|(key, member)| key.kind == SET_KIND && is_removed(key) && !member.has_failed())
    }

    /// Returns whether there is a rollout of this kind and name, as far as this host knows.
    #[doc(hidden)]
    pub fn exists(&self, kind: &str, name: &str) -> bool {
        self.0.store.view().rollouts.contains_key(&SubjectKey::new(kind, name))
    }
}

impl RolloutService {
    /// Has a task of its own, because a placed flow may take seconds to start.
    pub(super) async fn settle_sets(self: Arc<Self>) -> Result<Infallible> {
        let mut views = self.store.views.subscribe();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let mut is_due = false;
            for (key, stored) in &view.rollouts {
                self.start_schedules(key, &stored.value).await;

                let Some(role) = stored.value.unsettled(key) else { continue };
                is_due = true;
                if view.is_current
                    && self.is_controller().await
                    && let Err(error) = self.settle(key, role).await
                {
                    tracing::warn!(
                        target: "kailash::host::rollouts::sets",
                        rollout = %key,
                        %error,
                        "cannot change the schedules or placed flows of a set; retrying"
                    );
                }
            }
            tokio::select! {
                _ = views.changed() => {}
                () = sleep(RETRY_INTERVAL), if is_due => {}
            }
        }
    }

    /// In a cluster, a schedule might run on a host that has not switched yet. A rollout that halts instead of rolling
    /// back would leave it behind.
    fn starts_schedules_early(&self, key: &SubjectKey, record: &RolloutRecord) -> bool {
        let rollout = &record.rollout;
        key.kind == SET_KIND && self.links.is_none() && rollout.options().rollback_on_error()
    }

    async fn start_schedules(&self, key: &SubjectKey, record: &RolloutRecord) {
        let rollout = &record.rollout;
        if !self.starts_schedules_early(key, record) || rollout.state() != RolloutState::InProgress {
            return;
        }

        let is_served = self.own_report(key, rollout).progress.serving == Some(VersionRole::Candidate);
        if is_served && let Some(subject) = self.subject(&key.kind) {
            // Settling the set repeats this, and reports a failure.
            drop(subject.start_schedules(&rollout.candidate().subject).await);
        }
    }

    async fn settle(&self, key: &SubjectKey, role: VersionRole) -> Result<()> {
        let view = self.store.fresh_view().await?;
        let stored = view.rollouts.get(key).filter(|stored| stored.value.unsettled(key) == Some(role));
        let (Some(stored), Some(subject)) = (stored, self.subject(&key.kind)) else { return Ok(()) };
        let rollout = &stored.value.rollout;
        let is_undo = role == VersionRole::Previous;
        let left = if is_undo { VersionRole::Candidate } else { VersionRole::Previous };
        let version = |role| rollout.version(role).map(|version| &version.subject);
        let failure = match subject.settle(version(left), version(role), is_undo).await {
            Err(error) if error.retry() != Retry::Never => return Err(error),
            settled => settled.err(),
        };
        let mut record = RolloutRecord::clone(&stored.value);
        record.settled = Some(role);
        if let Some(failure) = failure {
            record.rollout.fail(&describe(&failure), self.store.now().await?);
        }
        // After a change of the record, the next round decides again.
        self.store
            .put(key, &record, Some(stored.revision))
            .await
            .or_else(|error| if is_stale_write(&error) { Ok(()) } else { Err(error) })
    }

    /// Removes the shared members of a set whose rollout is about to be deleted.
    pub(super) async fn dissolve(&self, key: &SubjectKey, record: &RolloutRecord) -> Result<()> {
        let Some(subject) = self.subject(&key.kind) else { return Ok(()) };
        let stable = record.rollout.stable().map(|stable| &stable.subject);

        let is_undecided = record.rollout.state() != RolloutState::Completed && record.settled.is_none();
        if is_undecided && self.starts_schedules_early(key, record) {
            subject.settle(Some(&record.rollout.candidate().subject), stable, true).await?;
        }
        subject.settle(stable, None, false).await
    }
}
