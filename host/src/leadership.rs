//! Work that only one member of a cluster does at a time.

use kailash_core::{Result, exec::FencingToken};
use kailash_edge::lifecycle::State;

use crate::lifecycle::Host;

impl Host {
    /// Campaigns for the leadership of `group`, and runs `task` for as long as this host leads.
    ///
    /// Each win starts the task with a higher fencing token. The task is dropped before the lease can expire, also if the
    /// host is cut off or was frozen, and the host then campaigns again. Whatever the task has spawned or sent is not
    /// dropped with it, so pass the token to the resources that it writes to.
    ///
    /// The host resigns when the task returns, when this future is dropped, and when it stops. The operation
    /// `elect_leader` of `EdgeCoordination` sees the same leader.
    ///
    /// Returns the value of the task, or `None` once the host stops.
    ///
    /// # Errors
    /// An invalid name of a group; a member whose storage has failed, or that was removed from its cluster.
    pub async fn while_leader<F: Future>(
        &self,
        group: &str,
        task: impl FnMut(FencingToken) -> F,
    ) -> Result<Option<F::Output>> {
        // A host without peers starts its cluster on first use, which must not happen after its stop.
        if matches!(self.cluster.lifecycle(), State::Draining | State::Terminated) {
            return Ok(None);
        }
        self.cluster.coordination().coordinator().await?.while_leader(group, task).await
    }
}
