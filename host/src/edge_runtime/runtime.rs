//! The [`EdgeRuntime`] type: starts and stops a device, and offers its most used operations.

use std::{sync::Arc, time::Duration};

use kailash_core::{ErrorKind, Map, Registry, Result, RunId, RunStatus, Value};
use kailash_host_base::config::Config;
use kailash_host_devices::device::{
    CachedPipeline, Device, ExecuteOptions, HubConnection, PipelineRun, SyncReport,
};
#[cfg(feature = "http")]
use kailash_nodes::llm::files::{CachedModel, DownloadProgress, ModelDownload};
use kailash_nodes::pipeline::Includes;
use tokio::{runtime::Handle, time::timeout};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};

use super::{EdgeConfig, RunProgress, RuntimeStatus, progress};
use crate::lifecycle::Host;

/// A device inside your program: it runs pipelines without a network, stores each result, and forwards it to a hub.
///
/// It opens no port; `kailash::http::Listener` serves its [host](Self::host). Its [`Device`] has the stored
/// results, the settings, the conflicts and the dead letters.
///
/// ```
/// # use kailash_core::{Map, RunStatus, value};
/// # use kailash_host::edge_runtime::{EdgeConfig, EdgeRuntime};
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let folder = tempfile::tempdir()?;
/// let runtime = EdgeRuntime::start(&EdgeConfig { data_dir: folder.path().into(), ..Default::default() }).await?;
/// let pipeline = value!({"name": "label", "stages": [{
///     "id": "label", "component_type": "variable_set",
///     "inputs": {"celsius": "$inputs.celsius"}, "config": {"variables": {"text": "{{celsius}} degrees"}}
/// }]});
/// runtime.cache_pipeline("label", pipeline, None).await?;
///
/// let mut inputs = Map::new();
/// inputs.insert("celsius", 4);
/// let result = runtime.execute("label", inputs).await?.result;
/// assert_eq!((result.status, &result.output), (RunStatus::Completed, &value!({"text": "4 degrees"})));
///
/// // The result waits in the outbox until the device has a hub.
/// assert_eq!(runtime.device().status().pending_results, 1);
/// runtime.stop().await;
/// # Ok(()) }
/// ```
pub struct EdgeRuntime {
    host: Arc<Host>,
    device: Device,
    executor: Handle,
    /// The tasks that call listeners.
    listeners: TaskTracker,
    stopping: CancellationToken,
    /// A listener holds the device, so it must also end when the runtime is dropped.
    _stop_on_drop: DropGuard,
}

impl EdgeRuntime {
    /// Opens the data folder, resumes interrupted runs, and starts to sync if `auto_sync` is set. It waits neither for
    /// the hub nor for the model server.
    ///
    /// # Errors
    /// An invalid config; an unusable data folder; code `log.locked` while another process uses it.
    pub async fn start(config: &EdgeConfig) -> Result<Self> {
        Self::start_with(config.host_config()?, kailash_nodes::catalog()).await
    }

    /// Like [`EdgeRuntime::start`], with any config of a host and the node types of `registry`. A missing section
    /// `[edge]` has its defaults.
    ///
    /// # Errors
    /// As [`EdgeRuntime::start`].
    pub async fn start_with(mut config: Config, registry: Registry) -> Result<Self> {
        config.edge.get_or_insert_default();
        let host = Arc::new(Host::start_with(config, registry).await?);
        let device = host.device.clone();
        let device =
            device.ok_or_else(|| kailash_core::Error::internal("a host with `[edge]` has no device"))?;
        let listeners = TaskTracker::new();
        let stopping = CancellationToken::new();
        let guard = stopping.clone().drop_guard();
        Ok(Self { host, device, executor: Handle::current(), listeners, stopping, _stop_on_drop: guard })
    }

    /// Lets active runs finish or suspends them, stops the sync, and unloads the models that the runs have used.
    /// Dropping the runtime instead is like a crash: no stored result is lost.
    pub async fn stop(self) {
        self.host.shutdown().await;
        self.stopping.cancel();
        self.listeners.close();
        self.listeners.wait().await;
        self.host.stop().await;
        #[cfg(feature = "http")]
        self.host.unload_language_models().await;
    }

    /// Returns the host.
    #[must_use]
    pub fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// Returns the device.
    #[must_use]
    pub fn device(&self) -> &Device {
        &self.device
    }

    /// Returns the status. It waits at most half a second for the model server, and never for the hub.
    ///
    /// # Errors
    /// The model cache cannot be read.
    pub async fn status(&self) -> Result<RuntimeStatus> {
        RuntimeStatus::of(&self.host, &self.device).await
    }

    /// Runs the cached pipeline `name`, and returns when its result is stored. A run that fails, times out or is
    /// cancelled has a result too. [`Device::execute`] can run without storing one.
    ///
    /// # Errors
    /// The run did not start: see [`Device::execute`].
    pub async fn execute(&self, name: &str, inputs: Map) -> Result<PipelineRun> {
        self.device.execute(name, inputs, ExecuteOptions::default()).await
    }

    /// Like [`EdgeRuntime::execute`], for a pipeline that is not cached.
    ///
    /// # Errors
    /// The run did not start: see [`Device::execute_document`].
    pub async fn execute_config(&self, pipeline: Value, inputs: Map) -> Result<PipelineRun> {
        self.device.execute_document(pipeline, inputs, ExecuteOptions::default()).await
    }

    /// Starts the cached pipeline `name` in the background. [`Device::result`] has its result when it has ended.
    ///
    /// # Errors
    /// The run did not start: see [`Device::execute`].
    pub async fn submit(&self, name: &str, inputs: Map) -> Result<RunId> {
        self.device.submit(name, inputs, ExecuteOptions::default()).await
    }

    /// Cancels a run, and waits until it has stopped. Returns false if the run is unknown or had already ended.
    ///
    /// # Errors
    /// A storage failure.
    pub async fn cancel(&self, run: RunId) -> Result<bool> {
        match self.host.runs.cancel(run).await {
            Ok(outcome) => Ok(outcome.status == RunStatus::Cancelled),
            Err(error) if error.kind() == ErrorKind::Missing || error.code() == "run.ended" => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Stores `pipeline` under `name`, with copies of the cached pipelines that it needs. The default `version` is the
    /// pipeline's own.
    ///
    /// # Errors
    /// As [`Device::cache_pipeline`].
    pub async fn cache_pipeline(
        &self,
        name: &str,
        pipeline: Value,
        version: Option<&str>,
    ) -> Result<CachedPipeline> {
        self.device.cache_pipeline(name, pipeline, version, &Includes::new()).await
    }

    /// Returns the cached pipelines, by name.
    #[must_use]
    pub fn list_pipelines(&self) -> Vec<CachedPipeline> {
        self.device.pipelines()
    }

    /// Returns the model files, by name.
    ///
    /// # Errors
    /// The model cache cannot be read.
    #[cfg(feature = "http")]
    pub async fn list_models(&self) -> Result<Vec<CachedModel>> {
        super::cached_models(&self.host).await
    }

    /// Downloads a model file from a Hugging Face hub, and verifies its checksum.
    ///
    /// # Errors
    /// As [`ModelCache::download`](kailash_nodes::llm::files::ModelCache::download).
    #[cfg(feature = "http")]
    pub async fn download_model(
        &self,
        download: &ModelDownload,
        progress: impl FnMut(DownloadProgress) + Send,
    ) -> Result<CachedModel> {
        self.host.model_cache.download(download, progress).await
    }

    /// Sends the outbox to the hub, and syncs the pipelines, settings and state.
    ///
    /// # Errors
    /// As [`Device::sync`].
    pub async fn sync(&self) -> Result<SyncReport> {
        self.device.sync().await
    }

    /// Returns whether the hub answers.
    pub async fn check_connectivity(&self) -> bool {
        self.device.check_connectivity().await
    }

    /// Calls `listener` whenever the hub starts or stops answering, and with the first result that is known.
    ///
    /// Between syncs, the device asks the hub every `ping_interval`, for which FlowMason's default is 30 s. With
    /// `None`, only syncs notice a change. `listener` is called from an async task of its own, and should not block.
    pub fn on_connection_change(
        &self,
        ping_interval: Option<Duration>,
        mut listener: impl FnMut(HubConnection) + Send + 'static,
    ) {
        let device = self.device.clone();
        let mut uplink = device.watch_uplink();
        let reporting = async move {
            let mut reported = HubConnection::Checking;
            loop {
                let connection = uplink.borrow_and_update().connection;
                if connection != std::mem::replace(&mut reported, connection) {
                    listener(connection);
                }
                if timeout(ping_interval.unwrap_or(Duration::MAX), uplink.changed()).await.is_err() {
                    device.check_connectivity().await;
                }
            }
        };
        self.listeners.spawn_on(self.stopping.clone().run_until_cancelled_owned(reporting), &self.executor);
    }

    /// Calls `listener` at the start and the end of each stage, and at the end of each run.
    ///
    /// It is called from an async task of its own, so it should not block. No run waits for it: a listener that falls
    /// thousands of events behind misses some.
    pub fn on_progress(&self, listener: impl FnMut(&RunProgress) + Send + 'static) {
        let reporting = progress::report_until(self.host.bus.watch(), listener, self.stopping.clone());
        self.listeners.spawn_on(reporting, &self.executor);
    }
}
