//! The methods of [`Device`] that store pipelines, run them and read their results.

use kailash_core::{Map, Result, RunId, Value, Workflow};
use kailash_host_runs::workflows::Version;
use kailash_nodes_pipeline::PipelineSource;

use super::{CachedPipeline, Device, ExecuteOptions, PipelineRun, ResultFilter, ResultPage, StoredResult};

impl Device {
    /// Stores `document`, a pipeline of either dialect or a workflow, under `name`. The default `version` is the
    /// document's own. The pipelines that it extends, calls or composes are copied with it, from `source` or else from
    /// the device.
    ///
    /// # Errors
    /// Kind `Invalid` for the name or the document; kind `Limit` above `pipeline_cache_size_mb`; a storage failure.
    pub async fn cache_pipeline(
        &self,
        name: &str,
        document: Value,
        version: Option<&str>,
        source: &dyn PipelineSource,
    ) -> Result<CachedPipeline> {
        self.0.pipelines.cache_pipeline(name, document, version, source).await
    }

    /// Returns the pipelines, by name.
    #[must_use]
    pub fn pipelines(&self) -> Vec<CachedPipeline> {
        self.0.pipelines.pipelines()
    }

    /// Returns the pipeline `name` and its document.
    ///
    /// # Errors
    /// Kind `Missing`, code `pipeline.not_cached`.
    pub fn pipeline(&self, name: &str) -> Result<(CachedPipeline, Value)> {
        self.0.pipelines.pipeline(name)
    }

    /// Returns the workflow that runs the pipeline `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `pipeline.not_cached`; the reason why the device cannot run it.
    pub fn workflow(&self, name: &str) -> Result<Version> {
        self.0.pipelines.workflow(name)
    }

    /// Deletes the pipeline `name`. Its results stay, and runs that have started are not affected.
    ///
    /// # Errors
    /// Kind `Missing`, code `pipeline.not_cached`; a storage failure.
    pub async fn remove_pipeline(&self, name: &str) -> Result<()> {
        self.0.pipelines.remove_pipeline(name).await
    }

    /// Runs the pipeline `name`, and returns when its result is durable. A run that fails is a result too. If the
    /// caller is cancelled, the run continues.
    ///
    /// # Errors
    /// The run did not start: code `pipeline.not_cached`, invalid inputs, `outbox.full`, too many waiting runs, or a host
    /// that stops.
    pub async fn execute(&self, name: &str, inputs: Map, options: ExecuteOptions) -> Result<PipelineRun> {
        self.0.runner.execute(name, inputs, options).await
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
        self.0.runner.execute_document(document, inputs, options).await
    }

    /// Builds the workflow of a pipeline that is not stored on the device. If `stores_results`, each of its runs on this
    /// host ends in the result log. The pipelines that it needs come from `source`, or else from the device.
    ///
    /// # Errors
    /// The problems of the document.
    pub fn build_document(
        &self,
        document: Value,
        source: &dyn PipelineSource,
        stores_results: bool,
    ) -> Result<Workflow> {
        self.0.runner.build_document(document, source, stores_results)
    }

    /// Starts the pipeline `name`, and returns the id of the run once it would survive a crash. The host's
    /// [`Runs`](kailash_host_runs::runs::Runs) can cancel it, and [`Device::result`] has its result when it has ended.
    ///
    /// # Errors
    /// As [`Device::execute`].
    pub async fn submit(&self, name: &str, inputs: Map, options: ExecuteOptions) -> Result<RunId> {
        self.0.runner.submit(name, inputs, options).await
    }

    /// Returns the result of `run`, if it has ended and is retained.
    ///
    /// # Errors
    /// A storage failure.
    pub async fn result(&self, run: RunId) -> Result<Option<StoredResult>> {
        self.0.results.result(run).await
    }

    /// Returns a page of results, newest first.
    ///
    /// # Errors
    /// A storage failure.
    pub async fn results(&self, filter: ResultFilter) -> Result<ResultPage> {
        self.0.results.results(filter).await
    }
}
