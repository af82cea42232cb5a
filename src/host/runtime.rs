//! Builds the runtime that the host config selects.

use std::sync::Arc;

use kailash_core::{Result, Services};
use kailash_runtime::{Runtime, Settings, runtime_by_name};

use super::{Metrics, config::Config, supervisor::Supervisor};

/// Builds the configured runtime. The distributed runtime notifies its workers when the host stops.
///
/// # Errors
/// Invalid settings, a missing Redis URL, or an unreachable broker.
#[cfg_attr(
    not(feature = "redis"),
    expect(unused_variables, reason = "only the distributed runtime needs them")
)]
pub(super) async fn build(
    config: &Config,
    services: Services,
    settings: Settings,
    metrics: &Metrics,
    supervisor: &mut Supervisor,
) -> Result<Arc<dyn Runtime>> {
    #[cfg(feature = "redis")]
    if config.runs.runtime == super::config::RuntimeName::Distributed {
        let section = &config.distributed;
        let url = section.redis.read_blocking("config.secret")?;
        let route = kailash_runtime::Route { prefix: section.prefix.clone(), queue: section.queue.clone() };
        let runtime =
            kailash_runtime::DistributedRuntime::with_settings(&url, &route, services, settings).await?;
        metrics.add_queues(runtime.fleet());
        let driver = runtime.clone();
        supervisor.start("driver", super::supervisor::FailurePolicy::Restart, move |stop| {
            let driver = driver.clone();
            async move {
                stop.cancelled().await;
                driver.leave().await;
                Ok(())
            }
        });
        return Ok(Arc::new(runtime));
    }
    Ok(Arc::from(runtime_by_name(config.runs.runtime.as_str(), services, settings)?))
}
