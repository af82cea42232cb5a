//! Cluster time: the time that all members use, whatever the wall clock of one of them shows.
//!
//! ```text
//! follower ── its wall clock, twice a second ──> leader: what a majority of the voters' clocks supports
//!          <──────────── cluster time ──────────
//! ```
//! Between two exchanges, and without a leader, each member advances the time with its monotonic clock. Nothing is
//! written to the log. `estimator` implements the rules.

mod estimator;

use std::{sync::Mutex, time::Duration};

use kailash_core::{
    exec::{Monotonic, Timestamp},
    locks::MutexExt,
};

use self::estimator::TimeEstimator;
pub use self::estimator::{TimeReport, Times};
use super::{Coordinator, Role, raft::MemberId};

/// The time between two exchanges.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two exchanges while this member does not know the cluster time yet.
const FIRST_SYNC_INTERVAL: Duration = Duration::from_millis(20);
const SYNC_TIMEOUT: Duration = Duration::from_secs(2);
/// How far a proposal of a member that does not know the cluster time may move the hybrid logical clock.
const MAX_UNSYNCED_ADVANCE_MS: u64 = 1000;

/// The time of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterTime {
    /// The time of day according to a majority of the voters. It jumps when most of their clocks do. Use it for
    /// schedules.
    pub wall: Timestamp,
    /// A time that never jumps, even when the leader changes. It differs from `wall` by the sum of the jumps of `wall`.
    /// Use it for deadlines that any member may have to observe.
    pub steady: Timestamp,
}

/// This member's estimate of the cluster time.
pub(super) struct ClusterClock(Mutex<TimeEstimator>);

impl ClusterClock {
    /// `steady` is this member's guess of the steady time at `now`, in microseconds, in case no running member knows it.
    pub(super) fn new(now: Monotonic, steady: i64) -> Self {
        Self(Mutex::new(TimeEstimator::new(micros(now), steady)))
    }
}

impl Coordinator {
    /// Returns the cluster time, or `None` until this member has been in contact with a leader.
    #[must_use]
    pub fn time(&self) -> Option<ClusterTime> {
        let Times { wall, steady } = self.0.time.0.locked().times(self.monotonic_micros())?;
        Some(ClusterTime {
            wall: Timestamp::from_unix_micros(wall),
            steady: Timestamp::from_unix_micros(steady),
        })
    }

    /// Returns the time with which this member stamps what it stores: that of the cluster if it is known, so that one
    /// wrong clock does not reorder records.
    #[must_use]
    pub fn record_time(&self) -> Timestamp {
        self.time().map_or_else(|| self.0.clock.now(), |time| time.wall)
    }

    /// Returns the timestamp for a proposal, in milliseconds. The hybrid logical clock never goes back, so one
    /// timestamp from a clock that is ahead would hold it in the future.
    pub(super) fn proposal_millis(&self) -> u64 {
        let millis = |at: Timestamp| u64::try_from(at.unix_millis()).unwrap_or_default();
        if let Some(time) = self.time() {
            return millis(time.wall);
        }
        let own = millis(self.0.clock.now());
        let last = self.0.machine.with_state(|machine, _| machine.meta.clock().millis);
        if last == 0 || self.metrics().membership_config.voter_ids().eq([self.member()]) {
            return own;
        }
        own.min(last.saturating_add(MAX_UNSYNCED_ADVANCE_MS))
    }

    /// Records the report of a follower, and returns the cluster time if this member knows it.
    pub(super) fn handle_time_report(&self, from: MemberId, report: TimeReport) -> Option<Times> {
        let now = self.monotonic_micros();
        let mut estimator = self.0.time.0.locked();
        estimator.record(from, report, now);
        estimator.times(now)
    }

    /// Keeps the cluster time current. Never returns.
    pub(super) async fn synchronize_time(self) {
        loop {
            let reached = self.synchronize_once().await;
            let is_first = reached && self.time().is_none();
            tokio::time::sleep(if is_first { FIRST_SYNC_INTERVAL } else { SYNC_INTERVAL }).await;
        }
    }

    /// Returns false if the leader could not be reached.
    async fn synchronize_once(&self) -> bool {
        let status = self.status();
        let Some(leader) = status.leader.filter(|_| status.quorum) else { return true };
        let wall = self.0.clock.now().unix_micros();
        let sent = self.monotonic_micros();
        let report = self.0.time.0.locked().report(wall, sent);
        if status.role == Role::Leader {
            let voters = status.members.iter().filter(|member| member.voter);
            let voters: Vec<MemberId> = voters.map(|member| member.id).collect();
            let mut estimator = self.0.time.0.locked();
            estimator.record(status.member, report, sent);
            estimator.decide(&voters, sent);
            return true;
        }
        match self.0.peers.member(leader).call("/time", &report, SYNC_TIMEOUT).await {
            Ok(Some(times)) => self.0.time.0.locked().follow(times, sent, self.monotonic_micros()),
            Ok(None) => {}
            // A leader of release 0.1.0 has no cluster time.
            Err(error) if error.code() == "peer.path" => self.0.time.0.locked().follow_own_clock(wall, sent),
            Err(error) => {
                tracing::debug!(target: "kailash_edge::coordinate::time", %error, "cannot get the cluster time");
                return false;
            }
        }
        true
    }

    fn monotonic_micros(&self) -> i64 {
        micros(self.0.clock.monotonic())
    }
}

fn micros(at: Monotonic) -> i64 {
    i64::try_from(at.saturating_since(Monotonic::default()).as_micros()).unwrap_or(i64::MAX)
}
