//! Entries that were sent to a follower and are not answered yet.
//!
//! ```text
//! sent      [.. 10]   [10, nothing new]
//! answers   10 ── held back                10 ── given: it stands for both
//! ```
//! openraft takes an answer for one to every request that has no later entry, and trusts the follower from when the newest of
//! them was sent. An answer that lay in the network through a partition would so confirm what was sent after it: a leader that is
//! none any more would answer reads. Here an answer is only given when it can mean nothing but what it answers.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker},
};

use futures_util::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};

use super::validate;
use crate::coordinate::raft::{LogId, Types};

/// What was sent on one stream and is not answered yet.
#[derive(Default)]
pub(super) struct Unanswered(Mutex<State>);

#[derive(Default)]
struct State {
    /// The requests, oldest first.
    sent: VecDeque<Sent>,
    /// Whether openraft looks at an answer: what is sent meanwhile would be taken for answered.
    is_heard: bool,
    /// Who waits until it is done with that.
    waker: Option<Waker>,
}

/// What the answer to a request can name.
struct Sent {
    /// The entry before those of the request.
    previous: Option<LogId>,
    /// The last entry that the follower has once it has taken the request.
    last: Option<LogId>,
}

impl Unanswered {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether everything is answered.
    pub(super) fn is_empty(&self) -> bool {
        self.lock().sent.is_empty()
    }

    /// The next request of `input`, which is asked for none while an answer is looked at.
    pub(super) fn poll_next(
        &self,
        input: &mut (impl Stream<Item = AppendEntriesRequest<Types>> + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<Option<AppendEntriesRequest<Types>>> {
        let mut state = self.lock();
        if state.is_heard {
            state.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let next = input.poll_next_unpin(cx);
        if let Poll::Ready(Some(request)) = &next {
            let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
            state.sent.push_back(Sent { previous: request.prev_log_id, last });
        }
        next
    }

    /// Whether `answer` fits the oldest request. openraft would count any entry that it names as replicated.
    pub(super) fn expects(&self, answer: &StreamAppendResult<Types>) -> bool {
        self.lock().sent.front().is_some_and(|sent| match answer {
            Ok(matching) => *matching == sent.last,
            Err(StreamAppendError::Conflict(missing)) => Some(*missing) == sent.previous,
            Err(StreamAppendError::HigherVote(vote)) => validate::vote(vote, None).is_ok(),
        })
    }

    /// Takes in the next answer. If it may be given, nothing is sent until what this returns is dropped: until openraft asks
    /// for the next answer, or for none any more.
    pub(super) fn answered(self: &Arc<Self>, answer: &StreamAppendResult<Types>) -> Option<Hearing> {
        let mut state = self.lock();
        state.sent.pop_front();
        let covers = |matching: &Option<LogId>| state.sent.iter().any(|sent| sent.last <= *matching);
        if answer.as_ref().is_ok_and(covers) {
            return None;
        }
        state.is_heard = true;
        Some(Hearing(Arc::clone(self)))
    }
}

/// An answer that openraft looks at.
pub(super) struct Hearing(Arc<Unanswered>);

impl Drop for Hearing {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_heard = false;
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
    use crate::coordinate::raft::{Lead, Vote};

    fn id(index: u64) -> LogId {
        LogId::new(Lead::new(1, 1), index)
    }

    /// A request with nothing new in it, behind entry `index`.
    fn empty(index: u64) -> AppendEntriesRequest<Types> {
        let vote = Vote::new_committed(1, 1);
        AppendEntriesRequest { vote, prev_log_id: Some(id(index)), entries: Vec::new(), leader_commit: None }
    }

    #[test]
    fn an_answer_stands_for_nothing_that_was_sent_later() {
        let unanswered = Arc::new(Unanswered::default());
        let mut input = stream::iter([empty(10), empty(10), empty(11), empty(11)]);
        let mut next = || poll_fn(|cx| unanswered.poll_next(&mut input, cx)).now_or_never();
        for _ in 0..3 {
            assert!(matches!(next(), Some(Some(_))));
        }
        assert!(unanswered.answered(&Ok(Some(id(10)))).is_none(), "the second would be taken for answered");
        let hearing = unanswered.answered(&Ok(Some(id(10)))).expect("it stands for nothing else");
        assert!(next().is_none(), "nothing is sent while the answer is looked at");
        drop(hearing);
        assert!(matches!(next(), Some(Some(_))));
        assert!(unanswered.answered(&Ok(Some(id(11)))).is_none());
        assert!(unanswered.answered(&Ok(Some(id(11)))).is_some() && unanswered.is_empty());
    }
}
