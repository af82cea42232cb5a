//! The request for a vote or a pre-vote, as members send it.

use openraft::raft::VoteRequest;
use serde::{Deserialize, Serialize};

use crate::coordination::raft::{LogId, Types, Vote};

/// A [`VoteRequest`] in the format of the peer protocol, which has a flag where openraft has the former leader's vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::coordination) struct WireVoteRequest {
    pub(super) vote: Vote,
    pub(super) last_log_id: Option<LogId>,
    /// Whether a leader has asked the candidate to take over.
    #[serde(default)]
    is_transfer: bool,
}

impl WireVoteRequest {
    /// Returns the request of an ordinary election.
    pub(in crate::coordination) const fn new(vote: Vote, last_log_id: Option<LogId>) -> Self {
        Self { vote, last_log_id, is_transfer: false }
    }

    /// Returns the request for a voter whose own vote is `current`.
    ///
    /// A transfer lets the voter abandon a leader that it still hears. A successor campaigns in the term after that of
    /// the leader who chose it, so a delayed transfer cannot depose the leader of a later term.
    pub(super) fn for_voter(self, current: Vote) -> VoteRequest<Types> {
        let succeeds_current = self.is_transfer && self.vote.leader_id.term == current.leader_id.term + 1;
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: succeeds_current.then_some(current),
        }
    }
}

impl From<VoteRequest<Types>> for WireVoteRequest {
    fn from(request: VoteRequest<Types>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_deposes_only_the_leader_of_the_previous_term() {
        let leader = Vote::new_committed(4, 1);
        let later_leader = Vote::new_committed(5, 3);
        let ordinary = WireVoteRequest::new(Vote::new(5, 2), None);
        let transfer = WireVoteRequest { is_transfer: true, ..ordinary };

        assert_eq!(transfer.for_voter(leader).leadership_transfer_from, Some(leader));
        assert_eq!(transfer.for_voter(later_leader).leadership_transfer_from, None);
        assert_eq!(ordinary.for_voter(leader).leadership_transfer_from, None);
    }
}
