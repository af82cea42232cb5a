//! Runs the agent of a host in a cluster, and hands its parts over when the host drains.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_host_base::{
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

use super::Placement;

#[async_trait]
impl HostService for Placement {
    async fn start(&self, startup: &mut Startup<'_>) {
        let Some(agent) = self.0.agent.clone() else { return };
        startup.tasks.start("placement", FailurePolicy::Restart, move |stop| Arc::clone(&agent).run(stop));
    }

    /// Hands the parts of this host to their standbys, and stops the others. Gives up after `limit`.
    async fn drain(&self, limit: Duration) {
        self.0.discovery.stop();
        if let Some(agent) = &*self.0.agent {
            agent.parts.drain(limit).await;
        }
    }
}
