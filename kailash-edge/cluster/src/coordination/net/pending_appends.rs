//! Tracks the append requests that await a follower's response, and holds back ambiguous responses.
//!
//! ```text
//! sent       [.. 10]   [10, no new entries]
//! responses  10 ── held back                   10 ── delivered: it covers both
//! ```
//! openraft treats a response as the answer to every request that has no later entry. It then trusts the follower from
//! the send time of the newest such request. A response delayed by a partition could therefore confirm later requests,
//! and a replaced leader would serve reads. This module delivers a response only when it cannot match a later request.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use futures_util::{Stream, StreamExt};
use kailash_core::locks::MutexExt;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};

use super::validate;
use crate::coordination::raft::{LogId, Types};

/// The requests on one append stream that await a response.
#[derive(Default)]
pub(super) struct PendingAppends(Mutex<State>);

#[derive(Default)]
struct State {
    /// The requests, oldest first.
    sent: VecDeque<SentAppend>,
    /// Whether openraft is processing a response. It would count a request sent during that time as acknowledged.
    is_processing: bool,
    /// The sender that waits until the processing ends.
    waker: Option<Waker>,
}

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
        self.0.locked().sent.is_empty()
    }

    /// Polls the next request from `input`, unless openraft is processing a response.
    pub(super) fn poll_next(
        &self,
        input: &mut (impl Stream<Item = AppendEntriesRequest<Types>> + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<Option<AppendEntriesRequest<Types>>> {
        let mut state = self.0.locked();
        if state.is_processing {
            state.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let next = input.poll_next_unpin(cx);
        if let Poll::Ready(Some(request)) = &next {
            let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
            state.sent.push_back(SentAppend { previous: request.prev_log_id, last });
        }
        next
    }

    /// Returns whether `response` matches the oldest request. openraft would count any entry that it names as
    /// replicated.
    pub(super) fn expects(&self, response: &StreamAppendResult<Types>) -> bool {
        self.0.locked().sent.front().is_some_and(|sent| match response {
            Ok(matching) => *matching == sent.last,
            Err(StreamAppendError::Conflict(missing)) => Some(*missing) == sent.previous,
            Err(StreamAppendError::HigherVote(vote)) => validate::vote(vote, None).is_ok(),
        })
    }

    /// Records the next response, and returns a guard if it may be delivered. The guard pauses sending until openraft
    /// polls the next response or drops the stream.
    pub(super) fn record_response(
        self: &Arc<Self>,
        response: &StreamAppendResult<Types>,
    ) -> Option<ResponseGuard> {
        let mut state = self.0.locked();
        state.sent.pop_front();
        let covers = |matching: &Option<LogId>| state.sent.iter().any(|sent| sent.last <= *matching);
        if response.as_ref().is_ok_and(covers) {
            return None;
        }
        state.is_processing = true;
        Some(ResponseGuard(Arc::clone(self)))
    }
}

/// Pauses sending while openraft processes a response.
pub(super) struct ResponseGuard(Arc<PendingAppends>);

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        let mut state = self.0.0.locked();
        state.is_processing = false;
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::poll_fn, stream};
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
    fn response_never_confirms_a_later_request() {
        let pending = Arc::new(PendingAppends::default());
        let mut input = stream::iter([empty(10), empty(10), empty(11), empty(11)]);
        let mut next = || poll_fn(|cx| pending.poll_next(&mut input, cx)).now_or_never();
        for _ in 0..3 {
            assert!(matches!(next(), Some(Some(_))));
        }
        assert!(
            pending.record_response(&Ok(Some(id(10)))).is_none(),
            "the second request would count as acknowledged"
        );
        let guard =
            pending.record_response(&Ok(Some(id(10)))).expect("the response matches no later request");
        assert!(next().is_none(), "nothing is sent while the response is processed");
        drop(guard);
        assert!(matches!(next(), Some(Some(_))));
        assert!(pending.record_response(&Ok(Some(id(11)))).is_none());
        assert!(pending.record_response(&Ok(Some(id(11)))).is_some() && pending.is_empty());
    }
}
