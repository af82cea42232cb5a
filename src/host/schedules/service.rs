//! Starts the schedules of a host that serves.

use async_trait::async_trait;

use super::Schedules;
use crate::host::service::{HostPurpose, HostService, Startup};

#[async_trait]
impl HostService for Schedules {
    async fn start(&self, startup: &mut Startup<'_>) {
        if startup.purpose == HostPurpose::Serve {
            self.spawn(&mut startup.tasks);
        }
    }
}
