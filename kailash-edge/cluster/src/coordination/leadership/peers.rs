//! Checks that the hosts which a caller expects to take part in an election are members.

use tokio::time::timeout;

use crate::coordination::Coordinator;

impl Coordinator {
    /// Returns whether other hosts can join this member's cluster.
    #[must_use]
    pub fn accepts_members(&self) -> bool {
        !self.0.settings.address.is_empty()
    }

    /// Returns those of `names` that are neither the id nor the address of a member. They may be about to join, so a
    /// member that accepts others waits for them until the request timeout.
    pub async fn wait_for_members<'n>(&self, names: &[&'n str]) -> Vec<&'n str> {
        let mut changes = self.0.raft.metrics();
        let joined =
            async { while !self.non_members(names).is_empty() && changes.changed().await.is_ok() {} };
        if self.accepts_members() && timeout(self.0.settings.patience, joined).await.is_err() {
            tracing::debug!(target: "kailash_edge::coordinate::leadership", ?names, "not all peers have joined in time");
        }
        self.non_members(names)
    }

    fn non_members<'n>(&self, names: &[&'n str]) -> Vec<&'n str> {
        let members = self.status().members;
        let is_member = |name: &str| {
            *self.0.settings.host == *name
                || members.iter().any(|member| *member.host == *name || *member.address == *name)
        };
        names.iter().copied().filter(|name| !is_member(name)).collect()
    }
}
