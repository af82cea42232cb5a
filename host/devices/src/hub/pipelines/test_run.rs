//! Runs a version of a pipeline on the hub, which it must pass before it is published.

use std::sync::Arc;

use kailash_core::{Error, Map, Result, RunStatus, Text, Value, exec::Priority};
use kailash_host_runs::{
    runs::{Request, RunOutcome, Runs, SubmitError, Submitter},
    workflows::Workflows,
};
use kailash_nodes_kit::policy::NodePolicy;
use kailash_nodes_pipeline::{self as pipeline, Environment};
use kailash_runtime::{Results, RunError};

use super::{PipelineRow, versions::build};
use crate::{
    hub::{
        PipelineTest, TestReport, TestRequest,
        database::{HubDatabase, params, to_json},
        replicas::ReplicaStore,
    },
    uplink::{ResultError, SharedPipeline},
};

/// How much of an error's message is stored with the version.
const MAX_MESSAGE_CHARS: usize = 2000;
/// How many devices are searched for the settings of a test that names none.
const MAX_SEARCHED_DEVICES: usize = 1000;

/// Runs versions of pipelines, and records whether they pass.
pub(in crate::hub) struct PipelineTester {
    pub(in crate::hub) database: Arc<HubDatabase>,
    pub(in crate::hub) replicas: Arc<ReplicaStore>,
    pub(in crate::hub) workflows: Workflows,
    pub(in crate::hub) runs: Runs,
    pub(in crate::hub) environment: Environment,
    pub(in crate::hub) policy: NodePolicy,
}

impl PipelineTester {
    pub(in crate::hub) async fn run(
        &self,
        name: &str,
        request: TestRequest,
        submitter: Submitter,
    ) -> Result<TestReport, SubmitError> {
        let mut connection = self.database.read().await?;
        let stored = PipelineRow::load(&mut connection, name).await?;
        let version = request.version.unwrap_or(stored.latest);
        let row = stored.version(&mut connection, version, "hash, content").await?;
        drop(connection);
        let hash = row.text("hash")?;
        let content = row.msgpack::<SharedPipeline>("content")?;
        let sample = || content.document.get("sample_input").and_then(Value::as_map).cloned();
        let inputs = request.inputs.or_else(sample).unwrap_or_default();
        let workflow = build(&self.workflows, content).await?.map_err(RunError::Refused)?;
        let params = pipeline::params(&workflow, inputs);
        let (device, settings) =
            self.test_settings(request.device, pipeline::environment_names(&workflow)).await?;
        let request = Request {
            workflow,
            version: 0,
            params,
            priority: Priority::default(),
            key: None,
            listened: false,
            parent: None,
        };
        let provide = |run| self.environment.provide_to(run, settings);
        let (submitted, _settings) = self.runs.submit_after(request, submitter, provide).await?;
        let mut outcome = submitted.ended().await?;
        let mut error = error_of(&outcome);
        if outcome.status == RunStatus::Suspended {
            outcome = self.runs.cancel(outcome.run).await?;
            let message = "the run was suspended, and a test run cannot wait for a timer or a signal";
            error = Some(result_error(&Error::invalid("hub.suspended", message)));
        }
        let passed = outcome.status == RunStatus::Completed;
        let error = error.filter(|_| !passed);
        let test = PipelineTest { run_id: outcome.run, status: outcome.status, at: outcome.at, error };

        // The hash keeps the result from a new pipeline of the same name.
        let sql = "UPDATE hub_versions SET last_test = ?, has_passed = has_passed | ? \
                   WHERE pipeline = ? AND version = ? AND hash = ?";
        let mut transaction = self.database.write().await?;
        transaction.execute(sql, params![to_json(&test)?, passed, name, version, &hash]).await?;
        transaction.commit().await?;
        let output = outcome.results.as_ref().filter(|_| passed).map(output_of).transpose()?;
        Ok(TestReport { version, passed, test, device, output: output.unwrap_or_default() })
    }

    /// Returns the device whose settings a test reads for `names`, and those settings.
    async fn test_settings(&self, device: Option<Text>, mut names: Vec<Text>) -> Result<(Option<Text>, Map)> {
        if let Some(device) = device {
            let settings = self.replicas.settings_of(&device, &names).await?;
            return Ok((Some(device), settings));
        }
        names.retain(|name| !self.environment.has(name, &self.policy));
        if !names.is_empty() {
            let sql = "SELECT name FROM hub_devices WHERE is_revoked = 0 ORDER BY name LIMIT ?";
            let rows = self.database.read().await?.fetch(sql, params![MAX_SEARCHED_DEVICES]).await?;
            for row in rows {
                let device = row.text("name")?;
                // One damaged or removed device must not prevent the test.
                let settings = self.replicas.settings_of(&device, &names).await.unwrap_or_default();
                if settings.len() == names.len() {
                    return Ok((Some(device), settings));
                }
            }
        }
        Ok((None, Map::new()))
    }
}

fn output_of(results: &Results) -> Result<Value> {
    results.check_written_size()?;
    Ok(match results.outputs() {
        Some(outputs) if pipeline::is_translated(results.workflow()) => {
            outputs.get_cloned("output").unwrap_or_default()
        }
        Some(outputs) => outputs.into(),
        None => results.to_map().into(),
    })
}

fn error_of(outcome: &RunOutcome) -> Option<ResultError> {
    match outcome.errors.first() {
        Some(failure) => {
            Some(ResultError { stage: Some(failure.node.clone()), ..result_error(&failure.error) })
        }
        None => outcome.error.as_ref().map(result_error),
    }
}

fn result_error(error: &Error) -> ResultError {
    let message = error.message().chars().take(MAX_MESSAGE_CHARS).collect();
    ResultError { code: error.code().into(), message, stage: None }
}
