//! Submits runs: checks limits and idempotency keys, and starts the run.

use std::sync::{Arc, atomic::Ordering};

use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, RunId, RunStatus, Value, Workflow, exec::Priority, locks::MutexExt,
    workflow::Params,
};
use kailash_runtime::{Events, Permit, RunError, StartOptions};

use super::{
    ActiveRun, RunOutcome, RunSummary, Runs, SubmitKey, Submitter,
    completion::{self, RunFuture},
    detached::run_detached,
    label, stopping,
};
use crate::host::trace::TraceParent;

/// The route of runs that an embedding program submits.
const LIBRARY: &str = "library";

/// A request to run a workflow.
pub struct Request {
    /// The workflow.
    pub workflow: Workflow,
    /// The registered version; 0 for an inline document.
    pub version: u32,
    /// The input values.
    pub params: Params,
    /// The priority of the run among waiting runs, and of its nodes in worker queues.
    pub priority: Priority,
    /// The idempotency key.
    pub key: Option<SubmitKey>,
    /// Whether the caller subscribes to the run's events from its start.
    pub listened: bool,
    /// The remote parent of the run's span.
    pub parent: Option<TraceParent>,
}

/// The reason why a run did not start.
#[derive(Debug)]
pub enum SubmitError {
    /// The workflow or the parameters are invalid.
    Run(RunError),
    /// The host rejects the run: it is stopping, too many runs wait, or the key was used for a different request.
    Host(Error),
}

impl From<RunError> for SubmitError {
    fn from(error: RunError) -> Self {
        Self::Run(error)
    }
}

impl From<Error> for SubmitError {
    fn from(error: Error) -> Self {
        Self::Host(error)
    }
}

impl std::fmt::Display for SubmitError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Run(error) => error.fmt(f),
            Self::Host(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for SubmitError {}

/// A handle to a submitted run.
pub struct SubmittedRun {
    /// The run id.
    pub run: RunId,
    /// Whether an earlier request with the same key started the run.
    pub repeated: bool,
    /// The run's events, if the request subscribed to them and the run is new.
    pub events: Option<Events>,
    active: Option<ActiveRun>,
    runs: Runs,
}

/// The result of [`Runs::execute`].
pub struct ExecutedRun {
    /// The outcome of the run.
    pub ended: Arc<RunOutcome>,
    /// Whether an earlier request with the same key started the run.
    pub repeated: bool,
}

impl SubmittedRun {
    /// Returns whether the run was active when the request was submitted.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.active.is_some()
    }

    /// Waits until the run is in the journal. From then on, it survives a crash.
    ///
    /// # Errors
    /// The journal no longer accepts writes.
    pub async fn recorded(&self) -> Result<()> {
        if self.runs.is_remote(self.run) {
            return Ok(());
        }
        match self.active_run().await? {
            Some(active) => match active.control.recorded().await {
                // The outcome of the run has the cause.
                Err(error) if error.code() == "journal.broken" => {
                    Err(completion::wait_for_outcome(active.outcome).await?.error.clone().unwrap_or(error))
                }
                recorded => recorded,
            },
            None => Ok(()),
        }
    }

    /// Returns the run if it is active. The run of an earlier request may be about to start or resume.
    async fn active_run(&self) -> Result<Option<ActiveRun>> {
        match &self.active {
            Some(active) => Ok(Some(active.clone())),
            None => self.runs.wait_until_started(self.run).await,
        }
    }

    /// Waits until the run ends or is suspended. It follows a run that a migration moves to another host.
    ///
    /// # Errors
    /// Damaged storage, if the run had already ended.
    pub async fn ended(self) -> Result<Arc<RunOutcome>> {
        let Some(active) = self.active_run().await? else { return self.runs.load_outcome(self.run).await };
        let stop = completion::wait_for_stop(active.outcome).await?;
        if stop.is_moving { self.runs.follow_moved(stop.outcome).boxed().await } else { Ok(stop.outcome) }
    }
}

impl Runs {
    /// Starts a run, or returns the run that an earlier request with the same key started.
    ///
    /// # Errors
    /// An invalid workflow or parameters; kind `Conflict`, code `submit.key`, for a different request with the same
    /// key; kind `Limit`, code `runs.waiting` or `runs.suspended`, if too many runs wait; kind `Unavailable` while the
    /// host stops; code `place.rejected` if this member of a cluster breaks a rule under `place`.
    pub async fn submit(&self, request: Request) -> Result<SubmittedRun, SubmitError> {
        self.submit_as(request, Submitter::internal(LIBRARY)).await
    }

    pub(crate) async fn submit_as(
        &self,
        request: Request,
        submitter: Submitter,
    ) -> Result<SubmittedRun, SubmitError> {
        Ok(self.submit_after(request, submitter, drop).await?.0)
    }

    /// Like [`Runs::submit`], but calls `prepare` with the id of the run before its first node starts.
    pub(in crate::host) async fn submit_after<T>(
        &self,
        request: Request,
        submitter: Submitter,
        prepare: impl FnOnce(RunId) -> T,
    ) -> Result<(SubmittedRun, T), SubmitError> {
        let (submitted, future) = self.start(request, submitter).await?;
        let prepared = prepare(submitted.run);
        future.into_iter().for_each(RunFuture::spawn);
        Ok((submitted, prepared))
    }

    /// Like [`Runs::submit`], but waits until the run ends or is suspended.
    ///
    /// The calling task drives the run, which avoids a task switch. If the caller is cancelled, the run continues on a
    /// new task.
    ///
    /// # Errors
    /// As [`Runs::submit`] and [`SubmittedRun::ended`].
    pub async fn execute(&self, request: Request) -> Result<ExecutedRun, SubmitError> {
        self.execute_as(request, Submitter::internal(LIBRARY)).await
    }

    pub(crate) async fn execute_as(
        &self,
        request: Request,
        submitter: Submitter,
    ) -> Result<ExecutedRun, SubmitError> {
        let (submitted, future) = self.start(request, submitter).await?;
        let repeated = submitted.repeated;
        let outcome = match future {
            // A suspended run may be moving to another host.
            Some(future) => Some(future.await).filter(|outcome| outcome.status != RunStatus::Suspended),
            None => None,
        };
        let ended = match outcome {
            Some(outcome) => outcome,
            // Boxed, because few requests take this branch, and a future is as large as its largest branch.
            None => submitted.ended().boxed().await?,
        };
        Ok(ExecutedRun { ended, repeated })
    }

    async fn start(
        &self,
        request: Request,
        submitter: Submitter,
    ) -> Result<(SubmittedRun, Option<RunFuture>), SubmitError> {
        self.check_place(&request.workflow)?;
        self.check_journal_zones(&request.workflow)?;
        let run = RunId::generate();
        if self.0.storage.is_some() {
            self.cluster().check_writable().await?;
            self.0.clock.wait_for_sync().await;
        }
        let Some(key) = request.key.filter(|_| self.is_in_cluster()) else {
            return self.start_with_id(run, request, &submitter);
        };
        let runs = self.clone();
        // Boxed, because few requests take this branch.
        run_detached(async move {
            let result = match runs.cluster().reserve_key(&runs, run, key).await {
                Ok(None) => runs.start_with_id(run, request, &submitter),
                Ok(Some(first)) => {
                    let active = runs.0.state.locked().active.get(&first).cloned();
                    let first =
                        SubmittedRun { run: first, repeated: true, events: None, active, runs: runs.clone() };
                    Ok((first, None))
                }
                Err(error) => Err(error.into()),
            };
            let has_started = result.as_ref().is_ok_and(|(submitted, _)| submitted.run == run);
            runs.cluster().end_reservation(&runs, run, has_started);
            result
        })
        .await
    }

    fn start_with_id(
        &self,
        run: RunId,
        request: Request,
        submitter: &Submitter,
    ) -> Result<(SubmittedRun, Option<RunFuture>), SubmitError> {
        let storage = self.0.storage.as_ref();
        let recorder = storage.and_then(|storage| storage.recorder_for(request.workflow.document()));
        let room = recorder.map_or(Ok(()), |recorder| recorder.check_room());
        let is_audited = recorder.is_none() || storage.is_some_and(|storage| !storage.spares_flash);
        let began = self.now();
        let summary = RunSummary {
            workflow: request.workflow.name().clone(),
            version: request.version,
            priority: request.priority,
            status: RunStatus::Pending,
            began,
            ended: None,
            until: None,
            key: request.key,
        };
        let token = {
            // Register the key before the run starts, so that only one of two concurrent requests starts it.
            let mut state = self.0.state.locked();
            let token = self.drain_guard(&state).ok_or_else(stopping)?;
            if let Some(key) = request.key
                && let Some(first) = state.table.run_for_key(key)?
            {
                let active = state.active.get(&first).cloned();
                let first =
                    SubmittedRun { run: first, repeated: true, events: None, active, runs: self.clone() };
                return Ok((first, None));
            }
            // A repeated request needs no room.
            room?;
            state.table.check_suspended(&summary, self.0.max_suspended)?;
            state.count_for_key(run, submitter)?;
            state.table.insert(run, summary);
            token
        };
        if let Some(parent) = request.parent {
            self.0.spans.set_parent(run, parent);
        }
        let labels = if self.0.storage.is_some() { journal_labels(&request, submitter) } else { Map::new() };
        let Request { workflow, version, params, priority, listened, .. } = request;
        let result = self.admission(run).map_err(SubmitError::from).and_then(|admission| {
            let start = StartOptions { id: Some(run), labels, priority, listened, admission, signal: None };
            Ok(self.0.runtime.prepare(&workflow, params, start)?)
        });
        match result {
            Ok(mut prepared) => {
                if is_audited {
                    self.audit_start(run, workflow.name(), began, submitter);
                }
                let events = prepared.events();
                let (active, future) = self.track(prepared, (&workflow, version), false, token);
                let submitted =
                    SubmittedRun { run, repeated: false, events, active: Some(active), runs: self.clone() };
                Ok((submitted, Some(future)))
            }
            Err(error) => {
                self.0.state.locked().table.remove(run);
                self.0.changed.notify_waiters();
                self.0.spans.clear_parent(run);
                Err(error)
            }
        }
    }

    /// Waits until a run is active, suspended or ended. Returns it if it is active.
    ///
    /// # Errors
    /// Kind `Unavailable`, code `submit.refused`, if the run did not start.
    async fn wait_until_started(&self, run: RunId) -> Result<Option<ActiveRun>> {
        loop {
            let mut changed = std::pin::pin!(self.0.changed.notified());
            changed.as_mut().enable();
            {
                let state = self.0.state.locked();
                if let Some(active) = state.active.get(&run) {
                    return Ok(Some(active.clone()));
                }
                match state.table.get(run).map(|summary| summary.status) {
                    Some(RunStatus::Pending | RunStatus::Running) => {}
                    Some(_) => return Ok(None),
                    None => {
                        let message = "the first request with this idempotency key was rejected";
                        let error = Error::new(ErrorKind::Unavailable, "submit.refused", message);
                        return Err(error.with_retry(Retry::Now));
                    }
                }
            }
            changed.await;
        }
    }

    /// Returns a future of the run's permit. It is ready at once if a permit is free.
    pub(super) fn admission(
        &self,
        run: RunId,
    ) -> Result<Option<kailash_core::node::BoxFuture<'static, Permit>>> {
        if let Some(permit) = self.0.limiter.try_acquire() {
            self.0.state.locked().table.set(run, RunStatus::Running, None, None);
            return Ok(Some(Box::pin(std::future::ready(Box::new(permit) as Permit))));
        }
        let slot = WaitingSlot::acquire(self)?;
        let priority = self.priority(run);
        Ok(Some(Box::pin(async move {
            let permit = slot.0.0.limiter.acquire(priority).await;
            slot.0.0.state.locked().table.set(run, RunStatus::Running, None, None);
            Box::new(permit) as Permit
        })))
    }
}

/// A slot among the `runs.max_waiting` waiting runs. Dropping it releases it.
struct WaitingSlot(Runs);

impl WaitingSlot {
    fn acquire(runs: &Runs) -> Result<Self> {
        if runs.0.waiting.fetch_add(1, Ordering::AcqRel) < runs.0.max_waiting {
            return Ok(Self(runs.clone()));
        }
        runs.0.waiting.fetch_sub(1, Ordering::AcqRel);
        let message = format!("{} runs are already waiting to start", runs.0.max_waiting);
        Err(Error::new(ErrorKind::Limit, "runs.waiting", message)
            .with_retry(Retry::After(std::time::Duration::from_secs(1))))
    }
}

impl Drop for WaitingSlot {
    fn drop(&mut self) {
        self.0.0.waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

fn journal_labels(request: &Request, submitter: &Submitter) -> Map {
    let mut labels = Map::with_capacity(6);
    submitter.add_labels(&mut labels);
    labels.insert(label::VERSION, i64::from(request.version));
    if let Some(SubmitKey { scope, payload }) = request.key {
        labels.insert(label::SCOPE, Value::from(format!("{scope:032x}")));
        labels.insert(label::PAYLOAD, Value::from(format!("{payload:032x}")));
    }
    labels
}
