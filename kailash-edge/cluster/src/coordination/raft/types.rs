//! The types of this cluster's Raft group.

use std::fmt;

use bytes::Bytes;
use kailash_core::{Error, Result, Text};
use openraft::{StoredMembership as Stored, declare_raft_types, impls::leader_id_adv::LeaderId};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use super::RaftRuntime;
use crate::coordination::{
    msgpack,
    state::{CommandResult, Proposal, Request},
    store::{MachineStore, SnapshotFile},
};

/// The random id of a member. It is generated with the member's data folder and never reused.
pub type MemberId = u64;

declare_raft_types!(
    /// The types of this cluster's Raft group.
    pub Types:
        D = EncodedProposal,
        R = ApplyResult,
        Node = Member,
        AsyncRuntime = RaftRuntime,
);

/// A member's handle to the Raft group.
pub type Raft = openraft::Raft<Types, MachineStore>;
/// An entry of the Raft log.
pub type Entry = openraft::type_config::alias::EntryOf<Types>;
/// The id of a log entry: its index and the leader that proposed it.
pub type LogId = openraft::LogId<LeaderId<u64, MemberId>>;
/// A term and its leader.
pub type LeaderTerm = LeaderId<u64, MemberId>;
/// A vote, which becomes committed when its candidate is elected.
pub type Vote = openraft::type_config::alias::VoteOf<Types>;
/// The voters and learners of the group.
pub type Membership = openraft::Membership<MemberId, Member>;
/// A membership with the id of the log entry that introduced it.
pub type StoredMembership = Stored<LeaderId<u64, MemberId>, Membership>;
/// The metadata of a snapshot.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Types>;
/// A snapshot.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<Types, SnapshotFile>;

/// The replicated description of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The name of the member's host.
    pub host: Text,
    /// The address at which peers reach the member, as `host:port`.
    pub address: Text,
}

/// The initial capacity of a proposal buffer, in bytes. Most proposals fit.
const INITIAL_CAPACITY: usize = 512;

/// A proposal as it is sent and stored. It is encoded once, and decoded when it is applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EncodedProposal(pub Bytes);

impl EncodedProposal {
    /// Encodes `proposal`.
    ///
    /// # Errors
    /// Kind `Internal` if the proposal cannot be encoded.
    pub fn of(proposal: &Proposal) -> Result<Self> {
        let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
        rmp_serde::encode::write(&mut bytes, proposal)
            .map_err(|error| Error::internal(format!("cannot encode a proposal: {error}")))?;
        Ok(Self(bytes.into()))
    }

    /// Decodes the proposal.
    ///
    /// # Errors
    /// Kind `Internal` if the bytes are not a valid proposal.
    pub fn proposal(&self) -> Result<Proposal> {
        self.decode()
    }

    /// Decodes only the request id, without copying the command.
    pub(in crate::coordination) fn request(&self) -> Result<Request> {
        #[derive(Deserialize)]
        struct ProposalHeader {
            request: Request,
            #[serde(rename = "at")]
            _at: IgnoredAny,
            #[serde(rename = "command")]
            _command: IgnoredAny,
        }
        self.decode().map(|head: ProposalHeader| head.request)
    }

    fn decode<T: DeserializeOwned>(&self) -> Result<T> {
        msgpack::decode(&self.0)
            .map_err(|error| Error::internal(format!("cannot decode a proposal: {error}")))
    }
}

impl fmt::Display for EncodedProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The result of applying a log entry. `None` for blank and membership entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyResult(pub Option<CommandResult>);
