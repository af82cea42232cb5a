//! The member's side of a rollout: makes this host stage and serve what the records assign to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use kailash_core::{Error, Result, Retry, Text, locks::MutexExt};
use kailash_edge::desired::{
    CallSample, FleetRollout, HostAssignment, HostReport, RolloutState, VersionRole,
};
use kailash_host_base::supervisor::RestartBackoff;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    MemberReport, RolloutService, SET_KIND, SubjectKey, SubjectVersion,
    fleet::hosts_to_follow,
    records::{RolloutView, SelectedVersion},
    store::unavailable,
    task_failed,
};

/// How long a start or a removal waits for the workers of this host, and how often it checks.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
const MEMBER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The length at which an error is cut, since it may become part of the record.
const MAX_ERROR_CHARS: usize = 1000;

/// What this host has done for one subject.
#[derive(Clone, Default)]
pub(super) struct MemberState {
    /// The version that it serves, and since when.
    serving: Option<(Arc<SubjectVersion>, Instant)>,
    staged: Option<Arc<SubjectVersion>>,
    /// Whether the subject may have a version, also one from before a restart.
    is_installed: bool,
    /// The version that this host's disk has as served.
    recorded: Option<Arc<SubjectVersion>>,
    /// Whether the first attempt after a restart has not ended.
    is_restoring: bool,
    /// Why the last attempt failed.
    error: Option<Text>,
    /// The id of the rollout whose candidate has failed with an error that allows no retry.
    failed_rollout: Option<u64>,
    /// Why the host cannot return to what it served before the rollout, if a retry will not help.
    return_failure: Option<Text>,
}

impl MemberState {
    pub(super) fn installed(version: Option<SubjectVersion>) -> Self {
        Self { is_installed: true, recorded: version.map(Arc::new), is_restoring: true, ..Self::default() }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    fn served(&self) -> Option<&SubjectVersion> {
        self.serving.as_ref().map(|(version, _)| &**version)
    }
}

/// What a view asks of this host for one subject.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MemberGoal {
    /// Follow this assignment of the rollout with this id.
    Follow { id: u64, assignment: HostAssignment, is_completed_set: bool },
    /// Serve nothing, but keep the saved state.
    Leave,
    /// Serve nothing, and delete the saved state.
    Remove,
    /// Serve what the host served last, because the record is unreadable or the view may be outdated.
    Hold,
}

impl RolloutService {
    fn goal(&self, view: &RolloutView, key: &SubjectKey) -> MemberGoal {
        let rollout = view.rollouts.get(key).map(|record| &record.value.rollout);
        // After a restart, the view is as old as the cluster's last snapshot until the host reaches a quorum.
        if !view.is_current || rollout.is_some_and(|rollout| self.has_former_id(rollout)) {
            return MemberGoal::Hold;
        }
        // Until it is settled, a set may still be undone for its placed flows.
        let is_completed_set = key.kind == SET_KIND
            && view
                .rollouts
                .get(key)
                .is_some_and(|record| record.value.state(key) == RolloutState::Completed);
        match rollout.map(|rollout| (rollout.id(), rollout.assignment(&self.profile.id))) {
            Some((id, assignment)) if assignment != HostAssignment::default() => {
                MemberGoal::Follow { id, assignment, is_completed_set }
            }
            _ if view.unreadable.contains_key(key) => MemberGoal::Hold,
            None if view.removed.contains(key) => MemberGoal::Remove,
            _ => MemberGoal::Leave,
        }
    }

    pub(super) fn has_state(&self, key: &SubjectKey) -> bool {
        self.subject(&key.kind).is_some_and(|subject| subject.has_state(&key.name))
    }

    /// Returns whether this is a single host, and `rollout` names it by an id that it no longer has.
    pub(super) fn has_former_id(&self, rollout: &FleetRollout<SelectedVersion>) -> bool {
        self.links.is_none() && rollout.hosts().into_iter().all(|host| *host != self.profile.id)
    }

    async fn goal_changed(&self, key: &SubjectKey, goal: MemberGoal) {
        // This cannot fail, because `self` owns the sender.
        drop(self.store.views.subscribe().wait_for(|view| self.goal(view, key) != goal).await);
    }

    fn member<T>(&self, key: &SubjectKey, access: impl FnOnce(&mut MemberState) -> T) -> T {
        access(self.members.locked().entry(key.clone()).or_default())
    }

    /// Returns whether this host has tried to serve all that its cluster has assigned, or is about to assign, to it.
    pub(super) fn is_caught_up(&self) -> bool {
        let view = self.store.view();
        let hosts = self.fleet_hosts(&view);
        let own = &self.profile.id;
        let members = self.members.locked();
        view.is_current
            && view.rollouts.iter().all(|(key, record)| {
                let rollout = &record.value.rollout;
                match rollout.assignment(own).serving {
                    Some(_) => members.get(key).is_some_and(|of| of.serving.is_some() || of.error.is_some()),
                    // The limits of functions are known only to the controller.
                    None => {
                        key.is_function()
                            || hosts_to_follow(rollout, &hosts).is_none_or(|next| !next.contains(own))
                    }
                }
            })
    }

    pub(super) async fn wait_until_restored(&self) {
        self.wait_for_members(|members| !members.values().any(|member| member.is_restoring)).await;
    }

    /// Waits until `is_done`, but only briefly: the workers continue in any case.
    pub(super) async fn wait_for_members(
        &self,
        is_done: impl Fn(&BTreeMap<SubjectKey, MemberState>) -> bool,
    ) {
        let deadline = Instant::now() + MEMBER_TIMEOUT;
        while !is_done(&self.members.locked()) && Instant::now() < deadline {
            sleep(MEMBER_POLL_INTERVAL).await;
        }
    }

    /// Runs one worker for each subject that concerns this host, so that a slow one delays no other.
    pub(super) async fn run_members(self: Arc<Self>) -> Result<Infallible> {
        let mut views = self.store.views.subscribe();
        let mut workers = JoinSet::new();
        let mut running = BTreeSet::new();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let known: Vec<_> = self.members.locked().keys().cloned().collect();
            let assigned =
                view.rollouts.keys().filter(|key| matches!(self.goal(&view, key), MemberGoal::Follow { .. }));
            let removed = view
                .removed
                .iter()
                .filter(|key| self.goal(&view, key) == MemberGoal::Remove && self.has_state(key));
            for key in assigned.chain(removed).cloned().chain(known) {
                if running.insert(key.clone()) {
                    workers.spawn(Arc::clone(&self).run_member(key).boxed());
                }
            }
            tokio::select! {
                _ = views.changed() => {}
                Some(ended) = workers.join_next() => {
                    running.remove(&ended.map_err(|error| task_failed(&error))?);
                }
            }
        }
    }

    /// Follows the records of `key` until this host no longer serves it.
    async fn run_member(self: Arc<Self>, key: SubjectKey) -> SubjectKey {
        let mut backoff = RestartBackoff::start();
        loop {
            let view = self.store.view();
            let goal = self.goal(&view, &key);
            let error = match (goal, view.rollouts.get(&key)) {
                (MemberGoal::Follow { assignment, .. }, Some(record)) => {
                    self.follow(&key, &record.value.rollout, assignment, goal).await.err()
                }
                (MemberGoal::Leave | MemberGoal::Remove, _) => match self.leave(&key, goal).await {
                    Ok(()) => {
                        self.members.locked().remove(&key);
                        return key;
                    }
                    Err(error) => Some(error),
                },
                _ => self.serve_recorded(&key, goal).await.err(),
            };
            drop(view);
            let message = error.as_ref().map(describe);
            let is_outdated = self.goal(&self.store.view(), &key) != goal;
            let is_new = self.member(&key, |member| {
                // A new goal may have cancelled the attempt.
                member.is_restoring &= is_outdated;
                std::mem::replace(&mut member.error, message.clone()) != message
            });
            if let Some(error) = error.as_ref().filter(|_| is_new) {
                tracing::warn!(
                    target: "kailash::host::rollouts::member",
                    rollout = %key,
                    %error,
                    "cannot stage or serve a version; retrying"
                );
            }
            let delay = error.map(|error| backoff.next_delay(error));
            tokio::select! {
                () = self.goal_changed(&key, goal) => backoff = RestartBackoff::start(),
                () = sleep(delay.unwrap_or_default()), if delay.is_some() => backoff.record_start(),
            }
        }
    }

    async fn leave(&self, key: &SubjectKey, goal: MemberGoal) -> Result<()> {
        if let Some(subject) = self.subject(&key.kind).filter(|_| goal == MemberGoal::Remove) {
            subject.delete_state(&key.name).await?;
        }
        let served = self.serve(key, None, goal).await;
        self.record_return(key, served.as_ref().err(), goal).await;
        served
    }

    /// Records the `error` of a return to what the host served before the rollout.
    async fn record_return(&self, key: &SubjectKey, error: Option<&Error>, goal: MemberGoal) {
        let failure = error.filter(|error| error.retry() == Retry::Never).map(describe);
        if failure.is_some() {
            // The host keeps its version, also after a restart. `error` is the one to report.
            drop(self.serve_recorded(key, goal).await);
        }
        self.member(key, |member| member.return_failure = failure);
    }

    /// Serves the version from before the restart, unless the host serves one already.
    async fn serve_recorded(&self, key: &SubjectKey, goal: MemberGoal) -> Result<()> {
        let recorded =
            self.member(key, |member| member.recorded.clone().filter(|_| member.serving.is_none()));
        let Some(version) = recorded else { return Ok(()) };
        self.serve(key, Some(&*version), goal).await
    }

    async fn follow(
        &self,
        key: &SubjectKey,
        rollout: &FleetRollout<SelectedVersion>,
        assignment: HostAssignment,
        goal: MemberGoal,
    ) -> Result<()> {
        let wanted =
            assignment.serving.and_then(|role| rollout.version(role)).map(|version| &version.subject);
        let served = self.serve_holding(key, wanted, goal, assignment.holds_failed_items).await;
        let is_candidate = assignment.serving == Some(VersionRole::Candidate);
        self.record_return(key, served.as_ref().err().filter(|_| !is_candidate), goal).await;
        // Also if the previous version cannot be served, since the candidate may be its repair.
        let staged = match assignment.stages_candidate {
            true => self.stage(key, &rollout.candidate().subject, goal).await.map(drop),
            false => Ok(()),
        };
        let of_candidate = if is_candidate { &served } else { &staged };
        let has_failed = of_candidate.as_ref().is_err_and(|error| error.retry() == Retry::Never);
        self.member(key, |member| member.failed_rollout = has_failed.then(|| rollout.id()));
        staged.and(served)?;
        match (goal, self.subject(&key.kind), wanted) {
            (MemberGoal::Follow { is_completed_set: true, .. }, Some(subject), Some(version)) => {
                subject.complete(&key.name, version).await
            }
            _ => Ok(()),
        }
    }

    /// Serves `version`. The hold on failed items starts before a candidate does, and outlasts one that is taken back.
    async fn serve_holding(
        &self,
        key: &SubjectKey,
        version: Option<&SubjectVersion>,
        goal: MemberGoal,
        holds: bool,
    ) -> Result<()> {
        let subject = self.subject(&key.kind).ok_or_else(|| unsupported(key))?;
        if holds {
            subject.hold_failed_items(&key.name, true).await?;
        }
        self.serve(key, version, goal).await?;
        // A new goal may have cancelled the switch.
        if self.member(key, |member| member.served() == version) {
            subject.hold_failed_items(&key.name, holds).await?;
        }
        Ok(())
    }

    /// Stages `version`. Returns false if `goal` is outdated before that ends.
    async fn stage(&self, key: &SubjectKey, version: &SubjectVersion, goal: MemberGoal) -> Result<bool> {
        if self.member(key, |member| member.staged.as_deref() == Some(version)) {
            return Ok(true);
        }
        let subject = self.subject(&key.kind).ok_or_else(|| unsupported(key))?;
        self.member(key, |member| member.staged = None);
        tokio::select! {
            staged = subject.stage(&key.name, version) => staged?,
            () = self.goal_changed(key, goal) => return Ok(false),
        }
        self.member(key, |member| member.staged = Some(Arc::new(version.clone())));
        Ok(true)
    }

    /// Serves `version`, and drops a staged version that `goal` does not need.
    async fn serve(
        &self,
        key: &SubjectKey,
        version: Option<&SubjectVersion>,
        goal: MemberGoal,
    ) -> Result<()> {
        let state = self.member(key, |member| member.clone());
        let keeps_staged =
            matches!(goal, MemberGoal::Follow { assignment, .. } if assignment.stages_candidate);
        let is_served = state.served() == version && state.is_installed == version.is_some();
        if is_served && (keeps_staged || state.staged.is_none()) {
            return Ok(());
        }
        let subject = self.subject(&key.kind).ok_or_else(|| unsupported(key))?;
        if let Some(version) = version {
            if !self.stage(key, version, goal).await? {
                return Ok(());
            }
            if state.recorded.as_deref() != Some(version) {
                self.mark_installed(key, Some(version)).await;
            }
        }
        let served = subject.serve(&key.name, version).await;
        if served.is_err() && version.is_some() {
            // A flow has stopped its old version before the new one fails to start.
            self.member(key, |member| member.serving = None);
        }
        served?;
        self.member(key, |member| {
            let staged = member.staged.take().filter(|_| version.is_some());
            if member.served() != version {
                member.serving = staged.map(|version| (version, Instant::now()));
            }
        });
        if version.is_none() && state.is_installed {
            self.mark_installed(key, None).await;
        }
        Ok(())
    }

    async fn mark_installed(&self, key: &SubjectKey, version: Option<&SubjectVersion>) {
        // A full disk must not keep the host from serving.
        if let Err(error) = self.store.mark_installed(key, version).await {
            tracing::warn!(
                target: "kailash::host::rollouts::member",
                rollout = %key,
                %error,
                "cannot record what this host serves"
            );
        }
        self.member(key, |member| {
            member.is_installed = version.is_some();
            member.recorded = version.cloned().map(Arc::new);
        });
    }

    /// Returns what this host has done for `rollout`, the latest one of `key` that it knows.
    pub(super) fn own_report(
        &self,
        key: &SubjectKey,
        rollout: &FleetRollout<SelectedVersion>,
    ) -> MemberReport {
        let state = self.members.locked().get(key).cloned().unwrap_or_default();
        let is_served = |role: &VersionRole| {
            rollout.version(*role).is_some_and(|version| state.served() == Some(&version.subject))
        };
        let assignment = rollout.assignment(&self.profile.id);
        let subject = self.subject(&key.kind);
        let sample = match &subject {
            Some(subject) if is_served(&VersionRole::Candidate) => subject.observed(&key.name),
            Some(subject) => subject.baseline(&key.name),
            None => CallSample::default(),
        };
        let serves_own_version =
            subject.as_ref().is_some_and(|subject| subject.serves_own_version(&key.name));
        let candidate = subject.as_ref().filter(|_| is_served(&VersionRole::Candidate));
        let held = candidate
            .filter(|_| assignment.holds_failed_items)
            .and_then(|subject| subject.held_failure(&key.name));
        let failure = state.error.clone().filter(|_| state.failed_rollout == Some(rollout.id()));
        let previous = rollout.version(VersionRole::Previous).map(|version| &version.subject);
        let progress = HostReport {
            rollout: rollout.id(),
            // The assigned role comes first, because both versions are equal if only the selector changes.
            serving: assignment
                .serving
                .into_iter()
                .chain([VersionRole::Previous, VersionRole::Candidate])
                .find(is_served),
            is_staged: state.staged.as_deref() == Some(&rollout.candidate().subject),
            failure: failure.or_else(|| {
                held.map(|held| {
                    format!("{}; `max_error_increase` lets a flow drop such items", describe(&held)).into()
                })
            }),
            sample,
            sampled_for: state.serving.as_ref().map(|(_, since)| since.elapsed()).unwrap_or_default(),
            last_error: candidate.and_then(|subject| subject.last_error(&key.name)),
            idle_node: candidate.and_then(|subject| subject.idle_node(&key.name)),
            adds_flow: candidate
                .is_some_and(|subject| subject.adds_flow(previous, &rollout.candidate().subject)),
        };
        MemberReport {
            progress,
            serving: state.served().map(|served| served.version.clone()),
            staged: state.staged.as_ref().map(|staged| staged.version.clone()),
            error: state.error.clone(),
            return_failure: state.return_failure.clone(),
            serves_own_version,
        }
    }
}

/// Returns an error with its hint, in a length that a record can hold.
pub fn describe(error: &Error) -> Text {
    let hint = error.hint().map(|hint| format!(" ({hint})")).unwrap_or_default();
    format!("{error}{hint}").chars().take(MAX_ERROR_CHARS).collect::<String>().into()
}

fn unsupported(key: &SubjectKey) -> Error {
    unavailable(format!("this host cannot serve a {}", key.kind))
        .with_hint("choose other hosts with the selector, or install a build that can")
}
