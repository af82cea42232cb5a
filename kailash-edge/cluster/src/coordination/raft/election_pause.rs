//! Keeps a member from starting an election while it waits for its own disk.
//!
//! openraft's election timeout keeps running while a member writes. On a slow disk, that has two consequences:
//!
//! - A follower answers a heartbeat only once its entries are durable, and the leader sends the next heartbeat only
//!   after that answer. The follower would then try to replace a healthy leader.
//! - An election needs three writes in a row: the candidate's vote, the votes of the others, and the winner's result.
//!   The voters would start the next election before the winner's first heartbeat, again and again.
//!
//! A member therefore starts no election during such a write, or soon after it. It still votes for other members. On a
//! fast disk, the pause ends long before the election timeout, and delays nothing.

use std::sync::{Arc, Mutex};

use kailash_core::locks::MutexExt;
use tokio::time::Instant;

use super::RPC_TIMEOUT;

/// The pause after writing entries, in multiples of that write's duration. It gives the leader time to receive the
/// delayed answer, and to send the next heartbeat.
const PAUSE_AFTER_ENTRIES: u32 = 1;
/// The pause after writing a vote, in multiples of that write's duration. After the candidate's own write, an
/// election needs two more. A third covers voters that first store a vote for another candidate.
const PAUSE_AFTER_VOTE: u32 = 3;

/// Tracks the writes of a member that pause its elections. Clones share the state.
#[derive(Clone, Default)]
pub(in crate::coordination) struct ElectionPause(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    writes_in_progress: usize,
    /// The end of the pause after the finished writes.
    until: Option<Instant>,
}

impl ElectionPause {
    /// Pauses elections for a write of entries, which lasts until the guard is dropped.
    pub(in crate::coordination) fn for_entries(&self) -> PauseGuard {
        self.begin_write(PAUSE_AFTER_ENTRIES)
    }

    /// Pauses elections for the write of a vote, which lasts until the guard is dropped.
    pub(in crate::coordination) fn for_vote(&self) -> PauseGuard {
        self.begin_write(PAUSE_AFTER_VOTE)
    }

    /// Returns whether the member must not start an election now.
    pub(in crate::coordination) fn is_active(&self) -> bool {
        let state = self.0.locked();
        state.writes_in_progress > 0 || state.until.is_some_and(|until| Instant::now() < until)
    }

    fn begin_write(&self, factor: u32) -> PauseGuard {
        self.0.locked().writes_in_progress += 1;
        PauseGuard { pause: self.clone(), started: Instant::now(), factor }
    }
}

/// Marks a write as in progress until it is dropped.
pub(in crate::coordination) struct PauseGuard {
    pause: ElectionPause,
    started: Instant,
    factor: u32,
}

impl Drop for PauseGuard {
    fn drop(&mut self) {
        // A disk that was full for an hour must not cause a pause of hours. The limit is the time that a peer waits for a
        // response.
        let duration = self.started.elapsed().min(RPC_TIMEOUT);
        let until = Instant::now() + duration * self.factor;

        let mut state = self.pause.0.locked();
        state.writes_in_progress -= 1;
        state.until = state.until.max(Some(until));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::advance;

    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    /// Returns for how long `pause` stays active.
    async fn remaining(pause: &ElectionPause) -> Duration {
        let started = Instant::now();
        while pause.is_active() {
            advance(STEP).await;
        }
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn pause_lasts_until_the_last_write_has_ended() {
        let pause = ElectionPause::default();
        let first = pause.for_entries();
        let second = pause.for_entries();

        drop(first);
        assert!(pause.is_active());

        drop(second);
        assert!(!pause.is_active());
    }

    #[tokio::test(start_paused = true)]
    async fn quick_write_does_not_shorten_the_pause_after_a_slow_vote() {
        let pause = ElectionPause::default();
        let vote = pause.for_vote();
        advance(4 * STEP).await;
        drop(vote);

        drop(pause.for_entries());

        assert_eq!(remaining(&pause).await, 12 * STEP);
    }

    #[tokio::test(start_paused = true)]
    async fn pause_after_a_stalled_disk_is_limited() {
        let pause = ElectionPause::default();
        let vote = pause.for_vote();
        advance(Duration::from_secs(3600)).await;
        drop(vote);

        assert_eq!(remaining(&pause).await, Duration::from_secs(6));
    }
}
