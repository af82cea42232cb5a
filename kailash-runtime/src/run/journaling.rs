//! Writes the records of a run to its journal on a background task, and replays recorded results on resume.
//!
//! ```text
//! settle, admit ──record──> writer ──(this task)──> run log
//!                              └── durable: the units that waited for it start
//! ```
//! The task starts when the driver first has to wait. A run that never waits is written in a single batch.

use std::{pin::pin, sync::Arc, time::Duration};

use super::{Permit, Results, Run, body_guard, driver::RunState};
use crate::{
    journal::{
        BlockedRunGuard, BlockedRuns, EndRecorder, Journal, JournalRecord, JournalWriter, MemoryChange,
        RecordDetails, RecordedResult, ResumeCondition, RunEnding, StoredError, UnitAdmission,
    },
    plan::{UnitPlan, UnitWork},
    schedule::ReadyUnit,
};
use bytes::Bytes;
use kailash_core::{
    Error, Result, Retry, RunId, RunStatus,
    exec::RetryDelays,
    node::{Effect, Outcome, Restore, UnitKey},
};
use tokio::task::JoinHandle;

/// The delays before a failed write is retried.
const RETRY_DELAYS: RetryDelays = RetryDelays::from_millis(50, 2000);

/// How long a run that did not complete waits for its end record to become durable.
const END_RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a run with an [`EndRecorder`] stays out of the journal. One that ends sooner costs a single write, even if it
/// waited for a permit or for the pool.
const FIRST_WRITE_DELAY: Duration = Duration::from_millis(100);

/// Exponential backoff for failed journal writes.
struct JournalBackoff {
    run: RunId,
    delays: RetryDelays,
    blocked: Arc<BlockedRuns>,
    /// Counts the run as blocked from the first retry on.
    guard: Option<BlockedRunGuard>,
}

impl JournalBackoff {
    /// Sleeps before the next retry and doubles the delay. Returns `error` if it is permanent.
    async fn wait_after(&mut self, error: Error) -> Result<()> {
        if error.retry() == Retry::Never {
            return Err(error);
        }
        self.guard.get_or_insert_with(|| self.blocked.enter(&error));
        tracing::debug!(run = %self.run, %error, "journal write failed; retrying");
        tokio::time::sleep(self.delays.next_delay()).await;
        Ok(())
    }
}

impl Run {
    /// Spawns the journal task, unless the run has no journal or the task already exists.
    pub(crate) fn start_journal(self: &Arc<Self>) {
        let mut state = self.lock();
        if state.journal_writer.is_some() && state.journal_task.is_none() {
            state.journal_task = Some(self.shared.tokio.spawn(Arc::clone(self).write_journal()));
        }
    }

    /// Stops driving the run because of `error`. No further record is written, not even the end record.
    pub(crate) fn give_up(&self, error: Error) {
        let task = {
            let mut state = self.lock();
            state.journal_error = Some(error);
            state.journal_writer.iter_mut().for_each(|writer| writer.abort());
            state.journal_task.take()
        };
        task.iter().for_each(JoinHandle::abort);
        self.driver_notify.notify_one();
    }

    /// Waits until the run has lasted a while, or until something needs its records.
    async fn defer_first_write(&self) {
        let mut deferred = pin!(tokio::time::sleep(FIRST_WRITE_DELAY));
        while self.lock().journal_writer.as_ref().is_some_and(JournalWriter::can_defer) {
            tokio::select! {
                () = &mut deferred => return,
                () = self.journal_notify.notified() => {}
            }
        }
    }

    async fn write_journal(self: Arc<Self>) -> Result<()> {
        if self.shared.end_recorder.get().is_some() {
            // Boxed, because most runs never get here.
            Box::pin(self.defer_first_write()).await;
        }
        loop {
            let batch = {
                let mut state = self.lock();
                let Some(writer) = &mut state.journal_writer else { return Ok(()) };
                match writer.take_batch() {
                    None if writer.is_closed() => return Ok(()),
                    batch => batch,
                }
            };
            let Some((first, records)) = batch else {
                self.journal_notify.notified().await;
                continue;
            };
            if let Err(error) = self.append(first, records).await {
                let mut state = self.lock();
                state.journal_error = Some(error.clone());
                state.journal_writer.iter_mut().for_each(|writer| writer.abort());
                drop(state);
                self.driver_notify.notify_one();
                return Err(error);
            }
            let mut state = self.lock();
            let released =
                state.journal_writer.as_mut().map(|writer| writer.commit_batch()).unwrap_or_default();
            if !released.is_empty() {
                state.futures.extend(released);
                drop(state);
                self.driver_notify.notify_one();
            }
        }
    }

    /// Appends `records` and retries until it succeeds, because a full disk may regain space.
    ///
    /// If a record cannot be encoded, the records before it are written, followed by an end record. Callers see the run
    /// as failed, so it must not resume after a restart.
    async fn append(&self, first: u64, records: Vec<JournalRecord>) -> Result<()> {
        let blocked = Arc::clone(&self.journal()?.blocked);
        let mut backoff = JournalBackoff { run: self.shared.run, delays: RETRY_DELAYS, blocked, guard: None };
        let holder = self.shared.run.to_string();
        let mut bodies = Vec::with_capacity(records.len());
        let mut encode_error = None;
        for record in records {
            match self.encode(&record, &holder, &mut backoff).await {
                Ok(body) => bodies.push(body),
                Err(error) => {
                    encode_error = Some(error);
                    break;
                }
            }
        }
        if let Some(error) = &encode_error
            && first + bodies.len() as u64 > 0
        {
            let at = self.shared.clock.now();
            let error = Some(error.into());
            let ended = JournalRecord::Ended { at, status: RunStatus::Failed, error };
            bodies.push(self.encode(&ended, &holder, &mut backoff).await?);
        }
        while let Err(error) = self.journal()?.log.append(self.shared.run, first, bodies.clone()).await {
            backoff.wait_after(error).await?;
        }
        encode_error.map_or(Ok(()), Err)
    }

    async fn encode(
        &self,
        record: &JournalRecord,
        holder: &str,
        backoff: &mut JournalBackoff,
    ) -> Result<Bytes> {
        loop {
            match record.encode(holder, &*self.journal()?.blobs).await {
                Ok(body) => return Ok(body),
                Err(error) => backoff.wait_after(error).await?,
            }
        }
    }

    /// Returns whether the run has a journal.
    pub(crate) fn is_journaled(&self) -> bool {
        self.engine.settings.journal.is_some()
    }

    fn journal(&self) -> Result<&Journal> {
        self.engine.settings.journal.as_ref().ok_or_else(|| Error::internal("the run has no journal"))
    }

    /// Adds the end record and waits until all records are durable. The wait is bounded if the run did not complete.
    pub(crate) async fn end_journal(
        self: &Arc<Self>,
        status: RunStatus,
        error: Option<&Error>,
    ) -> Result<()> {
        let at = *self.shared.ended_at.get_or_init(|| self.shared.clock.now());
        let ended = JournalRecord::Ended { at, status, error: error.map(StoredError::from) };
        self.close_journal(Some(ended));
        if status == RunStatus::Completed {
            return self.flush_journal().await;
        }
        self.start_journal();
        tokio::time::timeout(END_RECORD_TIMEOUT, self.flush_journal()).await.unwrap_or_else(|_| {
            let message = "timed out writing the end of the run to the journal";
            Err(Error::new(kailash_core::ErrorKind::Unavailable, "journal.late", message))
        })
    }

    /// Has `recorder` store the end, and then deletes the run's journal. A short run has none.
    pub(crate) async fn record_end(
        self: &Arc<Self>,
        recorder: &dyn EndRecorder,
        status: RunStatus,
        error: Option<&Error>,
        results: &Results,
        mut permit: Option<Permit>,
    ) -> Result<()> {
        let run = self.shared.run;
        let at = *self.shared.ended_at.get_or_init(|| self.shared.clock.now());
        let began = self.shared.started_at.unwrap_or(at);
        let has_records = self.lock().journal_writer.as_mut().is_some_and(JournalWriter::close_superseded);
        self.journal_notify.notify_one();
        // Without records the run had no side effect. The next one may start while this end waits, and share its sync.
        let slot = self.engine.unsynced_ends.try_acquire();
        let release = async { drop(permit.take_if(|_| slot.is_ok() && !has_records)) };
        let record = recorder.record(RunEnding { run, began, at, status, error, results });
        let (recorded, ()) = futures_util::future::join(record, release).await;
        if let Some(writer) = &mut self.lock().journal_writer {
            if recorded.is_ok() { writer.commit_end() } else { writer.abort() }
        }
        if recorded.is_ok() && has_records {
            // The last append must be over before the journal can be deleted.
            let pruned = async { self.flush_journal().await.and(self.journal()?.prune(run).await) };
            if let Err(error) = pruned.await {
                tracing::warn!(%run, %error, "cannot delete the journal of an ended run");
            }
        }
        recorded
    }

    /// Waits until the `Resumed` record is durable, unless the run is cancelled or suspended first. Otherwise, a crash
    /// would make the next resumption reuse event numbers.
    pub(super) async fn persist_resume(self: &Arc<Self>) {
        self.start_journal();
        let mut durable = pin!(self.recorded());
        while !self.is_suspend_requested() && !self.shared.is_ending() {
            tokio::select! {
                // The driver handles a journal failure by ending the run.
                Ok(()) | Err(_) = &mut durable => return,
                () = self.shared.cancel.notified() => {}
                () = self.driver_notify.notified() => {}
            }
        }
    }

    /// Adds the `RunSuspended` record and waits until all records are durable.
    pub(crate) async fn suspend_journal(self: &Arc<Self>, wait: ResumeCondition) -> Result<()> {
        let at = self.shared.clock.now();
        let buffered = Some(self.lock().suspended.signal_usage());
        let events = Some(self.shared.seal_events());
        self.close_journal(Some(JournalRecord::RunSuspended { at, wait, buffered, events }));
        self.flush_journal().await
    }

    /// Waits until all records are durable. Writes them directly if the journal task was never spawned.
    async fn flush_journal(self: &Arc<Self>) -> Result<()> {
        let task = self.lock().journal_task.take();
        match task {
            Some(task) => {
                task.await
                    .map_err(|error| Error::internal(format!("the journal task failed: {error}")))??;
            }
            None => Arc::clone(self).write_journal().await?,
        }

        // A run that was given up after the driver's last step has dropped its records, and so has none left to write.
        self.lock().journal_error.take().map_or(Ok(()), Err)
    }

    /// Closes the writer, so that the journal task ends after it has written the buffered records.
    pub(crate) fn close_journal(&self, ended: Option<JournalRecord>) {
        if let Some(writer) = &mut self.lock().journal_writer {
            writer.close(ended);
        }
        self.journal_notify.notify_one();
    }

    /// Checks a ready unit against the journal. Returns the unit if it must run now.
    #[cold]
    pub(super) fn admit(
        &self,
        state: &mut RunState,
        planned: &UnitPlan,
        ready: ReadyUnit,
    ) -> Option<ReadyUnit> {
        let Some(writer) = &mut state.journal_writer else { return Some(ready) };
        let path = self.shared.unit_path(ready.unit);
        let schedule = &state.schedule;
        let mut carried = writer.take_carried(&path, || schedule.effectful_members(&ready)).into_iter();
        if let Some(reused) =
            carried.find_map(|result| result.reuse(schedule.fingerprint(&ready), planned.effect).transpose())
        {
            self.settle_carried(state, ready.unit, reused);
            return None;
        }
        // In a saga, even a repeatable effect waits for its `Started` record. After a crash, the journal must show that
        // an action needs its compensation, and why a compensation has run.
        let admission = match planned.effect {
            Effect::Idempotent if self.shared.plan.scopes[ready.scope as usize].is_in_saga => {
                writer.admit(path, Effect::Effectful, true, ready)
            }
            effect => writer.admit(path, effect, planned.keyed, ready),
        };
        if writer.needs_write() {
            self.journal_notify.notify_one();
        }
        match admission {
            UnitAdmission::Run(ready) => {
                writer.timer.start(ready.unit, &*self.shared.clock);
                Some(ready)
            }
            UnitAdmission::Deferred => None,
            UnitAdmission::Suspended(ready, wake) => {
                self.begin_wait(state, ready, wake);
                None
            }
            UnitAdmission::Replay(ready, result) => {
                self.replay(state, planned, ready, result);
                None
            }
            UnitAdmission::InDoubt(ready, error) => {
                let error = state.schedule.with_failed_inputs(ready.unit, ready.unit, error);
                self.record_outcome(state, ready.unit, &Err(error.clone()));
                state.schedule.fail(ready.unit, error);
                None
            }
        }
    }

    /// Ends a unit with its result in the earlier run, or with the reason why it neither has one nor may run.
    fn settle_carried(&self, state: &mut RunState, unit: UnitKey, reused: Result<RecordedResult>) {
        let outputs = reused.and_then(|RecordedResult { outputs, member, .. }| {
            self.shared.note(unit, |notes| notes.is_reused = true);
            if member.is_some() {
                let member = self.shared.lineage.member(&self.shared.plan, unit, member.as_ref());
                state.failed_members.insert(unit, member);
            }
            outputs
        });
        self.settle(state, unit, outputs.map(Outcome::Done));
    }

    /// Notes that `units` leave their queue, so that their recorded durations exclude the wait.
    pub(super) fn restart_timers(&self, state: &mut RunState, units: &[ReadyUnit]) {
        if let Some(writer) = &mut state.journal_writer {
            units.iter().for_each(|ready| writer.timer.start(ready.unit, &*self.shared.clock));
        }
    }

    /// Applies the recorded result of a unit.
    fn replay(&self, state: &mut RunState, planned: &UnitPlan, ready: ReadyUnit, result: RecordedResult) {
        let ReadyUnit { unit, inputs, .. } = ready;
        let RecordedResult { outputs, member, memory_change, .. } = result;
        match outputs {
            Ok(outputs) => {
                if let (Some(restore), Some(MemoryChange { at, process })) =
                    (restorer(planned), memory_change)
                    && process != self.engine.process
                {
                    let mut cx = self.context();
                    cx.set_unit(unit, 1, self.body_deadline);
                    if let Err(error) = body_guard::catch_panic(|| restore.restore(inputs, at, &cx)) {
                        tracing::warn!(run = %self.shared.run, %error, "cannot restore the in-memory state of a node");
                    }
                }
                state.schedule.complete(unit, outputs);
            }
            Err(error) => {
                let member = self.shared.lineage.member(&self.shared.plan, unit, member.as_ref());
                state.schedule.fail_member(unit, member, error);
            }
        }
    }

    /// Records the outcome of a unit. Outcomes that arrive after the run has stopped are not recorded.
    #[cold]
    pub(super) fn record_outcome(&self, state: &mut RunState, unit: UnitKey, outcome: &Result<Outcome>) {
        let Some(writer) = &mut state.journal_writer else { return };
        if self.shared.cancelled.load(std::sync::atomic::Ordering::Acquire) {
            return;
        }
        let details = match outcome {
            Ok(Outcome::Done(_)) => {
                let restorable = self.shared.planned(unit).and_then(restorer).is_some();
                let now = || MemoryChange { at: self.shared.clock.now(), process: self.engine.process };
                RecordDetails { memory_change: restorable.then(now), ..RecordDetails::default() }
            }
            Ok(Outcome::Suspend(_)) => {
                let attempt = state.suspending.get(&unit).and_then(|ready| ready.suspended.as_deref());
                RecordDetails { attempt: attempt.cloned(), ..RecordDetails::default() }
            }
            Err(_) => {
                let member = state.failed_members.get(&unit).and_then(|member| self.shared.node_of(*member));
                RecordDetails { member, ..RecordDetails::default() }
            }
        };
        let time = writer.timer.stop(unit, &*self.shared.clock);
        let notes = match outcome {
            Ok(Outcome::Suspend(_)) => None,
            _ => self.shared.notes.take(unit, || self.shared.members(unit)),
        };
        writer.record_outcome(self.shared.unit_path(unit), outcome, RecordDetails { time, notes, ..details });
        if writer.needs_write() {
            self.journal_notify.notify_one();
        }
    }
}

/// Returns the hook that restores the in-memory state of a unit, if it has one.
fn restorer(unit: &UnitPlan) -> Option<&dyn Restore> {
    match &unit.work {
        UnitWork::Inline(body) | UnitWork::Compute(body) => body.restore(),
        _ => None,
    }
}
