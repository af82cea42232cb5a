//! Simulated clients that send sequential requests to random hosts and record the responses.

mod requests;
mod responses;

pub(crate) use requests::encoded;

use kailash_cluster::{
    coordination::{AppliedCommand, state::Entry},
    testing::linearizability::History,
};
use kailash_core::{Result, Text, exec::FencingToken};

use crate::{
    host::TaskHandle,
    oracle::{Violation, writes::WriteId},
    world::World,
};

/// Client timeout. It is longer than a host's own retries.
const REQUEST_TIMEOUT_MS: u64 = 6_000;

/// The response of a host.
enum HostResponse {
    Applied(AppliedCommand),
    Entry(Option<Entry>),
}

/// The details needed to check a request's response.
#[derive(Debug)]
enum RequestKind {
    /// A map operation, with its index in the history.
    Map {
        history_index: usize,
        key: Text,
        write_id: Option<WriteId>,
    },
    Acquire {
        lease: Text,
        holder: Text,
    },
    Renew {
        token: FencingToken,
    },
    Release,
    /// A write under a lease.
    Guarded,
    Order {
        group: Text,
        id: Text,
    },
}

struct PendingRequest {
    task: TaskHandle<Result<HostResponse>>,
    kind: RequestKind,
    host: usize,
    sent_at: u64,
}

struct SimClient {
    number: u64,
    /// Time of the next request.
    next_request_at: u64,
    pending: Option<PendingRequest>,
    /// The lease that the client believes it holds.
    held_lease: Option<(Text, FencingToken)>,
    /// The last register version that the client read.
    last_version: u64,
    /// Number of events that the client has submitted for ordering.
    events: u64,
}

/// All clients.
#[derive(Default)]
pub(crate) struct ClientPool {
    clients: Vec<SimClient>,
    pub(crate) history: History,
    last_write_id: u64,
    stamps: u64,
}

impl ClientPool {
    pub(crate) fn new(count: usize) -> Self {
        let client = |number| SimClient {
            number,
            next_request_at: 0,
            pending: None,
            held_lease: None,
            last_version: 1,
            events: 0,
        };
        Self { clients: (1..).take(count).map(client).collect(), ..Self::default() }
    }

    /// Returns the next logical timestamp of the history.
    fn stamp(&mut self) -> u64 {
        self.stamps += 1;
        self.stamps
    }

    /// Collects responses. If `send_more` is set, idle clients also send their next request when it is due.
    pub(crate) fn step(&mut self, world: &mut World, send_more: bool) -> Result<(), Violation> {
        let mut clients = std::mem::take(&mut self.clients);
        for client in &mut clients {
            self.poll_response(client, world)?;
            if send_more && client.pending.is_none() && client.next_request_at <= world.now {
                client.pending = self.send_request(client, world);
                client.next_request_at = world.now + world.rng.below(world.scenario.max_think_time);
            }
        }
        self.clients = clients;
        Ok(())
    }

    fn poll_response(&mut self, client: &mut SimClient, world: &mut World) -> Result<(), Violation> {
        let Some(pending) = &client.pending else { return Ok(()) };
        let response = pending.task.try_take();
        let is_abandoned = pending.task.is_lost() || world.now > pending.sent_at + REQUEST_TIMEOUT_MS;
        if response.is_none() && !is_abandoned {
            return Ok(());
        }
        let Some(pending) = client.pending.take() else { return Ok(()) };
        self.record_response(client, pending, response, world)
    }

    /// Returns whether no client has a pending request.
    pub(crate) fn are_idle(&self) -> bool {
        self.clients.iter().all(|client| client.pending.is_none())
    }
}
