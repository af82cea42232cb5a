//! The leader's side of rollouts: collects reports, and writes each decision with one compare-and-set.
//!
//! Its decisions follow from the records, so a new leader continues them. Two controllers at once are harmless.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Result, exec::Timestamp};
use kailash_edge::desired::{RolloutState, is_stale_write};
use tokio::time::{Instant, sleep};

use super::{
    FleetMember, RolloutService, SubjectKey,
    fleet::{hosts_at_completion, hosts_to_follow},
    records::{RolloutRecord, RolloutView},
    status::return_failure,
};

/// The delay before hosts are asked again. It doubles while the records stay the same.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often a cluster with rollouts compares their hosts with their selectors, and checks who leads.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// A longer time between two decisions means that the host was frozen, or that its clock has jumped.
const MAX_DECISION_GAP: Duration = Duration::from_secs(15);

/// Measures for how long the controller has run without an outage.
struct AwakeTime {
    since: Instant,
    /// `None` while there is nothing to decide.
    last_decision: Option<Timestamp>,
}

impl AwakeTime {
    fn at_decision(&mut self, now: Timestamp) -> Duration {
        if self.last_decision.replace(now).is_some_and(|last| now.saturating_since(last) > MAX_DECISION_GAP) {
            self.since = Instant::now();
        }
        self.since.elapsed()
    }
}

impl RolloutService {
    pub(super) async fn control(self: Arc<Self>) -> Result<Infallible> {
        let mut views = self.store.views.subscribe();
        let mut interval = MIN_POLL_INTERVAL;
        let mut followed = None::<Instant>;
        let mut awake = AwakeTime { since: Instant::now(), last_decision: None };
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let active = view.rollouts.iter().filter(|(_, record)| {
                record.value.rollout.needs_reports() || record.value.rollout.is_unproven()
            });
            let active: Vec<_> = active.map(|(key, _)| key.clone()).collect();
            // The hosts of a single host's rollouts change only with its id.
            let is_renamed = view.rollouts.values().any(|record| self.has_former_id(&record.value.rollout));
            let follows = self.links.is_some() && !view.rollouts.is_empty();
            let is_due = follows && followed.is_none_or(|at| at.elapsed() >= FOLLOW_INTERVAL);
            let is_unbalanced = (is_due || is_renamed) && self.has_hosts_to_change(&view);
            let controls =
                view.is_current && (is_unbalanced || !active.is_empty()) && self.is_controller().await;
            if !controls {
                awake.last_decision = None;
            } else if let Err(error) = self.decide(&view, &active, is_unbalanced, &mut awake).await {
                tracing::warn!(
                    target: "kailash::host::rollouts::controller",
                    %error,
                    "cannot store the decision of a rollout; retrying"
                );
            }
            if is_due {
                followed = Some(Instant::now());
            }
            // An unproven version may wait for its calls for months.
            let is_urgent = view.rollouts.values().any(|record| record.value.rollout.needs_reports());
            let delay = if controls && is_urgent { interval } else { FOLLOW_INTERVAL };
            interval = tokio::select! {
                _ = views.changed() => MIN_POLL_INTERVAL,
                () = sleep(delay), if follows || !active.is_empty() => MAX_POLL_INTERVAL.min(interval * 2),
            };
        }
    }

    /// Returns whether this host is alone, leads, or stands in for a leader whose release has no rollouts.
    pub(super) async fn is_controller(&self) -> bool {
        let Some(links) = &self.links else { return true };
        match links.coordinator().leader() {
            // A host that has just started knows no others yet, and would take their versions away.
            _ if links.view().hosts.is_empty() => false,
            Some((_, leader)) if leader.host == self.profile.id => true,
            Some((_, leader)) => !links.has_profile(&leader.host) || self.lacks_rollouts(&leader.host).await,
            None => false,
        }
    }

    /// Checks the selectors against the directory, which needs no message.
    fn has_hosts_to_change(&self, view: &RolloutView) -> bool {
        let hosts = self.fleet_hosts(view);
        view.rollouts.values().any(|record| hosts_to_follow(&record.value.rollout, &hosts).is_some())
    }

    async fn decide(
        &self,
        view: &RolloutView,
        active: &[SubjectKey],
        is_unbalanced: bool,
        awake: &mut AwakeTime,
    ) -> Result<()> {
        let reports = self.collect_reports(view, active).await;
        // The records may have changed while the hosts answered.
        let now = self.store.now().await?;
        let awake = awake.at_decision(now);
        let view = self.store.view();
        let mut changes = Vec::new();
        for (key, reports) in active.iter().zip(reports) {
            let Some(stored) = view.rollouts.get(key) else { continue };
            let mut record = RolloutRecord::clone(&stored.value);
            if reports.values().any(|report| report.serves_own_version) {
                record.rollout.record_own_version();
            }
            let has_failed = return_failure(&record.rollout, &reports)
                .is_some_and(|(host, problem)| record.rollout.fail_rollback(host, problem, now));
            let reports = reports.into_iter().map(|(host, report)| (host, report.progress)).collect();
            if has_failed || record.rollout.excuse_outage(awake, now) || record.rollout.step(&reports, now) {
                if record.rollout.state() == RolloutState::Completed
                    && !stored.value.rollout.state().has_ended()
                {
                    // In the same write, because a host without an assignment stops serving.
                    let hosts = hosts_at_completion(&record.rollout, &self.fleet_hosts(&view));
                    record.rollout.reassign(hosts, now);
                }
                changes.push((key.clone(), record, stored.revision));
            }
        }
        self.write_changes(changes).await?;
        if is_unbalanced { self.follow_selectors().await } else { Ok(()) }
    }

    /// Adds new hosts to finished rollouts, and replaces lost and draining ones.
    async fn follow_selectors(&self) -> Result<()> {
        let mut hosts: Vec<_> =
            self.survey(&self.store.view()).await.into_iter().map(FleetMember::into_selectable).collect();
        let now = self.store.now().await?;
        let view = self.store.view();
        let mut changes = Vec::new();
        let (functions, others): (Vec<_>, Vec<_>) =
            view.rollouts.iter().partition(|(key, _)| key.is_function());
        for (key, stored) in functions.into_iter().chain(others) {
            key.lift_limits(&mut hosts);
            let Some(chosen) = hosts_to_follow(&stored.value.rollout, &hosts) else { continue };
            // Counted at once, so that the subjects of a lost host do not all go to the same one.
            for host in hosts.iter_mut().filter(|host| chosen.contains(&host.id)) {
                host.functions.insert(key.fleet_name());
            }
            let mut record = RolloutRecord::clone(&stored.value);
            if record.rollout.reassign(chosen, now) {
                changes.push((key.clone(), record, stored.revision));
            }
        }
        self.write_changes(changes).await
    }

    /// Writes records over their revisions. One that another writer has changed is decided again in the next round.
    async fn write_changes(&self, changes: Vec<(SubjectKey, RolloutRecord, u64)>) -> Result<()> {
        let writes =
            changes.iter().map(|(key, record, revision)| self.store.put(key, record, Some(*revision)));
        join_all(writes)
            .await
            .into_iter()
            .filter_map(Result::err)
            .find(|error| !is_stale_write(error))
            .map_or(Ok(()), Err)
    }
}
