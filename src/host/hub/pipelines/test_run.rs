//! Runs a version of a pipeline on the hub, which it must pass before it is published.

use kailash_core::{Error, Map, Result, RunStatus, Text, Value, exec::Priority};
use kailash_nodes::pipeline;
use kailash_runtime::{Results, RunError};

use super::PipelineRow;
use crate::host::{
    hub::{
        Hub, PipelineTest, TestReport, TestRequest,
        database::{params, to_json},
    },
    runs::{Request, RunOutcome, SubmitError, Submitter},
    uplink::{ResultError, SharedPipeline},
};

/// The route in the audit log of the tests that a program starts.
const ROUTE: &str = "hub test";
/// How much of an error's message is stored with the version.
const MAX_MESSAGE_CHARS: usize = 2000;
/// How many devices are searched for the settings of a test that names none.
const MAX_SEARCHED_DEVICES: usize = 1000;

impl Hub {
    /// Runs a version of the pipeline `name` on this host, with all its side effects, and records how it ended. A run
    /// that the host suspends is cancelled, and does not pass.
    ///
    /// # Errors
    /// Kind `Missing`, code `hub.pipeline_unknown`, `hub.version_unknown` or `hub.device_unknown`; the reasons why a run
    /// does not start. A run that fails is no error.
    pub async fn test_pipeline(&self, name: &str, request: TestRequest) -> Result<TestReport, SubmitError> {
        self.test_pipeline_as(name, request, Submitter::internal(ROUTE)).await
    }

    pub(crate) async fn test_pipeline_as(
        &self,
        name: &str,
        request: TestRequest,
        submitter: Submitter,
    ) -> Result<TestReport, SubmitError> {
        let mut connection = self.0.database.read().await?;
        let stored = PipelineRow::load(&mut connection, name).await?;
        let version = request.version.unwrap_or(stored.latest);
        let row = stored.version(&mut connection, version, "hash, content").await?;
        drop(connection);
        let hash = row.text("hash")?;
        let content = row.msgpack::<SharedPipeline>("content")?;
        let sample = || content.document.get("sample_input").and_then(Value::as_map).cloned();
        let inputs = request.inputs.or_else(sample).unwrap_or_default();
        let workflow = self.build(content).await?.map_err(RunError::Refused)?;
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
        let provide = |run| self.0.environment.provide_to(run, settings);
        let (submitted, _settings) = self.0.runs.submit_after(request, submitter, provide).await?;
        let mut outcome = submitted.ended().await?;
        let mut error = error_of(&outcome);
        if outcome.status == RunStatus::Suspended {
            outcome = self.0.runs.cancel(outcome.run).await?;
            let message = "the run was suspended, and a test run cannot wait for a timer or a signal";
            error = Some(result_error(&Error::invalid("hub.suspended", message)));
        }
        let passed = outcome.status == RunStatus::Completed;
        let error = error.filter(|_| !passed);
        let test = PipelineTest { run_id: outcome.run, status: outcome.status, at: outcome.at, error };

        // The hash keeps the result from a new pipeline of the same name.
        let sql = "UPDATE hub_versions SET last_test = ?, has_passed = has_passed | ? \
                   WHERE pipeline = ? AND version = ? AND hash = ?";
        let mut transaction = self.0.database.write().await?;
        transaction.execute(sql, params![to_json(&test)?, passed, name, version, &hash]).await?;
        transaction.commit().await?;
        let output = outcome.results.as_ref().filter(|_| passed).map(output_of).transpose()?;
        Ok(TestReport { version, passed, test, device, output: output.unwrap_or_default() })
    }

    /// Returns the device whose settings a test reads for `names`, and those settings.
    async fn test_settings(&self, device: Option<Text>, mut names: Vec<Text>) -> Result<(Option<Text>, Map)> {
        if let Some(device) = device {
            let settings = self.settings_of(&device, &names).await?;
            return Ok((Some(device), settings));
        }
        names.retain(|name| !self.0.environment.has(name, &self.0.policy));
        if !names.is_empty() {
            let sql = "SELECT name FROM hub_devices WHERE is_revoked = 0 ORDER BY name LIMIT ?";
            let rows = self.0.database.read().await?.fetch(sql, params![MAX_SEARCHED_DEVICES]).await?;
            for row in rows {
                let device = row.text("name")?;
                // One damaged or removed device must not prevent the test.
                let settings = self.settings_of(&device, &names).await.unwrap_or_default();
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
