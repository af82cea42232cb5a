//! Saves the clock of a host periodically.

use std::sync::Arc;

use async_trait::async_trait;

use super::HostClock;
use crate::{
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

/// Saves the clock. A host that spares its flash does so only while a timer may depend on it.
pub struct ClockSaver {
    clock: HostClock,
    has_timers: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl ClockSaver {
    /// Creates the service. `has_timers` tells whether any timer depends on `clock`.
    pub fn new(clock: &HostClock, has_timers: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { clock: clock.clone(), has_timers: Arc::new(has_timers) }
    }
}

#[async_trait]
impl HostService for ClockSaver {
    async fn start(&self, startup: &mut Startup<'_>) {
        let spares_flash = startup.config.spares_flash();
        let clock = self.clock.clone();
        let has_timers = Arc::clone(&self.has_timers);
        startup.tasks.start("clock", FailurePolicy::Restart, move |stop| {
            let has_timers = Arc::clone(&has_timers);
            clock.clone().save_until(move || !spares_flash || has_timers(), stop)
        });
    }
}
