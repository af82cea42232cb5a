//! The set of suspended units of a run, indexed by timer and by signal name. Performs no I/O.
//!
//! ```text
//! unit ──suspend──> suspended ──(timer, signal)──> ready ──> runs again with its wakeup reason
//! signal ─────────────┘ buffered until a unit waits for it
//! ```

use std::collections::{BTreeSet, HashMap, VecDeque};

use kailash_core::{
    Result, Text, Value,
    exec::Timestamp,
    node::{UnitKey, Wake, Woken},
};

use crate::{
    journal::{ResumeCondition, RunSignal, SignalBuffer, SignalUsage},
    schedule::ReadyUnit,
};

/// The units of one run that wait for a time or a signal.
#[derive(Default)]
pub(crate) struct SuspendedUnits {
    units: HashMap<UnitKey, SuspendedUnit>,
    timers: BTreeSet<(Timestamp, UnitKey)>,
    /// The units that wait for each signal, oldest first. May still list units that a timer has woken.
    signal_waiters: HashMap<Text, VecDeque<UnitKey>>,
    signals: SignalBuffer,
    ready: Vec<(ReadyUnit, Option<Woken>)>,
}

struct SuspendedUnit {
    ready: ReadyUnit,
    wake: Wake,
}

impl SuspendedUnit {
    /// Returns the time at which the node times out.
    fn deadline(&self) -> Option<Timestamp> {
        self.ready.suspended.as_ref()?.deadline
    }

    /// Handles the unit's earliest timer: returns a timer wakeup, or `None` if the node timed out first.
    fn on_timer(self) -> (ReadyUnit, Option<Woken>) {
        let in_time = self.wake.at().is_some_and(|at| self.deadline().is_none_or(|deadline| at <= deadline));
        (self.ready, in_time.then_some(Woken::Time))
    }
}

impl SuspendedUnits {
    /// Creates an empty set with the signals that arrived earlier.
    pub(crate) fn new(signals: SignalBuffer) -> Self {
        Self { signals, ..Self::default() }
    }

    /// Returns whether no unit is suspended or ready to resume.
    pub(crate) fn is_empty(&self) -> bool {
        self.units.is_empty() && self.ready.is_empty()
    }

    /// Suspends a unit. A buffered signal wakes it immediately.
    pub(crate) fn suspend(&mut self, ready: ReadyUnit, wake: Wake) {
        if let Some(name) = wake.signal() {
            if let Some(value) = self.signals.take(name) {
                self.ready.push((ready, Some(Woken::Signal(value))));
                return;
            }
            self.signal_waiters.entry(name.clone()).or_default().push_back(ready.unit);
        }
        let entry = SuspendedUnit { ready, wake };
        let at = [entry.wake.at(), entry.deadline()].into_iter().flatten().min();
        self.timers.extend(at.map(|at| (at, entry.ready.unit)));
        self.units.insert(entry.ready.unit, entry);
    }

    /// Delivers a signal unless it repeats an earlier one. Returns whether it was new.
    ///
    /// # Errors
    /// Code `signal.key` if its key belongs to another signal, and `run.signals` if the signal buffer is full.
    pub(crate) fn signal_once(&mut self, signal: &RunSignal) -> Result<bool> {
        if self.signals.keys.is_repeat(signal)? {
            return Ok(false);
        }

        self.signal(signal.name.clone(), signal.value.clone())?;
        self.signals.keys.insert(signal);
        Ok(true)
    }

    /// Delivers a signal to the unit that has waited longest for it, or buffers it.
    ///
    /// # Errors
    /// Kind `Limit`, code `run.signals`, if the signal buffer is full.
    fn signal(&mut self, name: Text, value: Value) -> Result<()> {
        while let Some(unit) = self.signal_waiters.get_mut(&name).and_then(VecDeque::pop_front) {
            let waits = self.units.get(&unit).is_some_and(|entry| entry.wake.signal() == Some(&name));
            if waits && let Some(entry) = self.units.remove(&unit) {
                self.timers.retain(|(_, timer_unit)| *timer_unit != unit);
                self.ready.push((entry.ready, Some(Woken::Signal(value))));
                return Ok(());
            }
        }
        self.signals.try_push(name, value)
    }

    /// Removes and returns the units that are ready at `now`, each with its wakeup reason, or `None` if it timed out.
    pub(crate) fn take_ready(&mut self, now: Timestamp) -> Vec<(ReadyUnit, Option<Woken>)> {
        let mut ready = std::mem::take(&mut self.ready);
        while self.next_timer().is_some_and(|at| at <= now) {
            let entry = self.timers.pop_first().and_then(|(_, unit)| self.units.remove(&unit));
            ready.extend(entry.map(SuspendedUnit::on_timer));
        }
        ready
    }

    /// Removes the units for which `matches` is true, and returns them in order.
    pub(crate) fn remove(&mut self, matches: impl Fn(UnitKey) -> bool) -> Vec<UnitKey> {
        let waiting = self.units.extract_if(|unit, _| matches(*unit)).map(|(unit, _)| unit);
        let woken = self.ready.extract_if(.., |(ready, _)| matches(ready.unit)).map(|(ready, _)| ready.unit);
        let mut removed: Vec<UnitKey> = waiting.chain(woken).collect();
        removed.sort_unstable();

        self.timers.retain(|(_, unit)| self.units.contains_key(unit));
        removed
    }

    /// Returns the earliest timer and all signals that units wait for.
    pub(crate) fn resume_condition(&self) -> ResumeCondition {
        let mut signals: Vec<Text> =
            self.units.values().filter_map(|entry| entry.wake.signal().cloned()).collect();
        signals.sort_unstable();
        signals.dedup();
        ResumeCondition { until: self.next_timer(), signals }
    }

    /// Returns the number and the total size of the buffered signals.
    pub(crate) fn signal_usage(&self) -> SignalUsage {
        self.signals.usage()
    }

    /// Returns the time of the earliest timer.
    pub(crate) fn next_timer(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::node::Inputs;

    use super::*;
    use crate::schedule::SuspendedAttempt;

    fn ready(node: u32) -> ReadyUnit {
        ReadyUnit { unit: UnitKey { frame: 0, node }, scope: 0, inputs: Inputs::new(), suspended: None }
    }

    fn at(millis: i64) -> Timestamp {
        Timestamp::from_unix_millis(millis)
    }

    fn take_woken(units: &mut SuspendedUnits, now: i64) -> Vec<(u32, Woken)> {
        let woken_units = units.take_ready(at(now)).into_iter();
        woken_units.map(|(ready, woken)| (ready.unit.node, woken.expect("the unit has no timeout"))).collect()
    }

    #[test]
    fn timeout_ends_a_longer_wait() {
        let limited = |node, deadline| ReadyUnit {
            suspended: Some(Box::new(SuspendedAttempt { attempt: 1, deadline: Some(at(deadline)) })),
            ..ready(node)
        };
        let mut units = SuspendedUnits::default();
        units.suspend(limited(1, 10), Wake::At(at(20)));
        units.suspend(limited(2, 20), Wake::At(at(20)));
        units.suspend(limited(3, 30), Wake::Signal("go".into()));
        assert_eq!(units.resume_condition().until, Some(at(10)));
        let woken_units = units.take_ready(at(30)).into_iter().map(|(ready, woken)| (ready.unit.node, woken));
        assert_eq!(woken_units.collect::<Vec<_>>(), [(1, None), (2, Some(Woken::Time)), (3, None)]);
        assert!(units.is_empty());
    }

    #[test]
    fn timer_wakes_only_the_units_that_are_due() {
        let mut units = SuspendedUnits::default();
        units.suspend(ready(1), Wake::At(at(20)));
        units.suspend(ready(2), Wake::At(at(10)));
        assert_eq!(units.next_timer(), Some(at(10)));
        assert_eq!(take_woken(&mut units, 9), []);
        assert_eq!(take_woken(&mut units, 10), [(2, Woken::Time)]);
        assert_eq!(take_woken(&mut units, 99), [(1, Woken::Time)]);
        assert!(units.is_empty());
    }

    #[test]
    fn signal_wakes_only_the_longest_waiting_unit() {
        let mut units = SuspendedUnits::default();
        units.suspend(ready(1), Wake::Signal("go".into()));
        units.suspend(ready(2), Wake::Signal("go".into()));
        for n in 0..3 {
            units.signal("go".into(), n.into()).unwrap();
        }
        let first = take_woken(&mut units, 0);
        assert_eq!(first, [(1, Woken::Signal(0.into())), (2, Woken::Signal(1.into()))]);
        assert!(units.is_empty());
        units.suspend(ready(3), Wake::Signal("go".into()));
        assert_eq!(take_woken(&mut units, 0), [(3, Woken::Signal(2.into()))], "the signal was buffered");
    }

    #[test]
    fn unit_wakes_once_on_the_first_of_timer_and_signal() {
        let either = || Wake::Either { signal: "go".into(), at: at(10) };
        let mut units = SuspendedUnits::default();
        units.suspend(ready(1), either());
        units.signal("go".into(), 1.into()).unwrap();
        assert_eq!(take_woken(&mut units, 99), [(1, Woken::Signal(1.into()))]);
        units.suspend(ready(1), either());
        assert_eq!(take_woken(&mut units, 99), [(1, Woken::Time)]);
        units.signal("go".into(), 2.into()).unwrap();
        assert_eq!(take_woken(&mut units, 99), [], "no unit waits for the signal any more");
    }

    #[test]
    fn late_signal_is_buffered_and_leaves_a_unit_with_another_wait_suspended() {
        let mut units = SuspendedUnits::default();
        units.suspend(ready(1), Wake::Either { signal: "go".into(), at: at(10) });
        assert_eq!(take_woken(&mut units, 10), [(1, Woken::Time)]);
        units.suspend(ready(1), Wake::At(at(20)));
        units.signal("go".into(), 1.into()).unwrap();
        assert_eq!(take_woken(&mut units, 19), []);
        assert_eq!(take_woken(&mut units, 20), [(1, Woken::Time)], "the unit was still suspended");
        units.suspend(ready(2), Wake::Signal("go".into()));
        assert_eq!(take_woken(&mut units, 20), [(2, Woken::Signal(1.into()))], "the signal was buffered");
    }

    #[test]
    fn resume_condition_lists_the_earliest_timer_and_all_signals() {
        let mut units = SuspendedUnits::default();
        units.suspend(ready(1), Wake::Signal("b".into()));
        units.suspend(ready(2), Wake::Either { signal: "a".into(), at: at(7) });
        units.suspend(ready(3), Wake::Signal("b".into()));
        assert_eq!(
            units.resume_condition(),
            ResumeCondition { until: Some(at(7)), signals: vec!["a".into(), "b".into()] }
        );
    }
}
