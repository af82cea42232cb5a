//! Coordination of edge hosts: one Raft group per cluster, and the services built on its replicated log.
//!
//! ```text
//! Coordinator (handle) ── propose ──> leader ──> log on a majority of disks ──> state, identical on every member
//!                      ── read ────> local state, once it has applied every acknowledged write
//!                      ── watch ───> changes, in order
//! ```
//! `state` is the deterministic state machine, `store` the storage, `net` the peer protocol and `raft` the openraft
//! type configuration. A single-member cluster needs no configuration and opens no port. It grows when other members
//! join.

mod admission;
mod bootstrap;
mod coordinator;
mod embedded;
mod events;
mod expiry;
mod failure_detector;
mod handover;
mod host_lifecycle;
mod identity;
mod journals;
mod leadership;
mod lease;
mod lease_renewal;
mod members;
mod membership_change;
mod msgpack;
pub mod net;
mod observer;
mod owned_state;
mod propose;
pub mod raft;
mod read;
mod replay;
mod restore;
mod service;
mod settings;
pub mod state;
mod status;
pub mod store;
mod survivor;
#[cfg(test)]
mod tests;
mod time;
mod trace_context;
mod watch;

pub use coordinator::Coordinator;
pub use embedded::Coordination;
pub use events::GroupEvent;
pub use journals::{JournalStatus, Journals, RunDriver, RunOwner, RunRequest};
pub use leadership::GroupLeader;
pub use observer::{Observer, SharedObserver};
pub use owned_state::{OwnerOutcome, StateRequest, StateResponse, is_reserved, name_of_state};
pub use propose::AppliedCommand;
pub use read::{Consistency, ReadResult};
pub use restore::RestoreState;
pub use service::CoordinatorService;
pub use settings::{Compaction, Settings};
pub use status::{MemberStatus, Role, SnapshotStatus, Status};
pub use store::ChangedRuns;
pub use survivor::SurvivingMember;
pub use time::{ClusterTime, TimeReport, Times};
pub use watch::Watch;
