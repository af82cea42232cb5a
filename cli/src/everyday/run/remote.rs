//! The options of a distributed run: its broker and its default queue.

use kailash_core::{Result, Services, exec::check_queue};
use kailash_runtime::{DistributedRuntime, Route, Settings};

use crate::client::broker::BrokerOptions;

/// Options of `--runtime distributed`.
#[derive(Debug, clap::Args)]
pub(crate) struct DistributedOptions {
    #[command(flatten)]
    broker: BrokerOptions,
    /// Queue for nodes that do not name one
    #[arg(long, value_name = "NAME", default_value = "default")]
    queue: String,
}

impl DistributedOptions {
    /// Connects to the broker and returns the distributed runtime.
    ///
    /// # Errors
    /// Fails if no URL was passed, or if the broker is unreachable.
    pub(super) async fn connect(&self, services: Services, settings: Settings) -> Result<DistributedRuntime> {
        check_queue(&self.queue)?;
        let route = Route { prefix: self.broker.prefix.clone(), queue: self.queue.clone() };
        DistributedRuntime::with_settings(self.broker.url()?, &route, services, settings).await
    }
}
