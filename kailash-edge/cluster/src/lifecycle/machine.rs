//! The lifecycle state machine: transitions and the count of work in flight.

use kailash_core::{Error, ErrorKind};

use super::{Signal, State};

/// The lifecycle of a host. It has no clock and performs no I/O.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lifecycle {
    state: State,
    in_flight: u64,
}

/// A signal or work item that the current state does not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LifecycleError {
    /// The state has no transition for the signal.
    #[error("a host that is {state} does not accept the signal `{signal}`")]
    Signal {
        /// The current state.
        state: State,
        /// The rejected signal.
        signal: Signal,
    },
    /// New work is not admitted.
    #[error("a host that is {state} does not accept new work")]
    Work {
        /// The current state.
        state: State,
    },
    /// Work ended that had not started.
    #[error("no work is in flight")]
    NothingUnderWay,
}

impl Lifecycle {
    /// Creates the lifecycle of a new host.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a lifecycle in `state`, with no work in flight.
    #[must_use]
    pub fn at(state: State) -> Self {
        Self { state, in_flight: 0 }
    }

    /// Returns the current state.
    #[must_use]
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns the number of work items in flight.
    #[must_use]
    pub fn in_flight(&self) -> u64 {
        self.in_flight
    }

    /// Applies a signal and returns the new state.
    ///
    /// # Errors
    /// [`LifecycleError::Signal`], with the state unchanged. `drained` is rejected while work is in flight.
    pub fn signal(&mut self, signal: Signal) -> Result<State, LifecycleError> {
        use State::{Active, Draining, Initialized, Terminated, Warming};
        let next = match (self.state, signal) {
            (Initialized, Signal::Warm) => Warming,
            (Warming, Signal::Ready) => Active,
            (Initialized | Warming, Signal::Drain) => Terminated,
            (Active, Signal::Drain) => Draining,
            (Draining, Signal::Drained) if self.in_flight == 0 => Terminated,
            (Initialized | Warming | Active | Draining, Signal::Fail) => Terminated,
            (state, signal) => return Err(LifecycleError::Signal { state, signal }),
        };
        self.state = next;
        if next == Terminated {
            self.in_flight = 0;
        }
        Ok(next)
    }

    /// Admits a work item.
    ///
    /// # Errors
    /// [`LifecycleError::Work`] unless the host is active.
    pub fn begin_work(&mut self) -> Result<(), LifecycleError> {
        if !self.state.admits_work() {
            return Err(LifecycleError::Work { state: self.state });
        }
        self.in_flight += 1;
        Ok(())
    }

    /// Records the end of a work item, and returns whether `drained` may follow.
    ///
    /// # Errors
    /// [`LifecycleError::NothingUnderWay`].
    pub fn end_work(&mut self) -> Result<bool, LifecycleError> {
        self.in_flight = self.in_flight.checked_sub(1).ok_or(LifecycleError::NothingUnderWay)?;
        Ok(self.state == State::Draining && self.in_flight == 0)
    }
}

impl From<LifecycleError> for Error {
    fn from(error: LifecycleError) -> Self {
        let (kind, code) = match error {
            LifecycleError::Signal { .. } => (ErrorKind::Conflict, "lifecycle.signal"),
            LifecycleError::Work { .. } => (ErrorKind::Unavailable, "lifecycle.work"),
            LifecycleError::NothingUnderWay => (ErrorKind::Invalid, "lifecycle.nothing_under_way"),
        };
        Self::new(kind, code, error.to_string()).with_source(error)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn active() -> Lifecycle {
        let mut host = Lifecycle::new();
        host.signal(Signal::Warm).unwrap();
        host.signal(Signal::Ready).unwrap();
        host
    }

    #[test]
    fn lifecycle_passes_through_every_state() {
        let mut host = Lifecycle::new();
        let signals = [Signal::Warm, Signal::Ready, Signal::Drain, Signal::Drained];
        let states: Vec<State> = signals.map(|signal| host.signal(signal).unwrap()).to_vec();
        assert_eq!(states, State::ALL[1..]);
    }

    #[test]
    fn drain_completes_only_after_all_work_ends() {
        let mut host = active();
        host.begin_work().unwrap();
        host.signal(Signal::Drain).unwrap();
        assert_eq!(host.begin_work(), Err(LifecycleError::Work { state: State::Draining }));
        assert!(host.signal(Signal::Drained).is_err());
        assert_eq!(host.end_work(), Ok(true));
        assert_eq!(host.signal(Signal::Drained), Ok(State::Terminated));
    }

    #[test]
    fn inactive_host_terminates_without_draining() {
        let mut host = Lifecycle::new();
        assert_eq!(host.signal(Signal::Drain), Ok(State::Terminated));
    }

    proptest! {
        #[test]
        fn no_history_revives_a_host_or_admits_work_unless_active(
            steps in prop::collection::vec((0_usize..7).prop_map(|n| Signal::ALL.get(n).copied()), 0..60),
        ) {
            let mut host = Lifecycle::new();
            let mut furthest = 0;
            for step in steps {
                let before = host.clone();
                let result = match step {
                    Some(signal) => host.signal(signal).map(drop),
                    None => host.begin_work(),
                };
                if result.is_err() {
                    prop_assert_eq!(&host, &before, "a rejected step changes nothing");
                }
                let rank = State::ALL.iter().position(|state| *state == host.state()).unwrap();
                prop_assert!(rank >= furthest, "the lifecycle never moves backwards");
                furthest = rank;
                prop_assert!(host.in_flight() == 0 || host.state().may_be_working());
            }
        }
    }
}
