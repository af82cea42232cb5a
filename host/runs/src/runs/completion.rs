//! Drives an active run to completion, and publishes its outcome to waiters.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use kailash_core::{
    Error, ErrorKind, Result, RunId, RunStatus, Text, Workflow, exec::Timestamp, locks::MutexExt,
    node::BoxFuture,
};
use kailash_host_base::run_usage::RunUsageRecorder;
use kailash_runtime::{Prepared, Runtime};
use tokio::{runtime::Handle, sync::watch};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{
    ActiveRun, DrainGate, RunMetrics, RunOutcome, RunStore,
    cluster::{NO_QUORUM, adjust_for_takeover},
    drain::suspend_or_cancel,
    outcome::OutcomeParts,
};
use crate::workflows::Workflows;

/// How many outcomes of runs without a journal a host retains.
const MAX_RECENT_OUTCOMES: usize = 256;

/// How a run has stopped being active on this host.
#[derive(Clone)]
pub(super) struct RunStop {
    pub(super) outcome: Arc<RunOutcome>,
    /// Whether it was suspended only to resume on another host.
    pub(super) is_moving: bool,
}

/// A future that drives a run. If it is dropped early, a spawned task continues the run.
pub(super) struct RunFuture {
    run: Option<BoxFuture<'static, Arc<RunOutcome>>>,
    tokio: Handle,
}

impl RunFuture {
    /// Drives the run on a separate task.
    pub(super) fn spawn(self) {
        drop(self);
    }
}

impl Future for RunFuture {
    type Output = Arc<RunOutcome>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Arc<RunOutcome>> {
        // After completion it stays pending, which the `Future` contract allows.
        let Some(run) = &mut self.run else { return Poll::Pending };
        let poll = run.as_mut().poll(cx);
        if poll.is_ready() {
            self.run = None;
        }
        poll
    }
}

impl Drop for RunFuture {
    fn drop(&mut self) {
        if let Some(run) = self.run.take() {
            self.tokio.spawn(run);
        }
    }
}

/// Drives prepared runs, and records their outcomes.
pub(super) struct RunExecutor {
    pub(super) store: Arc<RunStore>,
    pub(super) gate: Arc<DrainGate>,
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) workflows: Workflows,
    pub(super) metrics: RunMetrics,
    pub(super) usage: RunUsageRecorder,
}

impl RunExecutor {
    /// Registers a prepared run as active. The duration of a `resumed` run is not recorded, because it includes the
    /// suspension.
    pub(super) fn track(
        self: &Arc<Self>,
        mut prepared: Prepared,
        (workflow, version): (&Workflow, u32),
        resumed: bool,
        token: TaskTrackerToken,
    ) -> (ActiveRun, RunFuture) {
        let storage = self.store.storage.as_ref();
        let recorder = storage.and_then(|storage| storage.recorder_for(workflow.document()));
        if let Some(recorder) = recorder {
            let recorder = recorder.for_run(self.store.state.locked().table.get(prepared.id()));
            prepared.end_with(recorder);
        }
        let keeps_journal = storage.is_some() && recorder.is_none();
        let (sender, outcome) = watch::channel(None);
        let control = prepared.control();
        let run = prepared.id();
        let active = ActiveRun { control: control.clone(), outcome, is_moving: false };
        let name = self.counted_name(run, workflow, version);
        let has_caller_left = {
            let mut state = self.store.state.locked();
            state.active.insert(run, active.clone());
            // Use the journal's start time, so that it is the same after a restart.
            state.table.set_start_time(run, control.began());
            if !resumed && let (Some(name), Some(summary)) = (&name, state.table.get(run)) {
                self.usage.record_start(name, summary.began);
            }
            state.callers.get(&run).is_some_and(|caller| caller.has_left)
        };
        if has_caller_left {
            control.cancel();
        }
        self.store.changed.notify_waiters();
        if self.gate.is_closed() {
            // The drain may have scanned the active runs just before the insert.
            suspend_or_cancel(&active.control);
        }
        let executor = Arc::clone(self);
        let drive = async move {
            let parts = OutcomeParts::from(prepared.drive().await);
            if let Some(storage) = executor.store.storage.as_ref().filter(|_| resumed) {
                storage.crashes.clear(run);
            }
            let stop = executor.record_outcome(run, version, parts, control.ended(), keeps_journal);
            let outcome = Arc::clone(&stop.outcome);
            executor.metrics.record_run(&outcome, name.as_ref());
            outcome.count_for_rollout(&executor.workflows);
            if name.is_some() {
                outcome.update_alert(&executor.usage);
            }
            if !resumed && outcome.status.is_end() {
                executor.usage.record_end(name.as_ref(), outcome.began, outcome.at);
            }
            // There may be no receiver.
            sender.send_replace(Some(stop));
            executor.store.changed.notify_waiters();
            drop((executor, token));
            outcome
        };
        (active, RunFuture { run: Some(Box::pin(drive)), tokio: Handle::current() })
    }

    /// Returns the name under which a run counts in metrics, alerts and warming. A document that came with a request
    /// has none, because it can have any name.
    fn counted_name(&self, run: RunId, workflow: &Workflow, version: u32) -> Option<Text> {
        let is_from_program = self.store.state.locked().table.is_from_program(run);
        let is_remembered = is_from_program && self.workflows.remember(workflow);
        (version > 0 || is_remembered).then(|| workflow.name().clone())
    }

    /// Records the outcome of a run. `at` is the end time in its journal.
    fn record_outcome(
        &self,
        run: RunId,
        version: u32,
        parts: OutcomeParts,
        at: Option<Timestamp>,
        keeps_journal: bool,
    ) -> RunStop {
        let OutcomeParts { status, results, error, errors, wait } =
            adjust_for_takeover(&self.store, run, parts);
        let at = at.unwrap_or_else(|| self.store.now());
        let mut state = self.store.state.locked();
        let was_moving = state.active.remove(&run).is_some_and(|active| active.is_moving);
        match status {
            RunStatus::Suspended => {
                let until = wait.as_ref().and_then(|wait| wait.until);
                state.table.set(run, status, None, until);
                self.store.timer.notify_one();
            }
            _ => {
                state.table.set(run, status, Some(at), None);
                state.table.set_error(run, error.as_ref());
            }
        }
        let (workflow, began) = match state.table.get(run) {
            Some(summary) => (summary.workflow.clone(), summary.began),
            None => (Text::default(), at),
        };
        let wait = self.store.clock.to_wall_clock(wait);
        let outcome = RunOutcome { run, workflow, version, status, began, at, results, error, errors, wait };
        let outcome = Arc::new(outcome);
        if self.store.storage.is_none() || !keeps_journal && status.is_end() {
            if state.recent_outcomes.len() == MAX_RECENT_OUTCOMES
                && let Some(oldest) = state.recent_outcomes.pop_front()
            {
                let has_key = state.table.get(oldest.run).is_some_and(|summary| summary.key.is_some());
                if has_key && self.store.storage.is_some() {
                    state.keyed_results.insert(oldest.run);
                } else {
                    state.table.remove(oldest.run);
                }
            }
            state.recent_outcomes.push_back(Arc::clone(&outcome));
        }
        if outcome.error.as_ref().is_some_and(|error| error.code() == NO_QUORUM) {
            // If its journal exists after all, this host treats it like a run of another host.
            state.table.remove(run);
        }
        drop(state);
        if status != RunStatus::Completed {
            // The run may have ended here without a journal, or before its journal records the end.
            self.store.cluster().request_refresh(run);
        }
        RunStop { outcome, is_moving: was_moving && status == RunStatus::Suspended }
    }
}

/// Waits for the outcome of an active run.
pub(super) async fn wait_for_outcome(receiver: watch::Receiver<Option<RunStop>>) -> Result<Arc<RunOutcome>> {
    Ok(wait_for_stop(receiver).await?.outcome)
}

/// Waits until a run is no longer active on this host.
pub(super) async fn wait_for_stop(mut receiver: watch::Receiver<Option<RunStop>>) -> Result<RunStop> {
    let stop = receiver.wait_for(Option::is_some).await.map(|stop| stop.clone());
    stop.ok().flatten().ok_or_else(|| {
        Error::new(ErrorKind::Unavailable, "run.lost", "the host stopped before the run ended")
    })
}
