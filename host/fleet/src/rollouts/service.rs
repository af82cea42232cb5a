//! Restores the rollouts of a host when it starts.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::locks::MutexExt;
use kailash_host_base::{
    service::{HostPurpose, HostService, Startup},
    supervisor::FailurePolicy,
};

use super::{RolloutService, Rollouts, member::MemberState};

#[async_trait]
impl HostService for Rollouts {
    /// Starts following the records, and waits briefly until the host serves what it served before its restart.
    async fn start(&self, startup: &mut Startup<'_>) {
        if startup.purpose == HostPurpose::Access {
            return;
        }
        match self.0.store.restore().await {
            Ok(installed) => {
                let members =
                    installed.into_iter().map(|(key, served)| (key, MemberState::installed(served)));
                self.0.members.locked().extend(members);
            }
            Err(error) => {
                startup.unusable.report(
                    self.0.store.folder(),
                    "the rollouts of this host are not restored",
                    error,
                );
            }
        }
        if let Some(links) = &self.0.links {
            links.serve(Arc::<RolloutService>::downgrade(&self.0));
        }
        let service = Arc::clone(&self.0);
        startup.tasks.start("rollouts", FailurePolicy::Restart, move |stop| Arc::clone(&service).run(stop));
        self.0.wait_until_restored().await;
    }
}
