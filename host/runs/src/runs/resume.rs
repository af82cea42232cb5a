//! Resumes suspended runs when their timer fires or a request needs them.

use std::{pin::pin, sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus,
    exec::{TAKEN_OVER, Timestamp},
    locks::MutexExt,
    node::BoxFuture,
    validate::Issue,
};
use kailash_runtime::{Permit, RunError, RunSignal, StartOptions};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::{sync::CancellationToken, task::task_tracker::TaskTrackerToken};

use super::{
    ActiveRun, DrainGate, PlaceCheck, RunAdmission, RunExecutor, RunReplayer, RunStorage, RunStore,
    cancel::StopMode, cluster::owned_elsewhere, detached::run_detached, stopping, table::ResumeClaim,
    unknown,
};

/// The longest time between two readings of the clock, which jumps when the downtime or the cluster time becomes known.
const MAX_SLEEP: Duration = Duration::from_millis(500);

/// The sleep while no run has a timer.
const IDLE_SLEEP: Duration = Duration::from_secs(60);

/// The delay before a due run is retried after a failed resume, in milliseconds.
const RETRY_DELAY_MS: i64 = 5000;

/// The delay before a due run is retried while it is offered to another host, in milliseconds.
const MOVE_RETRY_DELAY_MS: i64 = 100;

/// The result of looking up a run that has not ended.
pub(super) enum RunLookup {
    Active(ActiveRun),
    /// The run was suspended, and the caller must resume it.
    Claimed(ResumeClaim, TaskTrackerToken),
    /// Another task is resuming the run.
    Resuming,
}

/// What a resumed run gets before its first step. Sent later, it might find the run suspended again.
pub(super) enum ResumeInput {
    Signal(RunSignal),
    Stop(StopMode),
}

/// Claims suspended runs, and makes them active again.
pub(super) struct RunResumer {
    pub(super) store: Arc<RunStore>,
    pub(super) gate: Arc<DrainGate>,
    pub(super) admission: Arc<RunAdmission>,
    pub(super) executor: Arc<RunExecutor>,
    pub(super) replayer: Arc<RunReplayer>,
    pub(super) place: Arc<PlaceCheck>,
}

impl RunResumer {
    /// Returns an active run, and resumes it with `input` first if it is suspended.
    pub(super) async fn get_or_resume(
        self: &Arc<Self>,
        run: RunId,
        input: Option<ResumeInput>,
    ) -> Result<ActiveRun> {
        loop {
            let mut changed = pin!(self.store.changed.notified());
            changed.as_mut().enable();
            match self.lookup_or_claim(run)? {
                RunLookup::Active(active) => return Ok(active),
                RunLookup::Claimed(claim, token) => {
                    let resumer = Arc::clone(self);
                    return run_detached(async move {
                        resumer.resume(run, claim, input, resumer.admission.admit(run), token).await
                    })
                    .await;
                }
                RunLookup::Resuming => changed.await,
            }
        }
    }

    /// Looks up a run that has not ended. A suspended run is claimed for the caller.
    pub(super) fn lookup_or_claim(&self, run: RunId) -> Result<RunLookup> {
        let mut state = self.store.state.locked();
        let summary = state.table.get(run).ok_or_else(|| unknown(run))?;
        if summary.status.is_end() {
            let message = format!("run {run} has ended: it is {}", summary.status.as_str());
            return Err(Error::new(ErrorKind::Conflict, "run.ended", message));
        }
        if let Some(active) = state.active.get(&run) {
            return Ok(RunLookup::Active(active.clone()));
        }
        if let Some(host) = state.remote_owner.get(&run) {
            return Err(owned_elsewhere(run, host));
        }
        let token = self.gate.enter(&state).ok_or_else(stopping)?;
        Ok(match state.table.claim(run) {
            Some(claim) => RunLookup::Claimed(claim, token),
            None => RunLookup::Resuming,
        })
    }

    /// Resumes runs when their timers fire, until `stop`.
    pub(super) async fn run_timers(self: Arc<Self>, stop: CancellationToken) -> Result<()> {
        loop {
            if self.gate.is_closed() {
                stop.cancelled().await;
                return Ok(());
            }
            let next = self.store.state.locked().table.next_timer();
            let wait = match next {
                Some((at, _)) => MAX_SLEEP.min(at.saturating_since(self.store.timer_now())),
                None => IDLE_SLEEP,
            };
            if let (Some((_, run)), true) = (next, wait.is_zero()) {
                tokio::select! {
                    () = self.resume_due(run, None) => {}
                    () = stop.cancelled() => return Ok(()),
                }
                continue;
            }
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.store.timer.notified() => {}
                () = stop.cancelled() => return Ok(()),
            }
        }
    }

    /// Returns the next run of the backlog, unless the host is draining.
    pub(super) fn next_in_backlog(&self) -> Option<RunId> {
        self.store.state.locked().table.next_in_backlog().filter(|_| !self.gate.is_closed())
    }

    /// Resumes a due run as soon as it gets a permit. The run holds `backlog_permit` until it ends.
    pub(super) async fn resume_due(&self, run: RunId, backlog_permit: Option<OwnedSemaphorePermit>) {
        let run_permit = self.admission.admit_due(run).await;
        let claimed = {
            let mut state = self.store.state.locked();
            self.gate.enter(&state).and_then(|token| Some((state.table.claim(run)?, token)))
        };
        let Some((claim, token)) = claimed else { return };
        let permit = Box::new((run_permit, backlog_permit)) as Permit;
        let admission: BoxFuture<'static, Permit> = Box::pin(std::future::ready(permit));
        match self.resume(run, claim, None, Ok(admission), token).await {
            Err(error) if error.code() == TAKEN_OVER => {
                tracing::debug!(target: "kailash::host::runs::resume", %run, "another host resumed the run first");
            }
            Err(error) => {
                tracing::error!(target: "kailash::host::runs::resume", %run, %error, "cannot resume a run");
                // Nothing tries again after a permanent error. A quarantine has a report of its own.
                if error.retry() == Retry::Never && error.code() != "run.quarantined" {
                    self.store.state.locked().table.mark_unresumable(run, error);
                }
            }
            Ok(_) => {}
        }
    }

    /// Resumes a claimed run. On failure, the run is suspended again. It loses its timer after a permanent error, and
    /// is otherwise retried at its deadline or slightly later.
    pub(super) async fn resume(
        &self,
        run: RunId,
        claim: ResumeClaim,
        input: Option<ResumeInput>,
        admission: Result<BoxFuture<'static, Permit>>,
        token: TaskTrackerToken,
    ) -> Result<ActiveRun> {
        let resumed = match (&self.store.storage, admission) {
            (_, Err(error)) => Err(error),
            (None, _) => Err(unknown(run)),
            (Some(storage), Ok(admission)) => self.resume_from(storage, run, input, admission, token).await,
        };
        if let (Err(_), Some(storage)) = (&resumed, &self.store.storage) {
            storage.crashes.abandon(run);
        }
        if let Err(error) = &resumed
            && error.code() == TAKEN_OVER
        {
            // No refresh restores the timer of a run that this host still owns, which it does until a move succeeds.
            let retry_at =
                Timestamp::from_unix_millis(self.store.timer_now().unix_millis() + MOVE_RETRY_DELAY_MS);
            let until = claim.until.filter(|_| matches!(self.store.cluster().is_lost(run), Ok(false)));
            self.store.return_to_suspended(run, until.map(|until| until.max(retry_at)));
            self.store.cluster().request_refresh(run);
        } else if let Err(error) = &resumed {
            let retry_at = Timestamp::from_unix_millis(self.store.timer_now().unix_millis() + RETRY_DELAY_MS);
            let until =
                claim.until.filter(|_| error.retry() != Retry::Never).map(|until| until.max(retry_at));
            self.store.return_to_suspended(run, until);
            if error.retry() == Retry::Never {
                self.store.cluster().release_incompatible(&self.store, run).await;
            }
            // A run with a timer is refreshed at its retry.
            if until.is_none() {
                self.store.cluster().request_refresh(run);
            }
        }
        resumed
    }

    async fn resume_from(
        &self,
        storage: &RunStorage,
        run: RunId,
        input: Option<ResumeInput>,
        admission: BoxFuture<'static, Permit>,
        token: TaskTrackerToken,
    ) -> Result<ActiveRun> {
        self.store.cluster().take_over(run).await?;
        self.store.clock.wait_for_sync().await;
        // Count the attempt before the journal is loaded, because loading alone may exhaust the memory.
        storage.crashes.record_resume(run, storage.journal.tail(run).await?.wait.is_none())?;
        let journaled = storage.journal.load(run).await?;
        let version = self.store.summary(run)?.version;
        let workflow =
            self.replayer.workflow_of(&journaled, version).map_err(|error| document_error(&error))?;
        self.place.check_executor(&workflow)?;
        self.store.state.locked().table.set(run, RunStatus::Running, None, None);
        let has_waiting_caller = self.store.state.locked().callers.contains_key(&run);
        let mut start =
            StartOptions { admission: Some(admission), has_waiting_caller, ..StartOptions::default() };
        if let Some(ResumeInput::Signal(signal)) = &input {
            start.signal = Some(signal.clone());
        }
        let prepared =
            self.executor.runtime.prepare_resumed(&workflow, journaled, start).map_err(flatten_error)?;
        let (active, future) = self.executor.track(prepared, (&workflow, version), true, token);
        if let Some(ResumeInput::Stop(mode)) = input {
            mode.apply(&active.control);
        }
        future.spawn();
        Ok(active)
    }
}

/// Builds the error for a run whose document this release cannot build.
pub(super) fn document_error(error: &Error) -> Error {
    let message = format!("this program cannot build the run's document: {}", error.message());
    Error::new(ErrorKind::Conflict, "run.document", message)
        .with_retry(Retry::Never)
        .with_hint("use a host with the release and the node types that started the run, or terminate it")
}

/// Converts the reason why a run cannot resume to a single error.
pub fn flatten_error(run_error: RunError) -> Error {
    match run_error {
        RunError::Refused(mut issues) => match (issues.0.pop(), issues.0.is_empty()) {
            (Some(only @ Issue { node: None, .. }), true) => only.into(),
            (last, _) => {
                issues.0.extend(last);
                issues.into()
            }
        },
        RunError::Lost { error, .. } => error,
        RunError::Unfinished(unfinished) => unfinished.error,
        suspended @ RunError::Suspended { .. } => Error::internal(suspended.to_string()),
    }
}
