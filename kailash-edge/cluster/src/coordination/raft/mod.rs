//! Adapts openraft: its data types, async runtime, watch channel and the timing of its elections.

mod election_pause;
mod runtime;
mod types;
pub mod watch;

pub(in crate::coordination) use election_pause::ElectionPause;
pub(in crate::coordination) use runtime::{RPC_TIMEOUT, random_words};
pub use runtime::{RaftRng, RaftRuntime, with_seed};
pub use types::{
    ApplyResult, EncodedProposal, Entry, LeaderTerm, LogId, Member, MemberId, Membership, Raft, Snapshot,
    SnapshotMeta, StoredMembership, Types, Vote,
};
