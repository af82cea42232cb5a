//! Lets the members of a cluster start and stop in turns, behind one address, without a failed request.
//!
//! ```text
//! start ──> joining ──> serving ──signal──> leaving ──> draining
//!           not ready                       not ready, but serves and votes
//! ```

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::FutureExt;
use kailash_edge::{
    coordination::{Coordinator, Status},
    lifecycle::{Signal, State},
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Host;

/// How often a host that starts or leaves checks the members of its cluster.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// With fewer voters, a cluster always needs each of them.
pub(super) const MIN_VOTERS: usize = 3;

/// How long a restarted member may take to hear from its leader. Kubernetes caches the old address of a pod for 30 s.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(60);

/// The silence after which a voter no longer counts, and the time without a majority after which waiting is of no use.
const MAX_SILENCE: Duration = Duration::from_secs(2);

/// What a host remembers of its start and its stop.
pub(super) struct Turns {
    started: Instant,
    has_joined: AtomicBool,
    is_leaving: AtomicBool,
}

impl Turns {
    pub(super) fn start() -> Self {
        Self {
            started: Instant::now(),
            has_joined: AtomicBool::new(false),
            is_leaving: AtomicBool::new(false),
        }
    }
}

impl Host {
    /// Returns whether a host with `cluster.founders` still lacks the keys and workflows of its cluster.
    #[doc(hidden)]
    pub fn is_joining(&self) -> bool {
        let has_founders = !self.config.cluster.founders.is_empty();
        let coordinator = self.cluster.coordination().if_started().filter(|_| has_founders);
        let Some(coordinator) = coordinator.filter(|_| !self.turns.has_joined.load(Relaxed)) else {
            return false;
        };
        let status = coordinator.status();
        let mut members = status.members.iter();
        let is_member =
            members.any(|member| member.id == status.member && member.voter >= self.config.cluster.voter);
        if !is_member || !status.quorum {
            // In the end, a member without a majority serves what it has.
            return !is_member || self.turns.started.elapsed() < CONTACT_TIMEOUT;
        }
        let has_joined = is_active(coordinator, status.member)
            && self.cluster_keys.is_caught_up()
            && self.rollouts.is_caught_up();
        self.turns.has_joined.fetch_or(has_joined, Relaxed);
        !has_joined
    }

    /// Returns whether clients should turn to another host, although this one may still serve them.
    #[doc(hidden)]
    pub fn is_leaving(&self) -> bool {
        self.turns.is_leaving.load(Relaxed)
    }

    /// Keeps working for `host.linger_s`, and for up to `cluster.stop_wait_s` while the cluster needs this host.
    /// [`Host::stop`] begins with this.
    pub async fn leave(&self) {
        let linger = Duration::from_secs(self.config.host.linger_s);
        let limit = Duration::from_secs(self.config.cluster.stop_wait_s);
        if linger.is_zero() && limit.is_zero() {
            return;
        }
        let started = Instant::now();
        self.turns.is_leaving.store(true, Relaxed);
        if let Some(coordinator) = self.cluster.coordination().if_started().filter(|_| !limit.is_zero())
            && timeout(limit, self.wait_until_spare(coordinator).boxed()).await.is_err()
        {
            tracing::warn!(target: "kailash::host::lifecycle", "the host stops although its cluster needs it");
        }
        sleep_until(started + linger).await;
    }

    async fn wait_until_spare(&self, coordinator: &Coordinator) {
        let mut had_quorum = Instant::now();
        let mut reported = None;
        while had_quorum.elapsed() < MAX_SILENCE {
            let status = coordinator.full_status().await;
            let need = self.need(coordinator, &status);
            // Only now do the others see this host drain, so that two hosts rarely wait for each other.
            self.cluster.signal(Signal::Drain);
            let Some(need) = need else { return };
            if status.quorum {
                had_quorum = Instant::now();
            }
            if reported.as_ref() != Some(&need) {
                tracing::warn!(target: "kailash::host::lifecycle", need, "the cluster needs this host, which stops later");
                reported = Some(need);
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns what the cluster would lose with this host.
    fn need(&self, coordinator: &Coordinator, status: &Status) -> Option<String> {
        let voters: Vec<_> = status.members.iter().filter(|member| member.voter).collect();
        let others = voters.iter().filter(|voter| voter.id != status.member);
        let staying: Vec<_> = others.filter(|voter| is_active(coordinator, voter.id)).collect();
        // If no other voter stays, the whole cluster is being stopped.
        if voters.len() < MIN_VOTERS || staying.is_empty() {
            return None;
        }
        let answering = staying.iter().filter(|voter| {
            status.leader == Some(voter.id)
                || voter.silent_ms.is_some_and(|silent| Duration::from_millis(silent) < MAX_SILENCE)
        });
        if voters.iter().any(|voter| voter.id == status.member) && answering.count() <= voters.len() / 2 {
            return Some("its majority".to_owned());
        }
        self.placement.part_that_needs_host().map(|part| format!("the only current copy of `{part}`"))
    }
}

fn is_active(coordinator: &Coordinator, member: u64) -> bool {
    coordinator.lifecycle(member).is_ok_and(|state| state == Some(State::Active))
}
