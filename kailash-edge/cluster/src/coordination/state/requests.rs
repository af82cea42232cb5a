//! Request deduplication: stores each result until its client has received it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{CommandResult, Refusal, Request};

/// The maximum number of client sessions. Beyond it, the least recently active one is evicted.
const MAX_CLIENTS: usize = 1024;
/// The maximum number of stored results per client. A request older than these is rejected.
const MAX_RESULTS_PER_CLIENT: usize = 16_384;

/// The code for a request whose result has been discarded.
pub(in crate::coordination) const SETTLED: &str = "request.settled";

/// The stored results of all clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RequestTable {
    clients: BTreeMap<u64, ClientSession>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ClientSession {
    /// The log index of the client's last request.
    last: u64,
    /// The results of all requests with a lower number have been discarded.
    settled: u64,
    #[serde(rename = "answers")]
    results: BTreeMap<u64, StoredResult>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
struct StoredResult {
    result: CommandResult,
    /// The log index at which the request was applied. Snapshots store it separately, and those of 0.1.0 lack it.
    #[serde(skip)]
    index: Option<u64>,
}

/// A client, the number of its request, and the log index at which the request was applied.
pub(in crate::coordination) type RequestIndex = (u64, u64, u64);

impl RequestTable {
    /// Returns the stored result of `request`, or `None` for a new request.
    pub(super) fn lookup(&self, request: Request) -> Option<CommandResult> {
        let client = self.clients.get(&request.client)?;
        if request.number >= client.settled {
            return client.results.get(&request.number).map(|stored| stored.result.clone());
        }
        let message = "the result of this repeated request was already delivered or has been evicted";
        Some(Err(Refusal::conflict(SETTLED, message)))
    }

    pub(super) fn index_of(&self, request: Request) -> Option<u64> {
        self.clients.get(&request.client)?.results.get(&request.number)?.index
    }

    pub(super) fn indices(&self) -> Vec<RequestIndex> {
        let all = self.clients.iter().flat_map(|(id, client)| {
            client.results.iter().filter_map(|(number, stored)| Some((*id, *number, stored.index?)))
        });
        all.collect()
    }

    pub(super) fn restore_indices(&mut self, indices: Vec<RequestIndex>) {
        for (id, number, index) in indices {
            if let Some(stored) = self.clients.get_mut(&id).and_then(|client| client.results.get_mut(&number))
            {
                stored.index = Some(index);
            }
        }
    }

    /// Stores the result of `request` at log index `index`, and discards the results that its client has received.
    pub(super) fn record(&mut self, request: Request, index: u64, result: &CommandResult) {
        if request.client == 0 {
            return;
        }
        let client = self.clients.entry(request.client).or_default();
        client.last = index;
        client.results.insert(request.number, StoredResult { result: result.clone(), index: Some(index) });
        client.settle(request.settled);
        while client.results.len() > MAX_RESULTS_PER_CLIENT
            && let Some((number, _)) = client.results.pop_first()
        {
            client.settle(number + 1);
        }
        if self.clients.len() > MAX_CLIENTS
            && let Some(idlest) =
                self.clients.iter().min_by_key(|(_, client)| client.last).map(|(name, _)| *name)
        {
            self.clients.remove(&idlest);
        }
    }
}

impl ClientSession {
    fn settle(&mut self, before: u64) {
        if before > self.settled {
            self.settled = before;
            self.results = self.results.split_off(&before);
        }
    }
}
