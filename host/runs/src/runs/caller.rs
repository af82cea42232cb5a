//! Runs that belong to their caller, as on a plain runtime: the caller gets the result, and leaving cancels the run.
//!
//! ```text
//! the caller's task drives the run ──> ended
//!         │ it only waits                ^
//!         v                              │
//!     suspended ──timer, signal──> a task of the host drives it
//! ```

use std::time::Duration;

use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, Workflow, locks::MutexExt, node::BoxFuture, workflow::Params,
};
use kailash_runtime::{Outcome, Prepared, RunError, StartOptions, task::current_executor};
use tokio::runtime::Handle;

use super::{Request, Runs, Submitter, completion::RunFuture, origin::LIBRARY, start::RunStart};

/// The delay before a cancellation that could not be stored is tried again.
const CANCEL_RETRY_DELAY: Duration = Duration::from_millis(200);

/// What the host knows about the caller of a run.
pub(super) struct WaitingCaller {
    /// The workflow, whose functions the registry of the host may lack.
    pub(super) workflow: Workflow,
    /// Whether the run is to be cancelled as soon as it is active again.
    pub(super) has_left: bool,
}

impl Runs {
    /// Implements `execute_async` of a host.
    #[doc(hidden)]
    pub fn execute_for_caller<'a>(
        &'a self,
        workflow: &'a Workflow,
        params: Params,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let options = StartOptions {
                has_waiting_caller: true,
                is_on_callers_task: true,
                ..StartOptions::default()
            };
            let executor = current_executor()?;
            let start = self.start_for_caller(workflow, params, options).await?;
            CallerRun::new(self, workflow, start, executor)?.drive().await
        })
    }

    /// Implements `prepare` of a host. The run waits in memory, because its control reaches it only there.
    #[doc(hidden)]
    pub fn prepare_for_caller(
        &self,
        workflow: &Workflow,
        params: Params,
        options: StartOptions,
    ) -> Result<Prepared, RunError> {
        let options = StartOptions { waits_in_memory: true, ..options };
        let executor = current_executor()?;
        let started = self.start_for_caller(workflow, params, options).now_or_never();
        let mut start = started.ok_or_else(waits_for_cluster)??;

        let events = start.events.take();
        let control = start.active.take().ok_or_else(not_new)?.control;
        let run = CallerRun::new(self, workflow, start, executor)?;
        Ok(Prepared::of_host(control, events, Box::pin(run.drive())))
    }

    async fn start_for_caller(
        &self,
        workflow: &Workflow,
        params: Params,
        options: StartOptions,
    ) -> Result<RunStart, RunError> {
        let request = Request {
            workflow: workflow.clone(),
            version: self.0.replayer.workflows.newest_like(workflow).map_or(0, |newest| newest.number),
            params,
            priority: options.priority,
            key: None,
            listened: options.listened,
            parent: None,
        };
        Ok(self.0.starter.start(request, Submitter::internal(LIBRARY), options).await?)
    }

    /// Cancels a run whose caller has left, and keeps trying while its journal is out of reach.
    async fn cancel_left(&self, run: RunId) {
        while let Err(error) = self.cancel(run).await {
            if !self.0.store.state.locked().table.is_open(run) {
                break;
            }
            if error.retry() == Retry::Never || self.is_draining() {
                tracing::warn!(target: "kailash::host::runs::caller", %run, %error, "cannot cancel a run whose caller has left");
                break;
            }
            tokio::time::sleep(CANCEL_RETRY_DELAY).await;
        }
        self.0.store.state.locked().callers.remove(&run);
    }
}

/// A run that is cancelled if this is dropped before the outcome.
struct CallerRun {
    runs: Runs,
    run: RunId,
    /// Dropped after the cancellation, and then continues on a task, which journals it and runs compensations.
    future: RunFuture,
    executor: Handle,
    has_outcome: bool,
}

impl CallerRun {
    fn new(runs: &Runs, workflow: &Workflow, start: RunStart, executor: Handle) -> Result<Self> {
        let future = start.future.ok_or_else(not_new)?;
        let caller = WaitingCaller { workflow: workflow.clone(), has_left: false };
        runs.0.store.state.locked().callers.insert(start.run, caller);
        Ok(Self { runs: runs.clone(), run: start.run, future, executor, has_outcome: false })
    }

    async fn drive(mut self) -> Outcome {
        let first = (&mut self.future).await;
        let outcome = if first.status.is_end() {
            first.to_runtime_outcome()
        } else {
            // Boxed, because most runs never wait, and a future is as large as its largest branch.
            self.runs.wait_for_end(self.run).boxed().await
        };
        self.has_outcome = true;
        outcome
    }
}

impl Drop for CallerRun {
    fn drop(&mut self) {
        let mut state = self.runs.0.store.state.locked();
        if self.has_outcome {
            state.callers.remove(&self.run);
            return;
        }

        // Both happen before this returns, so that no further node begins.
        state.callers.entry(self.run).and_modify(|caller| caller.has_left = true);
        let active = state.active.get(&self.run).cloned();
        drop(state);
        if let Some(active) = active {
            active.control.cancel();
        }

        let runs = self.runs.clone();
        let run = self.run;
        self.executor.spawn(async move { runs.cancel_left(run).await }.boxed());
    }
}

fn waits_for_cluster() -> Error {
    Error::new(ErrorKind::Unavailable, "journal.no_quorum", "the run would have to wait for the cluster")
        .with_hint("use `execute_async`, which waits for it")
}

fn not_new() -> Error {
    Error::internal("a request without a key was answered with an earlier run")
}
