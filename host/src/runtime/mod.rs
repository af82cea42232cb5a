//! Builds the runtime that the host config selects.

#[cfg(feature = "redis")]
mod distributed;

use std::sync::Arc;

use kailash_core::{Result, Services};
use kailash_host_base::service::Startup;
use kailash_runtime::{Runtime, Settings, runtime_by_name};

/// Builds the configured runtime. The distributed one is also a service.
///
/// # Errors
/// Invalid settings, a missing Redis URL, or an unreachable broker.
pub(crate) async fn build(
    services: Services,
    settings: Settings,
    startup: &mut Startup<'_>,
) -> Result<Arc<dyn Runtime>> {
    let config = startup.config;
    #[cfg(feature = "redis")]
    if config.runs.runtime == kailash_host_base::config::RuntimeName::Distributed {
        let runtime = distributed::connect(&config.distributed, services, settings).await?;
        startup.add(distributed::WorkerDriver(runtime.clone())).await;
        return Ok(Arc::new(runtime));
    }
    Ok(Arc::from(runtime_by_name(config.runs.runtime.as_str(), services, settings)?))
}
