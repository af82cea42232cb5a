//! The leader's expiry schedule for leases and map entries.
//!
//! The leader measures each time to live on its monotonic clock, from the moment it learns of the timer. Expiry only
//! proposes a command, and a renewal that commits first wins. A new leader restarts all timers, so that clock
//! differences never expire anything early.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kailash_core::exec::Monotonic;

use super::state::{Command, Timer, TimerKey};

/// The delay before an expiry that was not applied is proposed again.
const EXPIRY_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The deadline of each lease and map entry that has a time to live.
#[derive(Debug, Default)]
pub(super) struct ExpirySchedule {
    timers: BTreeMap<TimerKey, (Timer, Monotonic)>,
    order: BTreeSet<(Monotonic, TimerKey)>,
}

impl ExpirySchedule {
    /// Starts all `timers` at `now`.
    pub(super) fn from_timers(timers: &BTreeMap<TimerKey, Timer>, now: Monotonic) -> Self {
        let mut deadlines = Self::default();
        for (timer_key, timer) in timers {
            deadlines.set(timer_key.clone(), Some(*timer), now);
        }
        deadlines
    }

    /// Restarts the timer of `timer_key` at `now`, or removes it if `timer` is `None`.
    pub(super) fn set(&mut self, timer_key: TimerKey, timer: Option<Timer>, now: Monotonic) {
        if let Some((_, at)) = self.timers.remove(&timer_key) {
            self.order.remove(&(at, timer_key.clone()));
        }
        if let Some(timer) = timer {
            let at = now.after(Duration::from_millis(timer.ttl));
            self.order.insert((at, timer_key.clone()));
            self.timers.insert(timer_key, (timer, at));
        }
    }

    /// Returns the earliest deadline.
    pub(super) fn next_deadline(&self) -> Option<Monotonic> {
        self.order.first().map(|(at, _)| *at)
    }

    /// Returns the expiry commands that are due at `now`. A command that is not applied is returned again after a
    /// delay. If `silence` returns a duration for a timer, its time to live counts from that last contact.
    pub(super) fn take_expired(
        &mut self,
        now: Monotonic,
        silence: impl Fn(&TimerKey) -> Option<Duration>,
    ) -> Vec<Command> {
        let mut commands = Vec::new();
        while self.next_deadline().is_some_and(|at| at <= now)
            && let Some((_, timer_key)) = self.order.pop_first()
        {
            let Some((timer, at)) = self.timers.get_mut(&timer_key) else { continue };
            let remaining = |silent| Duration::from_millis(timer.ttl).saturating_sub(silent);
            let remaining = silence(&timer_key).map(remaining).filter(|remaining| !remaining.is_zero());
            *at = now.after(remaining.unwrap_or(EXPIRY_RETRY_DELAY));
            self.order.insert((*at, timer_key.clone()));
            if remaining.is_some() {
                continue;
            }
            commands.push(match timer_key {
                TimerKey::Lease(lease) => {
                    Command::Lapse { lease, token: timer.token, renewals: timer.renewals }
                }
                TimerKey::Entry(key) => Command::Expire { key, version: timer.token.0 },
            });
        }
        commands
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::exec::FencingToken;

    use super::*;

    fn at(millis: u64) -> Monotonic {
        Monotonic::from_nanos(millis * 1_000_000)
    }

    fn take_expired(deadlines: &mut ExpirySchedule, millis: u64) -> Vec<Command> {
        deadlines.take_expired(at(millis), |_| None)
    }

    fn lease(name: &str) -> TimerKey {
        TimerKey::Lease(name.into())
    }

    fn timer(renewals: u64) -> Timer {
        Timer { token: FencingToken(1), renewals, ttl: 100 }
    }

    fn names(commands: Vec<Command>) -> Vec<(String, u64)> {
        let name = |command| match command {
            Command::Lapse { lease, renewals, .. } => (lease.to_string(), renewals),
            other => panic!("{other:?}"),
        };
        commands.into_iter().map(name).collect()
    }

    #[test]
    fn renewal_postpones_expiry_and_removal_cancels_it() {
        let mut deadlines = ExpirySchedule::default();
        deadlines.set(lease("a"), Some(timer(0)), at(0));
        deadlines.set(lease("b"), Some(timer(0)), at(10));
        deadlines.set(lease("c"), Some(timer(0)), at(20));
        assert_eq!(deadlines.next_deadline(), Some(at(100)));
        deadlines.set(lease("a"), Some(timer(1)), at(90));
        deadlines.set(lease("c"), None, at(95));
        assert_eq!(names(take_expired(&mut deadlines, 109)), []);
        assert_eq!(names(take_expired(&mut deadlines, 110)), [("b".to_owned(), 0)]);
        deadlines.set(lease("b"), None, at(111));
        assert_eq!(names(take_expired(&mut deadlines, 1000)), [("a".to_owned(), 1)]);
        deadlines.set(lease("a"), None, at(1001));
        assert_eq!(deadlines.next_deadline(), None);
    }

    #[test]
    fn unapplied_expiry_is_retried() {
        let mut deadlines = ExpirySchedule::default();
        deadlines.set(lease("a"), Some(timer(0)), at(0));
        assert_eq!(take_expired(&mut deadlines, 100).len(), 1);
        assert_eq!(take_expired(&mut deadlines, 2099).len(), 0);
        assert_eq!(take_expired(&mut deadlines, 2100).len(), 1);
    }

    #[test]
    fn ttl_counts_from_the_last_contact() {
        let mut deadlines = ExpirySchedule::default();
        deadlines.set(lease("a"), Some(timer(0)), at(0));
        deadlines.set(lease("b"), Some(timer(0)), at(0));
        let silent_for = |silent| {
            move |timer_key: &TimerKey| (*timer_key == lease("a")).then_some(Duration::from_millis(silent))
        };
        assert_eq!(names(deadlines.take_expired(at(100), silent_for(30))), [("b".to_owned(), 0)]);
        assert_eq!(deadlines.next_deadline(), Some(at(170)));
        assert_eq!(names(deadlines.take_expired(at(170), silent_for(100))), [("a".to_owned(), 0)]);
    }

    #[test]
    fn new_leader_restarts_all_timers() {
        let timers = [(lease("a"), timer(3)), (TimerKey::Entry("k".into()), timer(0))].into();
        let mut deadlines = ExpirySchedule::from_timers(&timers, at(5000));
        assert!(take_expired(&mut deadlines, 5099).is_empty());
        assert_eq!(take_expired(&mut deadlines, 5100).len(), 2);
    }
}
