//! Runs the pipelines of a device through the host's runs.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{Error, Map, Result, RunId, RunStatus, Text, Value, Workflow, exec::Priority, from_value};
use kailash_edge::sync::Store;
use kailash_host_runs::runs::{Request, RunOutcome, Runs, SubmitError, Submitter, flatten_error};
use kailash_nodes_pipeline::{self as pipeline, Includes};
use serde::Serialize;

use super::{DeliveryState, StoredResult, pipelines::PipelineTable, recorder};
use crate::uplink::PIPELINES_PREFIX;

/// Options of a run.
#[non_exhaustive]
pub struct ExecuteOptions {
    /// Whether the result is stored and sent to the hub; true by default.
    pub store_result: bool,
    /// The priority among waiting runs.
    pub priority: Priority,
    /// The caller, for the audit log and the limits of its key.
    pub(crate) submitter: Submitter,
}

impl Default for ExecuteOptions {
    fn default() -> Self {
        Self { store_result: true, priority: Priority::default(), submitter: Submitter::internal("library") }
    }
}

/// A run that has ended, or that was suspended because it waits or the host stops.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PipelineRun {
    /// The result. It is durable unless the run was suspended or not to be stored.
    pub result: StoredResult,
    /// The outputs and errors of all nodes.
    pub outcome: Arc<RunOutcome>,
}

/// How a stage has ended.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct StageResult {
    /// The id of the stage.
    pub stage_id: Text,
    /// `Completed` or `Failed`.
    pub status: RunStatus,
    /// Its output.
    pub output: Value,
    /// Why it failed.
    pub error: Option<String>,
}

impl PipelineRun {
    #[doc(hidden)]
    pub fn new(workflow: &Workflow, outcome: Arc<RunOutcome>) -> Self {
        let times = (outcome.began, outcome.at);
        let error = outcome.error.as_ref();
        let result = match &outcome.results {
            Some(results) => recorder::result_of(results, outcome.status, times, error),
            None => recorder::result_without_output(workflow.document(), outcome.status, times, error),
        };
        Self { result: StoredResult::new(outcome.run, outcome.at, result, DeliveryState::Pending), outcome }
    }

    /// Returns the stages that have ended, by id.
    #[must_use]
    pub fn stages(&self) -> BTreeMap<Text, StageResult> {
        let mut stages = BTreeMap::new();
        let mut add = |id: &Text, status, output, error| {
            stages.insert(id.clone(), StageResult { stage_id: id.clone(), status, output, error });
        };
        for (id, outputs) in self.outcome.results.iter().flat_map(|results| results.done()) {
            let outputs: Vec<_> = outputs.map(|(name, value)| (name.clone(), value.clone())).collect();
            let output = match outputs.as_slice() {
                [(_, only)] => only.clone(),
                _ => outputs.into_iter().collect::<Map>().into(),
            };
            add(id, RunStatus::Completed, output, None);
        }
        for failure in &self.outcome.errors {
            add(&failure.node, RunStatus::Failed, Value::Null, Some(failure.error.message().to_owned()));
        }
        stages
    }
}

/// Starts the runs of pipelines.
pub(super) struct PipelineRunner {
    pub(super) pipelines: Arc<PipelineTable>,
    pub(super) entries: Store,
    pub(super) runs: Runs,
}

impl PipelineRunner {
    pub(super) async fn execute(
        &self,
        name: &str,
        inputs: Map,
        options: ExecuteOptions,
    ) -> Result<PipelineRun> {
        let (workflow, version) = self.workflow_for(name, &options)?;
        self.run(workflow, version, inputs, options).await
    }

    pub(super) async fn execute_document(
        &self,
        document: Value,
        inputs: Map,
        options: ExecuteOptions,
    ) -> Result<PipelineRun> {
        let workflow = self.build_document(document, &Includes::new(), options.store_result)?;
        self.run(workflow, 0, inputs, options).await
    }

    pub(super) fn build_document(
        &self,
        document: Value,
        source: &dyn pipeline::PipelineSource,
        stores_results: bool,
    ) -> Result<Workflow> {
        self.pipelines.build(None, &self.pipelines.bundle(document, None, source)?, stores_results)
    }

    pub(super) async fn submit(&self, name: &str, inputs: Map, options: ExecuteOptions) -> Result<RunId> {
        let (workflow, version) = self.workflow_for(name, &options)?;
        let request = request(workflow, version, inputs, options.priority);
        let submitted = self.runs.submit_as(request, options.submitter).await.map_err(flatten)?;
        submitted.recorded().await?;
        Ok(submitted.run)
    }

    /// Runs `workflow`, whose `version` is 0 if it is not registered.
    async fn run(
        &self,
        workflow: Workflow,
        version: u32,
        inputs: Map,
        options: ExecuteOptions,
    ) -> Result<PipelineRun> {
        let request = request(workflow.clone(), version, inputs, options.priority);
        let outcome = self.runs.execute_as(request, options.submitter).await.map_err(flatten)?.ended;
        Ok(PipelineRun::new(&workflow, outcome))
    }

    fn workflow_for(&self, name: &str, options: &ExecuteOptions) -> Result<(Workflow, u32)> {
        let registered = self.pipelines.workflow(name)?;
        if options.store_result {
            return Ok((registered.workflow, registered.number));
        }
        let entry = self.entries.get(&format!("{PIPELINES_PREFIX}{name}"))?;
        let shared = from_value(&entry.map_or(Value::Null, |entry| entry.value))?;
        Ok((self.pipelines.build(Some(name), &shared, false)?, 0))
    }
}

fn request(workflow: Workflow, version: u32, inputs: Map, priority: Priority) -> Request {
    let params = pipeline::params(&workflow, inputs);
    Request { workflow, version, params, priority, key: None, listened: false, parent: None }
}

fn flatten(error: SubmitError) -> Error {
    match error {
        SubmitError::Run(error) => flatten_error(error),
        SubmitError::Host(error) => error,
    }
}
