//! Runs the pipelines of a device through the host's runs.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{Error, Map, Result, RunId, RunStatus, Text, Value, Workflow, exec::Priority, from_value};
use kailash_nodes::pipeline::{self, Includes};
use serde::Serialize;

use super::{DeliveryState, Device, StoredResult, recorder};
use crate::host::{
    runs::{Request, RunOutcome, SubmitError, Submitter, flatten_error},
    uplink::PIPELINES_PREFIX,
};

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
    pub(crate) fn new(workflow: &Workflow, outcome: Arc<RunOutcome>) -> Self {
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

impl Device {
    /// Runs the pipeline `name`, and returns when its result is durable. A run that fails is a result too. If the
    /// caller is cancelled, the run continues.
    ///
    /// # Errors
    /// The run did not start: code `pipeline.not_cached`, invalid inputs, `outbox.full`, too many waiting runs, or a host
    /// that stops.
    pub async fn execute(&self, name: &str, inputs: Map, options: ExecuteOptions) -> Result<PipelineRun> {
        let (workflow, version) = self.workflow_for(name, &options)?;
        self.run(workflow, version, inputs, options).await
    }

    /// Like [`Device::execute`], for a pipeline that is not stored on the device.
    ///
    /// # Errors
    /// As [`Device::execute`]; the problems of the document.
    pub async fn execute_document(
        &self,
        document: Value,
        inputs: Map,
        options: ExecuteOptions,
    ) -> Result<PipelineRun> {
        let workflow = self.build_document(document, &Includes::new(), options.store_result)?;
        self.run(workflow, 0, inputs, options).await
    }

    /// Builds the workflow of a pipeline that is not stored on the device. If `stores_results`, each of its runs on this
    /// host ends in the result log. The pipelines that it needs come from `source`, or else from the device.
    ///
    /// # Errors
    /// The problems of the document.
    pub fn build_document(
        &self,
        document: Value,
        source: &dyn pipeline::PipelineSource,
        stores_results: bool,
    ) -> Result<Workflow> {
        self.build(None, &self.bundle(document, None, source)?, stores_results)
    }

    /// Starts the pipeline `name`, and returns the id of the run once it would survive a crash. The host's
    /// [`Runs`](crate::host::runs::Runs) can cancel it, and [`Device::result`] has its result when it has ended.
    ///
    /// # Errors
    /// As [`Device::execute`].
    pub async fn submit(&self, name: &str, inputs: Map, options: ExecuteOptions) -> Result<RunId> {
        let (workflow, version) = self.workflow_for(name, &options)?;
        let request = request(workflow, version, inputs, options.priority);
        let submitted = self.0.runs.submit_as(request, options.submitter).await.map_err(flatten)?;
        submitted.recorded().await?;
        Ok(submitted.run)
    }

    /// Runs a workflow of [`Device::workflow`] or [`Device::build_document`]; `version` is 0 for the latter.
    pub(crate) async fn run(
        &self,
        workflow: Workflow,
        version: u32,
        inputs: Map,
        options: ExecuteOptions,
    ) -> Result<PipelineRun> {
        let request = request(workflow.clone(), version, inputs, options.priority);
        let outcome = self.0.runs.execute_as(request, options.submitter).await.map_err(flatten)?.ended;
        Ok(PipelineRun::new(&workflow, outcome))
    }

    fn workflow_for(&self, name: &str, options: &ExecuteOptions) -> Result<(Workflow, u32)> {
        let registered = self.workflow(name)?;
        if options.store_result {
            return Ok((registered.workflow, registered.number));
        }
        let entry = self.shared(&format!("{PIPELINES_PREFIX}{name}"))?;
        let shared = from_value(&entry.map_or(Value::Null, |entry| entry.value))?;
        Ok((self.build(Some(name), &shared, false)?, 0))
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
