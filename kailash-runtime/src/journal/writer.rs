//! Buffers the journal records of a running run and tracks what waits for them to become durable.

use std::collections::VecDeque;

use kailash_core::{
    Error, Result, Text,
    node::{Effect, Outcome, Wake, Woken},
};
use tokio::sync::oneshot;

use super::{
    CarriedResult, CarriedResults, JournalRecord, MemoryChange, NodeNotes, NodeTime, NodeTimer, Payload,
    RecordedResult, RecordedUnits, RunSignal, SuspensionState, UnitPath, in_doubt_error,
};
use crate::schedule::{ReadyUnit, SuspendedAttempt};

/// The write side of a run's journal. It performs no I/O: the driver appends its records to the log.
pub(crate) struct JournalWriter {
    /// The recorded state of units that the scheduler has not reached again.
    units: RecordedUnits,
    pub(crate) timer: NodeTimer,
    buffer: Vec<JournalRecord>,
    /// The number of records that are in the log or are being appended.
    submitted: u64,
    write_in_flight: bool,
    /// Whether no more records will be added.
    closed: bool,
    /// Whether writing was aborted, so that no more records become durable.
    aborted: bool,
    /// Whether an [`EndRecorder`](super::EndRecorder) is storing the end, for which all waiters wait.
    awaits_end: bool,
    /// Each waiter, with the number of records that must be durable before it is released.
    waiters: VecDeque<(u64, DurabilityWaiter)>,
}

/// A waiter for records to become durable.
enum DurabilityWaiter {
    /// A unit that starts when the records are durable.
    Unit(ReadyUnit),
    /// A caller that is notified when the records are durable.
    Flush(oneshot::Sender<()>),
}

fn notify(sender: oneshot::Sender<()>) {
    // The receiver may have stopped waiting.
    let (Ok(()) | Err(())) = sender.send(());
}

/// The fields of a unit's record other than its outcome.
#[derive(Default)]
pub(crate) struct RecordDetails {
    /// The id of the node that failed, if the unit has several nodes.
    pub(crate) member: Option<Text>,
    /// When and in which process the unit changed in-memory state, if it did.
    pub(crate) memory_change: Option<MemoryChange>,
    /// The attempt that was suspended.
    pub(crate) attempt: Option<SuspendedAttempt>,
    /// When the unit started and how long it took.
    pub(crate) time: Option<NodeTime>,
    pub(crate) notes: Option<Box<NodeNotes>>,
}

/// The journal's decision about a ready unit.
pub(crate) enum UnitAdmission {
    /// The unit runs now.
    Run(ReadyUnit),
    /// The unit has a recorded result.
    Replay(ReadyUnit, RecordedResult),
    /// It is unknown whether the side effects of the unit happened.
    InDoubt(ReadyUnit, Error),
    /// The unit continues to wait for a time or a signal.
    Suspended(ReadyUnit, Wake),
    /// The unit runs when its `Started` record is durable.
    Deferred,
}

impl JournalWriter {
    /// Creates the writer for a new run.
    pub(crate) fn start(first_record: JournalRecord, carried: CarriedResults) -> Self {
        let mut writer = Self::resume(RecordedUnits::default(), 0);
        writer.units.carried = carried;
        writer.buffer.push(first_record);
        writer
    }

    /// Creates the writer for a run whose journal has `record_count` records that describe `units`.
    pub(crate) fn resume(units: RecordedUnits, record_count: u64) -> Self {
        Self {
            units,
            timer: NodeTimer::default(),
            buffer: Vec::new(),
            submitted: record_count,
            write_in_flight: false,
            closed: false,
            aborted: false,
            awaits_end: false,
            waiters: VecDeque::new(),
        }
    }

    /// Buffers the `Resumed` record, which must precede all other new records.
    pub(crate) fn record_resumed(&mut self, record: JournalRecord) {
        self.buffer.push(record);
    }

    /// Returns the recorded state of the units that the scheduler has not reached again.
    pub(crate) fn recorded(&self) -> &RecordedUnits {
        &self.units
    }

    /// Removes and returns the recorded result of `unit`.
    pub(crate) fn take_recorded(&mut self, unit: &UnitPath) -> Option<RecordedResult> {
        self.units.take(unit)
    }

    /// Removes and returns the result of `unit` in the run that this one retries.
    pub(crate) fn take_carried(
        &mut self,
        unit: &UnitPath,
        members: impl FnOnce() -> Vec<Text>,
    ) -> Vec<CarriedResult> {
        self.units.take_carried(unit, members)
    }

    /// Decides how to handle a ready unit. `keyed` means that the system it calls deduplicates by idempotency key.
    pub(crate) fn admit(
        &mut self,
        unit: UnitPath,
        effect: Effect,
        keyed: bool,
        mut ready: ReadyUnit,
    ) -> UnitAdmission {
        if !self.units.is_empty() {
            if let Some(result) = self.units.take(&unit) {
                return UnitAdmission::Replay(ready, result);
            }
            if effect == Effect::Effectful && !keyed && self.units.is_in_doubt(&unit) {
                return UnitAdmission::InDoubt(ready, in_doubt_error());
            }
            match self.units.take_suspension(&unit) {
                Some(SuspensionState::Waiting(wake, attempt)) => {
                    ready.suspended = attempt.map(Box::new);
                    return UnitAdmission::Suspended(ready, wake);
                }
                Some(SuspensionState::Woken(woken)) => ready.inputs.set_woken(woken),
                None => {}
            }
        }
        if effect != Effect::Effectful {
            return UnitAdmission::Run(ready);
        }
        self.buffer.push(JournalRecord::Started { unit });
        self.add_waiter(DurabilityWaiter::Unit(ready));
        UnitAdmission::Deferred
    }

    /// Records what woke a unit. Returns the unit if it may run again immediately.
    pub(crate) fn record_woken(
        &mut self,
        unit: UnitPath,
        woken: Woken,
        effect: Effect,
        ready: ReadyUnit,
    ) -> Option<ReadyUnit> {
        let signal = match woken {
            Woken::Signal(value) => Some(Payload::Inline(value)),
            Woken::Time => None,
        };
        self.buffer.push(JournalRecord::Woken { unit, signal });
        if effect != Effect::Effectful {
            return Some(ready);
        }
        self.add_waiter(DurabilityWaiter::Unit(ready));
        None
    }

    /// Records a signal.
    pub(crate) fn record_signal(&mut self, signal: RunSignal) {
        self.buffer.push(signal.into_record());
    }

    /// Returns a receiver that completes when all records so far are durable.
    pub(crate) fn flush(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        if self.aborted {
            return receiver;
        }
        if self.write_in_flight || self.awaits_end || !self.buffer.is_empty() {
            self.add_waiter(DurabilityWaiter::Flush(sender));
        } else {
            notify(sender);
        }
        receiver
    }

    /// Stops writing. The receivers of all waiters close without a notification.
    pub(crate) fn abort(&mut self) {
        self.aborted = true;
        self.waiters.clear();
    }

    fn add_waiter(&mut self, waiter: DurabilityWaiter) {
        let unwritten = self.buffer.len() as u64 + u64::from(self.awaits_end);
        self.waiters.push_back((self.submitted + unwritten, waiter));
    }

    /// Returns whether a unit waits for records to become durable.
    pub(crate) fn has_deferred_units(&self) -> bool {
        self.waiters.iter().any(|(_, waiter)| matches!(waiter, DurabilityWaiter::Unit(_)))
    }

    /// Records the outcome of a unit.
    pub(crate) fn record_outcome(
        &mut self,
        unit: UnitPath,
        outcome: &Result<Outcome>,
        details: RecordDetails,
    ) {
        if self.closed {
            return;
        }
        let RecordDetails { member, memory_change: in_memory, attempt, time, notes } = details;
        self.buffer.push(match outcome {
            Ok(Outcome::Done(outputs)) => {
                let outputs = outputs.clone().into_iter().map(|output| output.map(Payload::Inline));
                JournalRecord::Done { unit, outputs: outputs.collect(), in_memory, time, notes }
            }
            Ok(Outcome::Suspend(wake)) => {
                JournalRecord::Suspended { unit, wake: wake.clone(), attempt, time }
            }
            Err(error) => JournalRecord::Failed { unit, error: error.into(), member, time, notes },
        });
    }

    /// Closes the writer with a final record. A run that is only abandoned has none and can be resumed.
    pub(crate) fn close(&mut self, ended: Option<JournalRecord>) {
        if !self.closed {
            self.buffer.extend(ended);
            self.closed = true;
        }
    }

    /// Closes the writer and discards the buffered records, because the end that is stored elsewhere supersedes them.
    /// Returns whether the log has any record of the run.
    pub(crate) fn close_superseded(&mut self) -> bool {
        self.buffer.clear();
        self.closed = true;
        self.awaits_end = true;
        self.submitted > 0
    }

    /// Releases the callers that wait for superseded records, now that the end is durable.
    pub(crate) fn commit_end(&mut self) {
        self.awaits_end = false;
        for (_, waiter) in self.waiters.drain(..) {
            if let DurabilityWaiter::Flush(sender) = waiter {
                notify(sender);
            }
        }
    }

    /// Returns whether the log has no record of the run yet, and nothing waits for one.
    pub(crate) fn can_defer(&self) -> bool {
        self.submitted == 0 && self.waiters.is_empty() && !self.closed
    }

    /// Returns whether the writer is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed
    }

    /// Returns whether records are buffered and no write is in flight.
    pub(crate) fn needs_write(&self) -> bool {
        !self.write_in_flight && !self.buffer.is_empty()
    }

    /// Takes the buffered records, with the position of the first. Returns `None` while a write is in flight or after
    /// an abort.
    pub(crate) fn take_batch(&mut self) -> Option<(u64, Vec<JournalRecord>)> {
        if self.aborted || !self.needs_write() {
            return None;
        }
        self.write_in_flight = true;
        let records = std::mem::take(&mut self.buffer);
        let first = self.submitted;
        self.submitted += records.len() as u64;
        Some((first, records))
    }

    /// Marks the last batch as durable and returns the units that may start now.
    pub(crate) fn commit_batch(&mut self) -> Vec<ReadyUnit> {
        self.write_in_flight = false;
        let mut released = Vec::new();
        while let Some((_, waiter)) = self.waiters.pop_front_if(|(required, _)| *required <= self.submitted) {
            match waiter {
                DurabilityWaiter::Unit(ready) => released.push(ready),
                DurabilityWaiter::Flush(sender) => notify(sender),
            }
        }
        released
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{
        Step,
        node::{Inputs, Outputs, UnitKey},
    };

    use super::*;

    fn ready(node: u32) -> ReadyUnit {
        ReadyUnit { unit: UnitKey { frame: 0, node }, scope: 0, inputs: Inputs::new(), suspended: None }
    }

    fn path(node: &str) -> UnitPath {
        vec![Step { node: node.into(), iteration: 0, item: 0 }]
    }

    fn done_outcome() -> Result<Outcome> {
        Ok(Outputs::one(1).into())
    }

    #[test]
    fn effectful_unit_waits_for_earlier_records_and_its_started_record() {
        let mut writer = JournalWriter::resume(RecordedUnits::default(), 7);
        writer.record_outcome(path("before"), &done_outcome(), RecordDetails::default());
        let (first, records) = writer.take_batch().unwrap();
        assert_eq!((first, records.len()), (7, 1));
        assert!(matches!(
            writer.admit(path("send"), Effect::Effectful, false, ready(1)),
            UnitAdmission::Deferred
        ));
        assert!(writer.take_batch().is_none(), "one write at a time");
        assert!(writer.commit_batch().is_empty(), "its `Started` record is not durable yet");
        let (first, records) = writer.take_batch().unwrap();
        assert_eq!((first, records.len()), (8, 1));
        assert_eq!(writer.commit_batch().len(), 1);
    }

    #[test]
    fn flush_fails_immediately_after_an_abort() {
        let mut writer = JournalWriter::resume(RecordedUnits::default(), 0);
        writer.record_outcome(path("n"), &done_outcome(), RecordDetails::default());
        assert!(writer.take_batch().is_some());
        let mut before = writer.flush();
        writer.abort();
        assert!(
            before.try_recv().is_err()
                && writer.flush().try_recv() == Err(oneshot::error::TryRecvError::Closed)
        );
    }

    #[test]
    fn flush_of_superseded_records_waits_for_the_end() {
        let mut writer = JournalWriter::resume(RecordedUnits::default(), 0);
        writer.record_outcome(path("n"), &done_outcome(), RecordDetails::default());
        let mut before = writer.flush();
        assert!(!writer.close_superseded() && writer.take_batch().is_none());
        let mut after = writer.flush();
        assert!(before.try_recv().is_err() && after.try_recv().is_err());
        writer.commit_end();
        assert!(before.try_recv().is_ok() && after.try_recv().is_ok());
    }

    #[test]
    fn pure_and_idempotent_units_do_not_wait() {
        let mut writer = JournalWriter::resume(RecordedUnits::default(), 0);
        for effect in [Effect::Pure, Effect::Idempotent] {
            assert!(matches!(writer.admit(path("n"), effect, false, ready(1)), UnitAdmission::Run(_)));
        }
        assert!(!writer.needs_write());
    }
}
