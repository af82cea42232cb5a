//! The status of a device with its host and its models.

use kailash_core::Result;
use kailash_host_devices::device::{Device, DeviceStatus};
#[cfg(feature = "http")]
use kailash_nodes::llm::files::CachedModel;
#[cfg(feature = "http")]
use kailash_runtime::task;

use crate::lifecycle::Host;

/// How long a status waits for the model server.
#[cfg(feature = "http")]
const MODEL_SERVER_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

/// The status of a device.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RuntimeStatus {
    /// Whether the host is up. It is false from the start of a shutdown.
    pub running: bool,
    /// Whether a run could start and end now: the host is up and its disk has room.
    pub executor_ready: bool,
    /// Whether the model server has answered within half a second.
    pub llm_available: bool,
    /// The number of model files.
    pub cached_models: usize,
    /// The pipelines, the results, the uptime and the state of the sync.
    pub device: DeviceStatus,
}

impl RuntimeStatus {
    #[doc(hidden)]
    pub async fn of(host: &Host, device: &Device) -> Result<Self> {
        #[cfg(feature = "http")]
        let (llm_available, cached_models) = {
            let probe = tokio::time::timeout(MODEL_SERVER_TIMEOUT, host.language_models.is_available());
            (probe.await.unwrap_or(false), cached_models(host).await?.len())
        };
        #[cfg(not(feature = "http"))]
        let (llm_available, cached_models) = Default::default();
        let running = !host.runs.is_draining();
        let device = device.status();
        let executor_ready = running && !device.is_disk_full;
        Ok(Self { running, executor_ready, llm_available, cached_models, device })
    }
}

/// Lists the model files of `host` off the async threads.
#[cfg(feature = "http")]
pub async fn cached_models(host: &Host) -> Result<Vec<CachedModel>> {
    let cache = host.model_cache.clone();
    task::blocking(move || cache.list()).await
}
