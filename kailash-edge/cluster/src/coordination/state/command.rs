//! The commands of the state machine, and the proposals that carry them.

use kailash_core::{Text, exec::FencingToken};
use serde::{Deserialize, Serialize};

use super::{Encoded, JournalCommand};

/// A command with its request id and timestamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The request id, which ensures that a proposal sent twice is applied once.
    pub request: Request,
    /// The cluster time at the proposer, in milliseconds since 1970-01-01T00:00:00Z.
    pub at: u64,
    /// The command to apply.
    pub command: Command,
}

/// The id of a request, for deduplication (C. Lee et al., "Implementing Linearizability at Large Scale and Low
/// Latency", SOSP 2015).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The client's id, which each process generates at startup. Requests with client 0 are not deduplicated.
    pub client: u64,
    /// The client's sequence number for this request.
    pub number: u64,
    /// The client has the responses to all of its requests with a lower number than this.
    pub settled: u64,
}

impl Request {
    /// A request without deduplication: it is applied each time it arrives.
    pub const ANY: Self = Self { client: 0, number: 0, settled: 0 };
}

/// The precondition for a write to an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// No precondition.
    #[default]
    Any,
    /// The entry must not exist.
    Absent,
    /// The entry must exist.
    Present,
    /// The entry must have this version.
    Version(u64),
}

/// A lease and fencing token. A fenced command is applied only while the lease is held with this token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The lease's name.
    pub lease: Text,
    /// The fencing token of the grant.
    pub token: FencingToken,
}

/// An event to be ordered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewEvent {
    /// The event's id within its group. An id that was already ordered keeps its position. An event without an id is
    /// always new.
    pub id: Option<Text>,
    /// The ids of the events that must precede this one.
    pub after: Vec<Text>,
    /// The event's payload.
    pub data: Encoded,
}

/// A command for the replicated state machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Sets an entry of the map.
    Put {
        /// The entry's key.
        key: Text,
        /// The new value.
        value: Encoded,
        /// The precondition.
        expect: Expect,
        /// The time to live, in milliseconds. The entry expires unless it is written again before then.
        ttl: Option<u64>,
        /// The lease that must be held.
        fence: Option<Fence>,
    },
    /// Removes an entry of the map.
    Delete {
        /// The entry's key.
        key: Text,
        /// The precondition.
        expect: Expect,
        /// The lease that must be held.
        fence: Option<Fence>,
    },
    /// Adds a number to an entry of the map. A missing entry counts as zero.
    Increment {
        /// The entry's key.
        key: Text,
        /// The number to add.
        by: Encoded,
        /// The lease that must be held.
        fence: Option<Fence>,
    },
    /// Appends a value to a list in the map. A missing entry counts as an empty list.
    Append {
        /// The entry's key.
        key: Text,
        /// The value to append.
        value: Encoded,
        /// The lease that must be held.
        fence: Option<Fence>,
    },
    /// Removes an expired entry, unless it has been written since.
    Expire {
        /// The entry's key.
        key: Text,
        /// The version that has expired.
        version: u64,
    },
    /// Acquires a free lease.
    Acquire {
        /// The lease's name.
        lease: Text,
        /// The new holder.
        holder: Text,
        /// The time to live, in milliseconds.
        ttl: u64,
    },
    /// Acquires the leadership of a group, or returns its current holder. Renews it if the candidate already holds it.
    Campaign {
        /// The lease that represents the leadership.
        lease: Text,
        /// The candidate's name.
        candidate: Text,
        /// The time to live, in milliseconds.
        ttl: u64,
    },
    /// Extends leases to `ttl` from now.
    Renew {
        /// The names and fencing tokens of the leases.
        grants: Vec<(Text, FencingToken)>,
        /// The new time to live, in milliseconds.
        ttl: u64,
    },
    /// Releases a lease.
    Release {
        /// The lease's name.
        lease: Text,
        /// The fencing token of the grant.
        token: FencingToken,
    },
    /// Transfers a lease to another holder atomically.
    HandOver {
        /// The lease's name.
        lease: Text,
        /// The fencing token of the current grant.
        token: FencingToken,
        /// The new holder.
        to: Text,
    },
    /// Frees an expired lease, unless it has been renewed since.
    Lapse {
        /// The lease's name.
        lease: Text,
        /// The fencing token of the grant.
        token: FencingToken,
        /// The lease's renewal count when its timer started.
        renewals: u64,
    },
    /// Accepts a proposal of a group.
    Propose {
        /// The group.
        group: Text,
        /// The proposal's id within its group. Each id is accepted once. A proposal without an id is always new.
        id: Option<Text>,
        /// The proposer's name.
        proposer: Text,
        /// The proposed value.
        proposal: Encoded,
    },
    /// Orders events of a group after all previously ordered ones.
    Order {
        /// The group.
        group: Text,
        /// The events.
        events: Vec<NewEvent>,
    },
    /// Applies a command to the run journals.
    Journal(JournalCommand),
}
