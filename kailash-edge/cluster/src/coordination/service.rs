//! The background task of a member: lease renewal, expiry, events and snapshot scheduling.

use std::{sync::Arc, time::Duration};

use kailash_core::exec::Monotonic;
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    Coordinator, GroupEvent, Role,
    events::StatusDiff,
    expiry::ExpirySchedule,
    failure_detector::PeerFailureDetector,
    lease_renewal::RENEWAL_INTERVAL,
    raft::{LeaderTerm, LogId},
};
use crate::lifecycle::Lifecycle;

/// A snapshot is due when the in-memory changes reach the size of the last snapshot divided by this.
const SNAPSHOT_SIZE_DIVISOR: u64 = 8;
/// The part of the last snapshot that this calculation ignores, because rewriting it is cheap.
const SMALL_SNAPSHOT_BYTES: u64 = 16 << 20;
/// The upper limit of that threshold.
const MAX_CHANGE_BYTES: usize = 32 << 20;
/// The maximum time between two iterations of the service loop.
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The minimum time between two iterations. Under load, every log entry would wake the loop.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The background task of a member.
pub struct CoordinatorService {
    coordinator: Coordinator,
    /// The expiry schedule and the leader term that it belongs to. `None` unless this member is the leader.
    deadlines: Option<(LeaderTerm, ExpirySchedule)>,
    /// The bytes of the log that the last snapshot could not free.
    retained_log_bytes: u64,
    /// The log id of the membership that the peer addresses were taken from.
    membership: Option<LogId>,
    status_diff: StatusDiff,
    failure_detector: PeerFailureDetector,
}

impl CoordinatorService {
    pub(super) fn new(coordinator: Coordinator) -> Self {
        let failure_detector = PeerFailureDetector::new(coordinator.0.settings.failure_detector_settings());
        let status_diff = StatusDiff::default();
        Self {
            coordinator,
            deadlines: None,
            retained_log_bytes: 0,
            membership: None,
            status_diff,
            failure_detector,
        }
    }

    /// Runs until `stop` is cancelled or the cluster has continued without this member, then shuts the member down.
    pub async fn run(mut self, stop: CancellationToken) {
        let shared = Arc::clone(&self.coordinator.0);
        let mut progress = shared.machine.progress();
        let mut metrics = shared.raft.metrics();
        let coordinator = self.coordinator.clone();
        let renewing = tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            let mut renewals = tokio::time::interval(RENEWAL_INTERVAL);
            renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut lifecycle = coordinator.0.settings.lifecycle.clone();
            loop {
                tokio::select! {
                    _ = renewals.tick() => coordinator.renew_held_leases().await,
                    () = lifecycle_changed(&mut lifecycle) => {}
                }
                // The next iteration retries.
                if let Err(error) = coordinator.publish_lifecycle().await {
                    tracing::debug!(target: "kailash_edge::coordinate::service", %error, "cannot publish the lifecycle state of this host");
                }
            }
        }));
        let synchronizing = tokio::spawn(self.coordinator.clone().synchronize_time());
        let _synchronizing = AbortOnDropHandle::new(synchronizing);
        let _quorum = AbortOnDropHandle::new(tokio::spawn(self.coordinator.clone().follow_leader_quorum()));
        let _restore = AbortOnDropHandle::new(tokio::spawn(self.coordinator.clone().finish_restore()));
        let _changes =
            AbortOnDropHandle::new(tokio::spawn(self.coordinator.clone().complete_abandoned_changes()));
        // Poll often enough to detect a silent peer in time, even with a short timeout.
        let poll_interval = MAX_POLL_INTERVAL.min(shared.settings.peer_timeout() / 2);
        loop {
            if let Some(error) = shared.peers.retirement() {
                tracing::error!(target: "kailash_edge::coordinate::service", %error, hint = error.hint(), "this member stops");
                break;
            }
            let now = shared.clock.monotonic();
            self.update_addresses();
            self.emit_events(now);
            self.expire_timers(now);
            self.snapshot_if_due();
            let next = self.deadlines.as_ref().and_then(|(_, deadlines)| deadlines.next_deadline());
            let wait = next.map_or(poll_interval, |at| at.saturating_since(now).min(poll_interval));
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = tokio::time::sleep(wait.min(MIN_POLL_INTERVAL)) => {}
            }
            let wait = wait.saturating_sub(MIN_POLL_INTERVAL);
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = progress.changed() => if changed.is_err() { break },
                changed = metrics.changed() => if changed.is_err() { break },
                () = tokio::time::sleep(wait) => {}
            }
        }
        self.coordinator.resign_all(stop.is_cancelled()).await;
        renewing.abort();
        self.publish_final_lifecycle().await;
        if self.coordinator.status().role == Role::Leader
            && let Err(error) = self.coordinator.transfer_leadership().await
        {
            tracing::debug!(target: "kailash_edge::coordinate::service", %error, "cannot transfer the leadership");
        }
        if let Err(error) = self.coordinator.stop().await {
            tracing::warn!(target: "kailash_edge::coordinate::service", %error, "cannot stop the Raft group cleanly");
        }
    }

    /// Publishes this host's final lifecycle state, if a quorum is available.
    async fn publish_final_lifecycle(&self) {
        if !self.coordinator.status().quorum {
            return;
        }
        let published =
            timeout(self.coordinator.0.settings.peer_timeout(), self.coordinator.publish_lifecycle());
        if !matches!(published.await, Ok(Ok(()))) {
            tracing::debug!(target: "kailash_edge::coordinate::service", "cannot publish the final lifecycle state of this host");
        }
    }

    /// Updates the peer addresses after a membership change.
    fn update_addresses(&mut self) {
        let metrics = self.coordinator.metrics();
        let membership = metrics.membership_config;
        let own = self.coordinator.member();
        if self.membership == *membership.log_id() {
            return;
        }
        self.membership = *membership.log_id();
        for (id, member) in membership.membership().nodes().filter(|(id, _)| **id != own) {
            self.coordinator.0.peers.set_address(*id, &member.address);
        }
    }

    /// Logs the group's events, reports them to the observer, and publishes peer reachability.
    fn emit_events(&mut self, now: Monotonic) {
        let shared = &self.coordinator.0;
        let status = self.coordinator.status();
        let group = self.status_diff.update(&status);
        let peers = self.failure_detector.check(&status, now);
        for event in group.iter().chain(&peers) {
            event.log();
            shared.settings.observing.0.happened(event);
        }
        if peers.iter().any(|event| matches!(event, GroupEvent::PeerBack { .. })) {
            self.resume_replication();
        }

        let hosts = self.failure_detector.reachability(&status);
        shared.reachability.send_if_modified(|current| {
            let is_new = *current != hosts;
            if is_new {
                *current = hosts;
            }
            is_new
        });
    }

    /// Ends the long pauses between attempts to replicate, because a member answers heartbeats again.
    fn resume_replication(&self) {
        let raft = self.coordinator.0.raft.clone();
        tokio::spawn(async move {
            if let Err(error) = raft.trigger().reset_backoff([]).await {
                tracing::debug!(target: "kailash_edge::coordinate::service", %error, "cannot resume the replication");
            }
        });
    }

    /// Proposes the expiry of leases and entries that are due, if this member is the leader.
    fn expire_timers(&mut self, now: Monotonic) {
        let shared = &self.coordinator.0;
        let timer_updates = shared.machine.take_timer_updates();
        let Ok(leader) = shared.raft.as_leader() else {
            self.deadlines = None;
            return;
        };
        let leader_term = leader.to_committed_leader_id();
        if self.deadlines.as_ref().is_none_or(|(term, _)| *term != leader_term) {
            // These timers already include the updates taken above.
            let all = shared
                .machine
                .with_state(|machine, _| ExpirySchedule::from_timers(machine.meta.timers(), now));
            self.deadlines = Some((leader_term, all));
        }
        let Some((_, deadlines)) = &mut self.deadlines else { return };
        for (timer_key, timer) in timer_updates {
            deadlines.set(timer_key, timer, now);
        }
        for command in deadlines.take_expired(now, |timer_key| self.coordinator.silence_of(timer_key)) {
            self.coordinator.propose_expiry(leader_term, command);
        }
    }

    fn snapshot_if_due(&mut self) {
        let shared = &self.coordinator.0;
        let (changes, table) = shared.machine.sizes();
        let limits = shared.settings.compaction;
        let change_limit =
            usize::try_from(table.saturating_sub(SMALL_SNAPSHOT_BYTES) / SNAPSHOT_SIZE_DIVISOR)
                .unwrap_or(usize::MAX)
                .min(MAX_CHANGE_BYTES);
        let log = shared.log.bytes();
        self.retained_log_bytes = self.retained_log_bytes.min(log);
        if changes < limits.changes.max(change_limit) && log - self.retained_log_bytes < limits.log.max(table)
        {
            return;
        }
        self.retained_log_bytes = log;
        let raft = shared.raft.clone();
        tokio::spawn(async move {
            if let Err(error) = raft.trigger().snapshot().await {
                tracing::debug!(target: "kailash_edge::coordinate::service", %error, "cannot trigger a snapshot");
            }
        });
    }
}

/// Waits until the host's lifecycle state changes.
async fn lifecycle_changed(lifecycle: &mut Option<watch::Receiver<Lifecycle>>) {
    let changed = match lifecycle {
        Some(lifecycle) => lifecycle.changed().await.is_ok(),
        None => false,
    };
    if !changed {
        // Without a sender, the state never changes again.
        std::future::pending::<()>().await;
    }
}
