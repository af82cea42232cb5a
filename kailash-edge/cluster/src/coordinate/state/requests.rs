//! The answers to requests that may be sent again, kept until their client has them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Answered, Refusal, Request};

/// How many clients are remembered; of more, those go that were silent for longest.
const CLIENTS: usize = 1024;
/// How many answers are kept for one client; a request before them is refused.
const ANSWERS: usize = 16_384;

/// The code for a request whose answer has been discarded.
pub(in crate::coordinate) const SETTLED: &str = "request.settled";

/// The requests of every client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Requests {
    clients: BTreeMap<u64, Client>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Client {
    /// The log index of its last request.
    last: u64,
    /// The answers to all of its requests before this one are gone.
    settled: u64,
    answers: BTreeMap<u64, Outcome>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
struct Outcome {
    answered: Answered,
    /// The log index at which the request was applied. Snapshots store it separately, and those of 0.1.0 lack it.
    #[serde(skip)]
    index: Option<u64>,
}

/// A client, the number of its request, and the log index at which the request was applied.
pub(in crate::coordinate) type RequestIndex = (u64, u64, u64);

impl Requests {
    /// What was answered to `request` before; none for a new one.
    pub(super) fn answered(&self, request: Request) -> Option<Answered> {
        let client = self.clients.get(&request.client)?;
        if request.number >= client.settled {
            return client.answers.get(&request.number).map(|outcome| outcome.answered.clone());
        }
        let message =
            "an answer that the client has already, or that was not fetched for long, is asked for again";
        Some(Err(Refusal::conflict(SETTLED, message)))
    }

    pub(super) fn index_of(&self, request: Request) -> Option<u64> {
        self.clients.get(&request.client)?.answers.get(&request.number)?.index
    }

    pub(super) fn indices(&self) -> Vec<RequestIndex> {
        let all = self.clients.iter().flat_map(|(id, client)| {
            client.answers.iter().filter_map(|(number, outcome)| Some((*id, *number, outcome.index?)))
        });
        all.collect()
    }

    pub(super) fn restore_indices(&mut self, indices: Vec<RequestIndex>) {
        for (id, number, index) in indices {
            if let Some(outcome) =
                self.clients.get_mut(&id).and_then(|client| client.answers.get_mut(&number))
            {
                outcome.index = Some(index);
            }
        }
    }

    /// Keeps the answer to `request`, whose log index is `index`, and forgets what its client has.
    pub(super) fn keep(&mut self, request: Request, index: u64, answered: &Answered) {
        if request.client == 0 {
            return;
        }
        let client = self.clients.entry(request.client).or_default();
        client.last = index;
        client.answers.insert(request.number, Outcome { answered: answered.clone(), index: Some(index) });
        client.settle(request.settled);
        while client.answers.len() > ANSWERS
            && let Some((number, _)) = client.answers.pop_first()
        {
            client.settle(number + 1);
        }
        if self.clients.len() > CLIENTS
            && let Some(silent) =
                self.clients.iter().min_by_key(|(_, client)| client.last).map(|(name, _)| *name)
        {
            self.clients.remove(&silent);
        }
    }
}

impl Client {
    fn settle(&mut self, before: u64) {
        if before > self.settled {
            self.settled = before;
            self.answers = self.answers.split_off(&before);
        }
    }
}
