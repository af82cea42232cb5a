//! Tracks the append requests that await a follower's response, and checks each response against its request.

use std::{collections::VecDeque, sync::Mutex};

use kailash_core::locks::MutexExt;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};

use super::validate;
use crate::coordination::raft::{LogId, Types};

/// The requests on one append stream that await a response, oldest first.
#[derive(Default)]
pub(super) struct PendingAppends(Mutex<VecDeque<SentAppend>>);

/// The log ids that the response to a request can contain.
struct SentAppend {
    /// The entry that precedes those of the request.
    previous: Option<LogId>,
    /// The follower's last entry after it accepts the request.
    last: Option<LogId>,
}

impl PendingAppends {
    /// Returns whether no request is pending.
    pub(super) fn is_empty(&self) -> bool {
        self.0.locked().is_empty()
    }

    /// Records a request that is about to be sent.
    pub(super) fn push(&self, request: &AppendEntriesRequest<Types>) {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        self.0.locked().push_back(SentAppend { previous: request.prev_log_id, last });
    }

    /// Removes the oldest request, and returns whether `response` matches it. openraft would count any entry that a
    /// response names as replicated.
    pub(super) fn settle(&self, response: &StreamAppendResult<Types>) -> bool {
        self.0.locked().pop_front().is_some_and(|sent| match response {
            Ok(matching) => *matching == sent.last,
            Err(StreamAppendError::Conflict(missing)) => Some(*missing) == sent.previous,
            Err(StreamAppendError::HigherVote(vote)) => validate::vote(vote, None).is_ok(),
        })
    }
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId;

    use super::*;
    use crate::coordination::raft::{LeaderTerm, Vote};

    fn id(index: u64) -> LogId {
        LogId::new(LeaderTerm::new(1, 1), index)
    }

    /// Returns a request without entries that follows entry `index`.
    fn empty(index: u64) -> AppendEntriesRequest<Types> {
        let vote = Vote::new_committed(1, 1);
        AppendEntriesRequest { vote, prev_log_id: Some(id(index)), entries: Vec::new(), leader_commit: None }
    }

    #[test]
    fn response_must_match_the_oldest_request() {
        let pending = PendingAppends::default();
        pending.push(&empty(10));
        pending.push(&empty(11));

        assert!(pending.settle(&Ok(Some(id(10)))));
        assert!(!pending.settle(&Ok(Some(id(12)))), "entry 12 was not sent");
        assert!(!pending.settle(&Ok(Some(id(11)))), "no request is left");
    }
}
