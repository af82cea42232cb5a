//! The requests that members forward for their clients, and the responses.

use kailash_core::{Error, ErrorKind, Retry, RunId, Text};
use openraft::errors::ForwardToLeader;
use serde::{Deserialize, Serialize};

use super::ClusterId;
use crate::coordination::{
    RunRequest, StateRequest, StateResponse, Status,
    raft::{ApplyResult, EncodedProposal, Member, MemberId, Types},
};

/// A request from one member to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerRequest {
    /// Commits and applies a proposal. Handled by the leader.
    Propose(EncodedProposal),
    /// Returns the log index that a linearizable read must wait for. Handled by the leader.
    ReadIndex,
    /// Adds the sender to the cluster. Handled by the leader.
    Join {
        /// The id of the joining member.
        id: MemberId,
        /// The member's host name and address.
        member: Member,
        /// Whether the member joins as a voter or as a learner.
        voter: bool,
    },
    /// Removes a member. Handled by the leader.
    Leave {
        /// The id of the member to remove.
        id: MemberId,
    },
    /// Returns the status of the receiver and its group.
    Status,
    /// Transfers leadership to another voter. Handled by the leader.
    HandOver,
    /// Executes an operation on a state. Handled by the state's owner.
    State {
        /// The id of the state.
        state_id: Text,
        /// The operation.
        ask: StateRequest,
    },
    /// Executes an operation on a run. Handled by the run's driver.
    Run {
        /// The id of the run.
        run: RunId,
        /// The operation.
        ask: RunRequest,
    },
}

impl PeerRequest {
    /// Returns the name of the request type, without any of its content.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Propose(_) => "propose",
            Self::ReadIndex => "read_index",
            Self::Join { .. } => "join",
            Self::Leave { .. } => "leave",
            Self::Status => "status",
            Self::HandOver => "hand_over",
            Self::State { ask: request, .. } => match request {
                StateRequest::Get(_) => "state.get",
                StateRequest::All => "state.all",
                StateRequest::Put { .. } => "state.put",
                StateRequest::Delete(_) => "state.delete",
                StateRequest::Increment { .. } => "state.increment",
                StateRequest::Append { .. } => "state.append",
            },
            Self::Run { ask: RunRequest::Signal { .. }, .. } => "run.signal",
            Self::Run { ask: RunRequest::Cancel | RunRequest::Terminate, .. } => "run.cancel",
        }
    }
}

/// The response to a [`PeerRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerResponse {
    /// The proposal was applied.
    Proposed {
        /// The log index of the proposal.
        index: u64,
        /// The term in which it was proposed.
        term: u64,
        /// The result of the state machine.
        applied: ApplyResult,
    },
    /// The log index that a linearizable read must wait for.
    ReadIndex(Option<u64>),
    /// The membership change or leadership transfer has succeeded.
    Done(ClusterId),
    /// The status of the responder and its group.
    Status(Status),
    /// The response of a state's owner.
    State(StateResponse),
    /// The run's driver has executed the request.
    Run,
    /// A redirect: the responder cannot handle the request. Names the leader, if it is known.
    Leader(Option<(MemberId, Member)>),
}

impl PeerResponse {
    /// Returns the redirect of a member that is not the leader.
    pub(in crate::coordination) fn redirect(forward: ForwardToLeader<Types>) -> Self {
        Self::Leader(forward.leader_id.zip(forward.leader_node))
    }
}

/// An error as it is sent to a peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct WireError {
    kind: ErrorKind,
    code: Text,
    message: Text,
    hint: Option<Text>,
    never: bool,
}

impl From<&Error> for WireError {
    fn from(error: &Error) -> Self {
        Self {
            kind: error.kind(),
            code: error.code().into(),
            message: error.message().into(),
            hint: error.hint().map(Text::from),
            never: error.retry() == Retry::Never,
        }
    }
}

impl From<WireError> for Error {
    fn from(wire: WireError) -> Self {
        let mut error = Self::new(wire.kind, wire.code.to_string(), &*wire.message);
        if let Some(hint) = wire.hint {
            error = error.with_hint(&*hint);
        }
        if wire.never { error.with_retry(Retry::Never) } else { error }
    }
}
