//! The end of all leaderships of a member that stops.

use futures_util::future::join_all;
use tokio::time::timeout;

use crate::coordination::{Coordinator, coordinator::stopped_error, state::GROUP};

impl Coordinator {
    /// Makes every call of [`while_leader`](Self::while_leader) drop its task, resign and return, also future ones. A
    /// leadership that [`campaign`](Self::campaign) has reported stays until the member stops, because the runs that
    /// rely on it may still be finishing.
    pub async fn end_leader_tasks(&self) {
        if timeout(self.0.settings.peer_timeout(), self.0.candidacies.end_all()).await.is_err() {
            tracing::debug!(target: "kailash_edge::coordinate::leadership", "a candidacy has not ended in time");
        }
    }

    /// Ends the tasks, and releases the leases of all groups, so that other members need not wait for their expiry.
    /// `is_orderly` is whether the stop was requested.
    pub(in crate::coordination) async fn resign_all(&self, is_orderly: bool) {
        let candidacies = &self.0.candidacies;
        if !is_orderly {
            let retirement = self.0.peers.retirement().cloned();
            candidacies
                .failure
                .get_or_init(|| retirement.unwrap_or_else(|| stopped_error(&"its Raft group has shut down")));
        }
        self.end_leader_tasks().await;

        if self.status().quorum {
            // The lease of a task that has not stopped must expire.
            let mut grants = self.0.held_leases.grants();
            grants.retain(|(lease, _)| lease.starts_with(GROUP) && !candidacies.is_active(lease));
            let releases = grants.iter().map(|(lease, token)| self.release_leadership(lease, *token));
            if timeout(self.0.settings.peer_timeout(), join_all(releases)).await.is_err() {
                tracing::debug!(target: "kailash_edge::coordinate::leadership", "cannot resign in time; the leases will expire");
            }
        }
        candidacies.stopped.cancel();
    }
}
