//! A circuit breaker (M. Nygard, "Release It!", 2007), which pauses calls to a callee that keeps failing.
//!
//! ```text
//! closed ──failures in a row──> open ──after a pause──> half open ──success──> closed
//!                                ^                         │
//!                                └────────failure──────────┘
//! ```

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Monotonic;

/// When a breaker opens and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BreakerPolicy {
    /// Number of consecutive failures that open the breaker.
    pub failure_threshold: u32,
    /// Time for which the breaker stays open, in milliseconds.
    pub open_ms: u64,
    /// Maximum number of concurrent trial calls while the breaker is half open.
    pub half_open_trials: u32,
}

impl Default for BreakerPolicy {
    fn default() -> Self {
        Self { failure_threshold: 5, open_ms: 60_000, half_open_trials: 1 }
    }
}

/// The state of a circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakerState {
    /// Calls are admitted.
    Closed {
        /// The number of consecutive failures.
        failures: u32,
    },
    /// Calls are rejected.
    Open {
        /// The time at which trial calls may start.
        until: Monotonic,
    },
    /// A limited number of trial calls is admitted.
    HalfOpen {
        /// The number of trial calls in flight.
        trials: u32,
    },
}

/// A circuit breaker. It reads no clock: the caller passes the current time.
#[derive(Clone, Debug)]
pub struct Breaker {
    policy: BreakerPolicy,
    state: BreakerState,
    /// How often the breaker has opened. Results of calls from an earlier generation are ignored.
    generation: u64,
}

/// A call that a breaker admitted. Pass it back to the breaker when the call ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "pass it to `record` or `forget`"]
pub struct Admitted(u64);

impl Breaker {
    /// Creates a closed breaker.
    #[must_use]
    pub fn new(policy: BreakerPolicy) -> Self {
        Self { policy, state: BreakerState::Closed { failures: 0 }, generation: 0 }
    }

    /// Returns the current state.
    #[must_use]
    pub fn state(&self) -> BreakerState {
        self.state
    }

    /// Returns whether the breaker is closed and no call has failed since the last success.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.state == BreakerState::Closed { failures: 0 }
    }

    /// Admits a call, or returns `None` to reject it. Follow an admitted call with [`Breaker::record`] or
    /// [`Breaker::forget`].
    pub fn admit(&mut self, now: Monotonic) -> Option<Admitted> {
        match &mut self.state {
            BreakerState::Closed { .. } => {}
            BreakerState::Open { until } if now < *until => return None,
            BreakerState::Open { .. } => self.state = BreakerState::HalfOpen { trials: 1 },
            BreakerState::HalfOpen { trials } if *trials < self.policy.half_open_trials => *trials += 1,
            BreakerState::HalfOpen { .. } => return None,
        }
        Some(Admitted(self.generation))
    }

    /// Records the result of an admitted call. Ignores calls that were admitted before the breaker last opened.
    pub fn record(&mut self, call: Admitted, success: bool, now: Monotonic) {
        if call.0 != self.generation {
            return;
        }
        let pause = std::time::Duration::from_millis(self.policy.open_ms);
        self.state = match self.state {
            _ if success => BreakerState::Closed { failures: 0 },
            BreakerState::Closed { failures } if failures + 1 < self.policy.failure_threshold => {
                BreakerState::Closed { failures: failures + 1 }
            }
            _ => {
                self.generation += 1;
                BreakerState::Open { until: now.after(pause) }
            }
        };
    }

    /// Records that an admitted call was abandoned. It counts as neither a success nor a failure.
    pub fn forget(&mut self, call: Admitted) {
        if let BreakerState::HalfOpen { trials } = &mut self.state
            && call.0 == self.generation
        {
            *trials = trials.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic::from_nanos(ms * 1_000_000)
    }

    /// Returns a breaker that opened at time 0 for 100 ms, and a call that it admitted before that.
    fn open_breaker() -> (Breaker, Admitted) {
        let policy = BreakerPolicy { failure_threshold: 2, open_ms: 100, half_open_trials: 1 };
        let mut breaker = Breaker::new(policy);
        let early = breaker.admit(at(0)).unwrap();
        for _ in 0..2 {
            let call = breaker.admit(at(0)).unwrap();
            breaker.record(call, false, at(0));
        }
        (breaker, early)
    }

    #[test]
    fn breaker_opens_after_consecutive_failures() {
        let (mut breaker, _) = open_breaker();
        assert_eq!(breaker.admit(at(99)), None);
    }

    #[test]
    fn successful_trial_closes_the_breaker() {
        let (mut breaker, _) = open_breaker();
        let trial = breaker.admit(at(100)).unwrap();
        assert_eq!(breaker.admit(at(100)), None, "a second trial must wait for the first");
        breaker.record(trial, true, at(101));
        assert_eq!(breaker.state(), BreakerState::Closed { failures: 0 });
        assert!(breaker.is_idle());
    }

    #[test]
    fn failed_trial_reopens_the_breaker() {
        let (mut breaker, _) = open_breaker();
        let trial = breaker.admit(at(100)).unwrap();
        breaker.record(trial, false, at(110));
        assert_eq!(breaker.admit(at(209)), None);
        assert!(breaker.admit(at(210)).is_some());
    }

    #[test]
    fn stale_call_is_ignored_while_open() {
        let (mut breaker, early) = open_breaker();
        breaker.record(early, true, at(1));
        assert_eq!(breaker.admit(at(99)), None, "a late success does not close the breaker");
    }

    #[test]
    fn stale_call_is_ignored_during_a_trial() {
        for success in [true, false] {
            let (mut breaker, early) = open_breaker();
            let trial = breaker.admit(at(100)).unwrap();
            breaker.record(early, success, at(101));
            assert_eq!(breaker.state(), BreakerState::HalfOpen { trials: 1 });
            breaker.forget(early);
            assert_eq!(breaker.admit(at(102)), None, "a stale call frees no trial slot");
            breaker.record(trial, true, at(103));
            assert!(breaker.is_idle());
        }
    }

    #[test]
    fn abandoned_trial_frees_its_slot() {
        let (mut breaker, _) = open_breaker();
        let trial = breaker.admit(at(100)).unwrap();
        breaker.forget(trial);
        assert!(breaker.admit(at(101)).is_some());
    }
}
