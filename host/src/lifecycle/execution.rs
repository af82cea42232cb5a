//! A [`Host`] as a runtime, and its runs under a program's own ids.

use kailash_core::{Error, IntoValue, Result, Workflow, node::BoxFuture, validate::Issues, workflow::Params};
use kailash_host_runs::runs::DurableRun;
use kailash_runtime::{
    JournaledRun, Outcome, Prepared, Results, RunError, Runtime, StartOptions, WarmupReport,
};

use super::Host;

impl Host {
    /// Runs `workflow` with `params`, and waits for its end, also through timers and signals. Its edge nodes use the
    /// host's cluster, monitor and warming.
    ///
    /// Dropping the future cancels the run, and a saga then compensates. After a crash, the run resumes without its caller.
    ///
    /// # Errors
    /// [`RunError::Refused`] if the run never started; [`RunError::Unfinished`] with the partial results;
    /// [`RunError::Suspended`] if the host stops first, in which case the run continues later.
    pub async fn execute_async(&self, workflow: &Workflow, params: Params) -> Outcome {
        self.runs.execute_for_caller(workflow, params).await
    }

    /// Starts a run of the registered `workflow` under `id`, such as an order number. The run is on disk when this
    /// returns. `inputs` is a struct or a map with the workflow's inputs, or `()`.
    ///
    /// The same `id` and `inputs` return the same run again, for as long as the journal retains it.
    ///
    /// # Errors
    /// Code `workflow.unknown`; invalid inputs; kind `Conflict`, code `submit.key`, if `id` has a run with other inputs;
    /// kind `Unavailable` without a majority, or while the host stops.
    pub async fn submit<M>(&self, workflow: &str, id: &str, inputs: impl IntoValue<M>) -> Result<DurableRun> {
        self.runs.submit_under(workflow, id, inputs.into_value()?).await
    }

    /// Finds the run of `workflow` that was [submitted](Host::submit) under `id`, also before a restart or on another
    /// member.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`; kind `Unavailable` without a majority.
    pub async fn run(&self, workflow: &str, id: &str) -> Result<DurableRun> {
        self.runs.find_under(workflow, id).await
    }
}

impl Runtime for Host {
    fn execute_async<'a>(&'a self, workflow: &'a Workflow, params: Params) -> BoxFuture<'a, Outcome> {
        self.runs.execute_for_caller(workflow, params)
    }

    fn prepare(
        &self,
        workflow: &Workflow,
        params: Params,
        start: StartOptions,
    ) -> Result<Prepared, RunError> {
        self.runs.prepare_for_caller(workflow, params, start)
    }

    fn prepare_resumed(&self, _: &Workflow, _: JournaledRun, _: StartOptions) -> Result<Prepared, RunError> {
        let error = Error::invalid("journal.foreign", "a host resumes the runs of its own journal by itself");
        Err(error.with_hint("resume this run on a runtime that has its journal").into())
    }

    fn recall(&self, workflow: &Workflow, past: JournaledRun) -> Result<Results, RunError> {
        self.runs.runtime().recall(workflow, past)
    }

    fn check(&self, workflow: &Workflow, params: &Params) -> Result<(), RunError> {
        self.runs.runtime().check(workflow, params)
    }

    fn warm<'a>(&'a self, workflow: &'a Workflow) -> BoxFuture<'a, Result<Vec<WarmupReport>, Issues>> {
        self.runs.runtime().warm(workflow)
    }
}
