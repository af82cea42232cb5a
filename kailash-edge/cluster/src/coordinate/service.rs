//! What a member does by itself: ends what was not renewed, as the leader, and makes snapshots when they are due.

use std::{sync::Arc, time::Duration};

use kailash_core::exec::Monotonic;
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    Coordinator, Role,
    expiry::Deadlines,
    hearing::Hearing,
    keeper::RENEWAL,
    noticing::Noticing,
    raft::{Lead, LogId},
};
use crate::lifecycle::Lifecycle;

/// The share of the last snapshot that may change in memory until another is made.
const SHARE: u64 = 8;
/// How many bytes of the last snapshot do not count for that share: rewriting them costs little.
const CHEAP_BYTES: u64 = 16 << 20;
/// How many bytes of changes are kept in memory at most.
const MOST_CHANGES: usize = 32 << 20;
/// How long nothing is looked at, at most.
const LOOK: Duration = Duration::from_millis(500);
/// How long between two looks at what changes: under load something changes with every entry.
const PACE: Duration = Duration::from_millis(10);

/// What a member does by itself.
pub struct CoordinatorService {
    coordinator: Coordinator,
    /// As leader in which lead.
    deadlines: Option<(Lead, Deadlines)>,
    /// How many bytes the log takes that the last snapshot could not free.
    log_rest: u64,
    /// Which membership the addresses are of.
    membership: Option<LogId>,
    noticing: Noticing,
    hearing: Hearing,
}

impl CoordinatorService {
    pub(super) fn new(coordinator: Coordinator) -> Self {
        let hearing = Hearing::new(coordinator.0.settings.suspicion());
        let noticing = Noticing::default();
        Self { coordinator, deadlines: None, log_rest: 0, membership: None, noticing, hearing }
    }

    /// Works until `stop`, then ends taking part.
    pub async fn run(mut self, stop: CancellationToken) {
        let shared = Arc::clone(&self.coordinator.0);
        let mut progress = shared.machine.progress();
        let mut metrics = shared.raft.metrics();
        let keeping = self.coordinator.clone();
        let renewing = tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            let mut renewals = tokio::time::interval(RENEWAL);
            renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut lifecycle = keeping.0.settings.lifecycle.clone();
            loop {
                tokio::select! {
                    _ = renewals.tick() => keeping.renew_kept().await,
                    () = changes(&mut lifecycle) => {}
                }
                // It is tried again before long.
                if let Err(error) = keeping.tell_lifecycle().await {
                    tracing::debug!(target: "kailash_edge::coordinate::service", %error, "cannot publish the lifecycle state of this host");
                }
            }
        }));
        let synchronizing = tokio::spawn(self.coordinator.clone().synchronize_time());
        let _synchronizing = AbortOnDropHandle::new(synchronizing);
        // Who is silent is to be noticed in time, however short that is.
        let look = LOOK.min(shared.settings.silence() / 2);
        loop {
            let now = shared.clock.monotonic();
            self.note_addresses();
            self.notice(now);
            self.end_what_is_over(now);
            self.snapshot_if_due();
            let next = self.deadlines.as_ref().and_then(|(_, deadlines)| deadlines.next());
            let wait = next.map_or(look, |at| at.saturating_since(now).min(look));
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = tokio::time::sleep(wait.min(PACE)) => {}
            }
            let wait = wait.saturating_sub(PACE);
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = progress.changed() => if changed.is_err() { break },
                changed = metrics.changed() => if changed.is_err() { break },
                () = tokio::time::sleep(wait) => {}
            }
        }
        renewing.abort();
        self.tell_the_end().await;
        if self.coordinator.status().role == Role::Leader
            && let Err(error) = self.coordinator.hand_over().await
        {
            tracing::debug!(target: "kailash_edge::coordinate::service", %error, "cannot transfer the leadership");
        }
        if let Err(error) = self.coordinator.stop().await {
            tracing::warn!(target: "kailash_edge::coordinate::service", %error, "cannot stop the Raft group cleanly");
        }
    }

    /// Tells the others how this host ends, if they can be told at once.
    async fn tell_the_end(&self) {
        if !self.coordinator.status().quorum {
            return;
        }
        let told = timeout(self.coordinator.0.settings.silence(), self.coordinator.tell_lifecycle());
        if !matches!(told.await, Ok(Ok(()))) {
            tracing::debug!(target: "kailash_edge::coordinate::service", "cannot publish the final lifecycle state of this host");
        }
    }

    /// Notes where the members are, when that has changed.
    fn note_addresses(&mut self) {
        let metrics = self.coordinator.metrics();
        let (membership, own) = (metrics.membership_config, self.coordinator.member());
        if self.membership == *membership.log_id() {
            return;
        }
        self.membership = *membership.log_id();
        for (id, member) in membership.membership().nodes().filter(|(id, _)| **id != own) {
            self.coordinator.0.peers.is_at(*id, &member.address);
        }
    }

    /// Tells of what happened to the group.
    fn notice(&mut self, now: Monotonic) {
        let (shared, status) = (&self.coordinator.0, self.coordinator.status());
        let (group, peers) = (self.noticing.look(&status), self.hearing.look(&status, now));
        for happened in group.iter().chain(&peers) {
            shared.settings.observing.0.happened(happened);
        }
        let hosts = self.hearing.hosts(&status);
        shared.hearing.send_if_modified(|told| {
            let is_new = *told != hosts;
            if is_new {
                *told = hosts;
            }
            is_new
        });
    }

    /// Proposes the end of what was not renewed in time, if this member leads.
    fn end_what_is_over(&mut self, now: Monotonic) {
        let shared = &self.coordinator.0;
        let times = shared.machine.take_times();
        let Ok(leader) = shared.raft.as_leader() else {
            self.deadlines = None;
            return;
        };
        let lead = leader.to_committed_leader_id();
        if self.deadlines.as_ref().is_none_or(|(of, _)| *of != lead) {
            // Those that were taken just now are among them.
            let all = shared.machine.look(|machine, _| Deadlines::all(machine.meta.timers(), now));
            self.deadlines = Some((lead, all));
        }
        let Some((_, deadlines)) = &mut self.deadlines else { return };
        for (timed, timer) in times {
            deadlines.set(timed, timer, now);
        }
        for command in deadlines.over(now, |timed| self.coordinator.silence_of(timed)) {
            self.coordinator.end_as_leader(lead, command);
        }
    }

    fn snapshot_if_due(&mut self) {
        let shared = &self.coordinator.0;
        let (changes, table) = shared.machine.weight();
        let due = shared.settings.compaction;
        let share = usize::try_from(table.saturating_sub(CHEAP_BYTES) / SHARE)
            .unwrap_or(usize::MAX)
            .min(MOST_CHANGES);
        let log = shared.log.bytes();
        self.log_rest = self.log_rest.min(log);
        if changes < due.changes.max(share) && log - self.log_rest < due.log.max(table) {
            return;
        }
        self.log_rest = log;
        let raft = shared.raft.clone();
        tokio::spawn(async move {
            if let Err(error) = raft.trigger().snapshot().await {
                tracing::debug!(target: "kailash_edge::coordinate::service", %error, "cannot trigger a snapshot");
            }
        });
    }
}

/// Waits until the host stands elsewhere in its life.
async fn changes(lifecycle: &mut Option<watch::Receiver<Lifecycle>>) {
    let changed = match lifecycle {
        Some(lifecycle) => lifecycle.changed().await.is_ok(),
        None => false,
    };
    if !changed {
        // Nobody moves it any more.
        std::future::pending::<()>().await;
    }
}
