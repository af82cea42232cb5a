//! Former names of public items, so that existing programs still compile.
//!
//! Each module here is re-exported by the module that had its names. The compiler warns about the types and methods,
//! but not yet about `pub use` aliases, which traits, enums and tuple structs need.

#[doc(hidden)]
pub(crate) mod root {
    #[deprecated(since = "0.2.0", note = "renamed to `coordination`")]
    pub use crate::coordination as coordinate;
    #[deprecated(since = "0.2.0", note = "renamed to `failure_detector`")]
    pub use crate::failure_detector as suspicion;
}

#[doc(hidden)]
pub(crate) mod coordination {
    #[deprecated(since = "0.2.0", note = "renamed to `AppliedCommand`")]
    pub type Carried = crate::coordination::AppliedCommand;
    #[deprecated(since = "0.2.0", note = "renamed to `GroupEvent`")]
    pub use crate::coordination::GroupEvent as Happened;
    #[deprecated(since = "0.2.0", note = "renamed to `OwnerOutcome`")]
    pub use crate::coordination::OwnerOutcome as Owned;
    #[deprecated(since = "0.2.0", note = "renamed to `ReadResult`")]
    pub use crate::coordination::ReadResult as Reading;
    #[deprecated(since = "0.2.0", note = "renamed to `RunOwner`")]
    pub use crate::coordination::RunOwner as Driver;
    #[deprecated(since = "0.2.0", note = "renamed to `RunRequest`")]
    pub use crate::coordination::RunRequest as RunAsk;
    #[deprecated(since = "0.2.0", note = "renamed to `SharedObserver`")]
    pub use crate::coordination::SharedObserver as Observing;
    #[deprecated(since = "0.2.0", note = "renamed to `JournalStatus`")]
    pub type Standing = crate::coordination::JournalStatus;
    #[deprecated(since = "0.2.0", note = "renamed to `StateRequest`")]
    pub use crate::coordination::StateRequest as StateAsk;
    #[deprecated(since = "0.2.0", note = "renamed to `StateResponse`")]
    pub use crate::coordination::StateResponse as StateTold;
    #[deprecated(since = "0.2.0", note = "renamed to `ChangedRuns`")]
    pub type Touched = crate::coordination::ChangedRuns;
}

#[doc(hidden)]
pub(crate) mod coordination_net {
    #[deprecated(since = "0.2.0", note = "renamed to `DialFuture`")]
    pub use crate::coordination::net::DialFuture as Dialed;
    #[deprecated(since = "0.2.0", note = "renamed to `PeerHandler`")]
    pub use crate::coordination::net::PeerHandler as Answering;
    #[deprecated(since = "0.2.0", note = "renamed to `PeerRequest`")]
    pub use crate::coordination::net::PeerRequest as Ask;
    #[deprecated(since = "0.2.0", note = "renamed to `AuthenticatedPeer`")]
    pub type Known = crate::coordination::net::AuthenticatedPeer;
    #[deprecated(since = "0.2.0", note = "renamed to `LocalIdentity`")]
    pub type Local = crate::coordination::net::LocalIdentity;
    #[deprecated(since = "0.2.0", note = "renamed to `PeerResponse`")]
    pub use crate::coordination::net::PeerResponse as Told;
    #[deprecated(since = "0.2.0", note = "renamed to `PeerTransport`")]
    pub use crate::coordination::net::PeerTransport as Wire;
}

#[doc(hidden)]
pub(crate) mod coordination_raft {
    #[deprecated(since = "0.2.0", note = "renamed to `ApplyResult`")]
    pub use crate::coordination::raft::ApplyResult as Applied;
    #[deprecated(since = "0.2.0", note = "renamed to `RaftRng`")]
    pub type Dice = crate::coordination::raft::RaftRng;
    #[deprecated(since = "0.2.0", note = "renamed to `EncodedProposal`")]
    pub use crate::coordination::raft::EncodedProposal as Proposed;
    #[deprecated(since = "0.2.0", note = "renamed to `LeaderTerm`")]
    pub use crate::coordination::raft::LeaderTerm as Lead;
}

#[doc(hidden)]
pub(crate) mod coordination_raft_watch {
    #[deprecated(since = "0.2.0", note = "renamed to `FifoWatch`")]
    pub use crate::coordination::raft::watch::FifoWatch as Watches;
}

#[doc(hidden)]
pub(crate) mod coordination_state {
    #[deprecated(since = "0.2.0", note = "renamed to `CommandResponse`")]
    pub use crate::coordination::state::CommandResponse as Answer;
    #[deprecated(since = "0.2.0", note = "renamed to `CommandResult`")]
    pub use crate::coordination::state::CommandResult as Answered;
    #[deprecated(since = "0.2.0", note = "renamed to `LeaseGrant`")]
    pub type Granted = crate::coordination::state::LeaseGrant;
    #[deprecated(since = "0.2.0", note = "renamed to `ChangeKind`")]
    pub use crate::coordination::state::ChangeKind as What;
    #[deprecated(since = "0.2.0", note = "renamed to `JournalCommand`")]
    pub use crate::coordination::state::JournalCommand as Journaling;
    #[deprecated(since = "0.2.0", note = "renamed to `TimerKey`")]
    pub use crate::coordination::state::TimerKey as Timed;
}

#[doc(hidden)]
pub(crate) mod coordination_store {
    #[deprecated(since = "0.2.0", note = "renamed to `HistoryGap`")]
    pub type Lost = crate::coordination::store::HistoryGap;
    #[deprecated(since = "0.2.0", note = "renamed to `ChangedRuns`")]
    pub type Touched = crate::coordination::store::ChangedRuns;
}

#[doc(hidden)]
pub(crate) mod failure_detector {
    #[deprecated(since = "0.2.0", note = "renamed to `PhiAccrualDetector`")]
    pub use crate::failure_detector::PhiAccrualDetector as Peers;
    #[deprecated(since = "0.2.0", note = "renamed to `FailureDetectorSettings`")]
    pub type SuspicionSettings = crate::failure_detector::FailureDetectorSettings;
}

#[doc(hidden)]
pub(crate) mod lifecycle {
    #[deprecated(since = "0.2.0", note = "renamed to `LifecycleError`")]
    pub use crate::lifecycle::LifecycleError as Refused;
}

#[doc(hidden)]
impl crate::coordination::Coordination {
    #[deprecated(since = "0.2.0", note = "renamed to `if_started`")]
    pub fn begun(&self) -> Option<&crate::coordination::Coordinator> {
        self.if_started()
    }
}

#[doc(hidden)]
impl crate::coordination::Coordinator {
    #[deprecated(since = "0.2.0", note = "renamed to `peer_reachability`")]
    pub fn hearing(
        &self,
    ) -> tokio::sync::watch::Receiver<std::collections::BTreeMap<kailash_core::Text, bool>> {
        self.peer_reachability()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `call_owner`")]
    pub async fn owned(
        &self,
        state_id: &str,
        request: crate::coordination::StateRequest,
    ) -> kailash_core::Result<crate::coordination::OwnerOutcome> {
        self.call_owner(state_id, request).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `full_status`")]
    pub async fn whole_status(&self) -> crate::coordination::Status {
        self.full_status().await
    }
}

#[doc(hidden)]
impl crate::coordination::Journals {
    #[deprecated(since = "0.2.0", note = "renamed to `status`")]
    pub fn standing(
        &self,
        run: kailash_core::RunId,
    ) -> kailash_core::Result<Option<crate::coordination::JournalStatus>> {
        self.status(run)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `jitter_millis`")]
    pub fn spread(&self, run: kailash_core::RunId) -> i64 {
        self.jitter_millis(run)
    }

    #[deprecated(since = "0.2.0", note = "renamed to `is_leader`")]
    pub fn leads(&self) -> bool {
        self.is_leader()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `remove_orphans`")]
    pub async fn tidy(&self) -> kailash_core::Result<()> {
        self.remove_orphans().await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `ensure_lease`")]
    pub async fn stand(&self) -> kailash_core::Result<()> {
        self.ensure_lease().await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `discard_lease`")]
    pub fn let_go(&self) {
        self.discard_lease();
    }

    #[deprecated(since = "0.2.0", note = "renamed to `release_lease`")]
    pub async fn stand_down(&self) {
        self.release_lease().await;
    }

    #[deprecated(since = "0.2.0", note = "renamed to `release_stale_lease`")]
    pub async fn retire(coordinator: &crate::coordination::Coordinator) {
        Self::release_stale_lease(coordinator).await;
    }

    #[deprecated(since = "0.2.0", note = "renamed to `wait_until_leading_drivers`")]
    pub async fn lead_of_others(coordinator: &crate::coordination::Coordinator) -> kailash_core::Result<()> {
        Self::wait_until_leading_drivers(coordinator).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `delete_runs`")]
    pub async fn forget(&self, runs: &[kailash_core::RunId]) -> kailash_core::Result<u64> {
        self.delete_runs(runs).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `relay`")]
    pub async fn ask(
        &self,
        run: kailash_core::RunId,
        request: crate::coordination::RunRequest,
    ) -> kailash_core::Result<()> {
        self.relay(run, request).await
    }

    #[deprecated(since = "0.2.0", note = "renamed to `fatal_error`")]
    pub fn broken(&self) -> Option<kailash_core::Error> {
        self.fatal_error()
    }

    #[deprecated(since = "0.2.0", note = "renamed to `wait_for_own_writes`")]
    pub async fn here(&self) -> kailash_core::Result<()> {
        self.wait_for_own_writes().await
    }
}

#[doc(hidden)]
impl crate::coordination::net::Peer {
    #[deprecated(since = "0.2.0", note = "renamed to `forward`")]
    pub async fn ask(
        &self,
        message: &crate::coordination::net::PeerRequest,
        parent: Option<kailash_core::TraceParent>,
        timeout: std::time::Duration,
    ) -> kailash_core::Result<crate::coordination::net::PeerResponse> {
        self.forward(message, parent, timeout).await
    }
}

#[doc(hidden)]
impl crate::coordination::net::Peers {
    #[deprecated(since = "0.2.0", note = "renamed to `set_cluster`")]
    pub fn belongs_to(&self, cluster: crate::coordination::net::ClusterId) {
        self.set_cluster(cluster);
    }

    #[deprecated(since = "0.2.0", note = "renamed to `set_address`")]
    pub fn is_at(&self, member: crate::coordination::raft::MemberId, address: &kailash_core::Text) {
        self.set_address(member, address);
    }
}

#[doc(hidden)]
impl crate::coordination::store::LogStore {
    #[deprecated(since = "0.2.0", note = "renamed to `waits_for_space`")]
    pub fn waits_for_room(&self) -> bool {
        self.waits_for_space()
    }
}

#[doc(hidden)]
impl crate::coordination::store::MachineStore {
    #[deprecated(since = "0.2.0", note = "renamed to `sizes`")]
    pub fn weight(&self) -> (usize, u64) {
        self.sizes()
    }
}

#[doc(hidden)]
impl<K: Copy + Ord> crate::failure_detector::PhiAccrualDetector<K> {
    #[deprecated(since = "0.2.0", note = "renamed to `check`")]
    pub fn look(
        &mut self,
        at: i64,
        silences: impl IntoIterator<Item = (K, Option<i64>)>,
    ) -> std::collections::BTreeSet<K> {
        self.check(at, silences)
    }
}

#[doc(hidden)]
impl crate::lifecycle::Lifecycle {
    #[deprecated(since = "0.2.0", note = "renamed to `in_flight`")]
    pub fn under_way(&self) -> u64 {
        self.in_flight()
    }
}
