//! The openraft type configuration: data types, async runtime and watch channel.

pub(super) mod histogram_patch;
mod runtime;
mod types;
pub mod watch;

pub(in crate::coordination) use runtime::{RPC_TIMEOUT, random_words};
pub use runtime::{RaftRng, RaftRuntime, with_seed};
pub use types::{
    ApplyResult, EncodedProposal, Entry, LeaderTerm, LogId, Member, MemberId, Membership, Raft, Snapshot,
    SnapshotMeta, StoredMembership, Types, Vote,
};

#[doc(hidden)]
pub use crate::deprecated::coordination_raft::*;
