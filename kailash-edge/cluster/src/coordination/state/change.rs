//! The state changes that watchers receive.

use kailash_core::{Text, exec::FencingToken};
use serde::{Deserialize, Serialize};

use super::{Encoded, Hlc};

/// A change of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The log index of the command.
    pub index: u64,
    /// The time at which the command was applied.
    pub at: Hlc,
    /// The kind and details of the change.
    pub what: ChangeKind,
}

/// The kind and details of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// An entry of the map was written.
    Put {
        /// The entry's key.
        key: Text,
        /// The new value.
        value: Encoded,
        /// The new version.
        version: u64,
    },
    /// An entry of the map was deleted.
    Deleted {
        /// The entry's key.
        key: Text,
        /// Whether the entry expired.
        expired: bool,
    },
    /// A lease has a new holder.
    Granted {
        /// The lease's name.
        lease: Text,
        /// The new holder.
        holder: Text,
        /// The fencing token of the grant.
        token: FencingToken,
        /// The number of holders that a leadership lease has had.
        epoch: u64,
    },
    /// A lease became free.
    Freed {
        /// The lease's name.
        lease: Text,
        /// The fencing token of the grant that ended.
        token: FencingToken,
        /// Whether the lease expired.
        lapsed: bool,
    },
    /// A proposal of a group was accepted.
    Accepted {
        /// The group.
        group: Text,
        /// The proposer's name.
        proposer: Text,
        /// The proposed value.
        proposal: Encoded,
    },
    /// An event of a group was assigned its position.
    Ordered {
        /// The group.
        group: Text,
        /// The event's id.
        id: Text,
        /// The zero-based position in the group.
        place: u64,
        /// The event's payload.
        data: Encoded,
    },
}

impl Change {
    /// Returns the approximate memory use, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let content = match &self.what {
            ChangeKind::Put { key, value, .. } => key.len() + value.len(),
            ChangeKind::Deleted { key, .. } => key.len(),
            ChangeKind::Granted { lease, holder, .. } => lease.len() + holder.len(),
            ChangeKind::Freed { lease, .. } => lease.len(),
            ChangeKind::Accepted { group, proposer, proposal } => {
                group.len() + proposer.len() + proposal.len()
            }
            ChangeKind::Ordered { group, id, data, .. } => group.len() + id.len() + data.len(),
        };
        size_of::<Self>() + content
    }
}
