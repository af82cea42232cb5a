//! The runtime of a host.

use std::sync::Arc;

use kailash_core::{Result, Services};
use kailash_runtime::{Runtime, Settings, runtime_by_name};

use super::{Metrics, config::Config, supervise::Supervisor};

/// Makes the runtime that the config names. One that sends nodes away lets its workers know when the host stops.
///
/// # Errors
/// Settings that cannot work, a missing address, a broker that cannot be reached.
#[cfg_attr(not(feature = "redis"), expect(unused_variables, reason = "nobody is to be told"))]
pub(super) async fn make(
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
        metrics.tell_of_queues(runtime.fleet());
        let driver = runtime.clone();
        supervisor.start("driver", super::supervise::Policy::Restart, move |stop| {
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
