//! Asynchronous calls, which are runs of a workflow with one `Function` node.

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, RunId, RunStatus, Value, WorkflowBuilder, exec::Priority,
    workflow::Params,
};
use kailash_host_base::keys::FUNCTION_PREFIX;
use kailash_host_runs::runs::{Request, SubmitError, Submitter, flatten_error};

use super::{Functions, node};

const NODE: &str = "call";

impl Functions {
    /// Starts a call as a run, and returns once the journal has it. The limits and the retention of runs apply.
    ///
    /// # Errors
    /// `function.not_found`, or as [`Runs::submit`](kailash_host_runs::runs::Runs::submit).
    pub async fn dispatch(&self, name: &str, input: Value) -> Result<RunId> {
        let request = self.run_request(name, input).await?;
        let submitted = self.0.runs.submit_as(request, Submitter::internal("library")).await;
        let submitted = submitted.map_err(|error| match error {
            SubmitError::Run(error) => flatten_error(error),
            SubmitError::Host(error) => error,
        })?;
        submitted.recorded().await?;
        Ok(submitted.run)
    }

    /// Returns the request for a run that calls the function, for callers that set its key or its submitter.
    #[doc(hidden)]
    pub async fn run_request(&self, name: &str, input: Value) -> Result<Request> {
        self.record(name).await?;
        self.0.node_type.clone()?;
        let mut builder = WorkflowBuilder::new(format!("{FUNCTION_PREFIX}{name}"));
        let mut config = Map::new();
        config.insert("function", name);
        builder.add_node(node::TYPE_NAME, NODE, config).output("output", format!("{NODE}.output"));
        let workflow = builder.build(self.0.workflows.registry())?;
        let params = Params::new().with(NODE, "input", input);
        let priority = Priority::default();
        Ok(Request { workflow, version: 0, params, priority, key: None, listened: false, parent: None })
    }

    /// Waits for a [dispatched](Self::dispatch) call, and returns what the function returned.
    ///
    /// # Errors
    /// The error of the call; `run.unknown` if the run is no such call, or is past its retention; `function.pending`
    /// if the host stops before the call has ended.
    pub async fn retrieve_result(&self, run: RunId) -> Result<Value> {
        let runs = &self.0.runs;
        runs.discover(run).await?;
        if !runs.summary(run)?.workflow.starts_with(FUNCTION_PREFIX) {
            return Err(Error::missing(
                "run.unknown",
                format!("the run {run} is not the call of a function"),
            ));
        }
        runs.wait_until_done(run).await;
        let outcome = runs.load_outcome(run).await?;
        if let Some(error) = outcome.errors.first().map(|failed| &failed.error).or(outcome.error.as_ref()) {
            return Err(error.clone());
        }
        let results = outcome.results.as_ref().filter(|_| outcome.status == RunStatus::Completed);
        let output = results.and_then(|results| results.get(NODE, "output")).cloned();
        output.ok_or_else(|| {
            let message = format!("the run {run} is {} and has no result", outcome.status.as_str());
            Error::new(ErrorKind::Unavailable, "function.pending", message).with_retry(Retry::Now)
        })
    }
}
