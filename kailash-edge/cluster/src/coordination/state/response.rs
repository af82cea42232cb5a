//! The responses and rejections of commands.

use kailash_core::{Error, ErrorKind, Retry, RunId, Text, exec::FencingToken};
use serde::{Deserialize, Serialize};

use super::{Encoded, Hlc};

/// The result of a command: a response or a rejection.
pub type CommandResult = Result<CommandResponse, Refusal>;

/// The response to a command that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandResponse {
    /// An entry was written.
    Written {
        /// The entry's version. It starts at 1 and increases with each write.
        version: u64,
        /// The previous value. Only for `Increment`.
        old: Option<Encoded>,
        /// The new value. Only for `Increment`.
        new: Option<Encoded>,
        /// The new length of the list. Only for `Append`.
        length: u64,
    },
    /// An entry was deleted.
    Deleted {
        /// Whether the entry existed.
        existed: bool,
    },
    /// The current grant of a lease. After `Campaign`, its holder may be another candidate.
    Held(LeaseGrant),
    /// For each lease, whether it was renewed.
    Renewed(Vec<bool>),
    /// A lease was released or has expired.
    Released {
        /// Whether the lease was held with that token.
        held: bool,
    },
    /// A proposal was accepted.
    Accepted {
        /// The log index at which the proposal was first accepted.
        index: u64,
        /// The zero-based position among the group's proposals and events.
        place: u64,
        /// The time at which the command was applied.
        at: Hlc,
    },
    /// Events were assigned their positions.
    Ordered {
        /// The events in order.
        events: Vec<OrderedEvent>,
        /// The time at which the command was applied.
        at: Hlc,
    },
    /// A journal was changed, or runs were deleted.
    Journal {
        /// The journal's new number of records, or the number of deleted runs.
        records: u64,
    },
    /// An idempotency key is reserved for a run.
    Submitted {
        /// The run that the first request with this key started.
        run: RunId,
        /// The payload of that first request.
        payload: Text,
    },
    /// A blob is stored, completely or in part.
    Pieces {
        /// The number of stored pieces.
        pieces: u64,
        /// Whether the blob is complete.
        whole: bool,
    },
}

/// The current grant of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseGrant {
    /// The lease's name.
    pub lease: Text,
    /// The lease's holder.
    pub holder: Text,
    /// The fencing token, which is larger than all earlier ones.
    pub token: FencingToken,
    /// The number of holders that a leadership lease has had. Always 1 for other leases.
    pub epoch: u64,
    /// The time of the grant.
    pub since: Hlc,
}

/// An event with its position in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderedEvent {
    /// The event's id, which is generated if the event had none.
    pub id: Text,
    /// The zero-based position in the group.
    pub place: u64,
    /// Whether the event had already been ordered.
    pub duplicate: bool,
}

/// The rejection of a command. A rejected command changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The error kind.
    pub kind: ErrorKind,
    /// The error code.
    pub code: Text,
    /// The error message.
    pub message: Text,
}

impl Refusal {
    pub(super) fn new(kind: ErrorKind, code: &str, message: impl Into<Text>) -> Self {
        Self { kind, code: code.into(), message: message.into() }
    }

    pub(super) fn conflict(code: &str, message: impl Into<Text>) -> Self {
        Self::new(ErrorKind::Conflict, code, message)
    }

    pub(super) fn invalid(code: &str, message: impl Into<Text>) -> Self {
        Self::new(ErrorKind::Invalid, code, message)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let error =
            Self::new(refusal.kind, refusal.code.to_string(), &*refusal.message).with_retry(Retry::Never);
        // A refusal is a stored record without a field for a hint.
        if error.code() == "journal.full" {
            return error.with_hint("wait for runs to end, or raise `journal.cluster_bytes`");
        }
        error
    }
}
