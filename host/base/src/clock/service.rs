//! Saves the clock of a host periodically.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::RunStatus;

use super::HostClock;
use crate::{
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

/// Saves the clock. A host that spares its flash does so only while a timer may depend on it.
pub struct ClockSaver {
    clock: HostClock,
    has_runs: Arc<dyn Fn(RunStatus) -> bool + Send + Sync>,
}

impl ClockSaver {
    /// Creates the service. `has_runs` tells whether any run has a status.
    pub fn new(clock: &HostClock, has_runs: impl Fn(RunStatus) -> bool + Send + Sync + 'static) -> Self {
        Self { clock: clock.clone(), has_runs: Arc::new(has_runs) }
    }
}

#[async_trait]
impl HostService for ClockSaver {
    async fn start(&self, startup: &mut Startup<'_>) {
        let spares_flash = startup.config.spares_flash();
        let clock = self.clock.clone();
        let has_runs = Arc::clone(&self.has_runs);
        startup.tasks.start("clock", FailurePolicy::Restart, move |stop| {
            let has_runs = Arc::clone(&has_runs);
            clock.clone().save_until(spares_flash, move |status| has_runs(status), stop)
        });
    }
}
