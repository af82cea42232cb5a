//! The simulated network: byte streams with delays, partitions and connection resets.
//!
//! ```text
//! host a ── write ──> segments, each with its arrival time ──(unless the link is blocked)──> read ── host b
//! ```
//! As with TCP, an intact connection never loses or reorders data. Loss appears as delay. A blocked link holds all
//! segments until it is unblocked or one side closes the connection.

mod connection;
mod stream;

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

use kailash_cluster::coordination::net::{Dial, PeerTransport as AnyWire};
use kailash_core::{Text, locks::MutexExt};

use self::connection::{Segment, SimConnection};
pub(crate) use self::stream::{AcceptQueue, SimStream};
use crate::rng::SimRng;

/// Delay before a lost segment is retransmitted.
const RETRANSMIT_DELAY_MS: u64 = 200;

/// The current latency and loss of the network.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NetworkConditions {
    /// Minimum delay in ms.
    pub(crate) delay: u64,
    /// Maximum additional delay in ms.
    pub(crate) jitter: u64,
    /// Percentage of segments that are lost and retransmitted.
    pub(crate) loss: u64,
}

/// Traffic counters for the trace.
#[derive(Default)]
pub(crate) struct TrafficCounters {
    /// Segments that arrived.
    pub(crate) arrived: u64,
    /// Their bytes.
    pub(crate) bytes: u64,
    /// Segments that were lost and retransmitted.
    pub(crate) lost: u64,
    /// Segments that were due while their link was blocked.
    pub(crate) held: u64,
    /// Connections that broke.
    pub(crate) reset: u64,
}

/// The simulated network. Clones share their state.
#[derive(Clone)]
pub(crate) struct SimNetwork(Arc<Mutex<NetworkState>>);

struct NetworkState {
    rng: SimRng,
    now: u64,
    conditions: NetworkConditions,
    next_id: u64,
    connections: BTreeMap<u64, SimConnection>,
    hosts: BTreeMap<usize, HostEndpoint>,
    /// Directed links that deliver nothing.
    blocked: Vec<(usize, usize)>,
    counters: TrafficCounters,
}

/// The network state of a host.
struct HostEndpoint {
    /// Whether its operating system responds.
    powered: bool,
    /// The accept queue, while its process listens.
    incoming: Option<AcceptQueue>,
}

impl SimNetwork {
    pub(crate) fn new(seed: u64, conditions: NetworkConditions) -> Self {
        let state = NetworkState {
            rng: SimRng::new(seed),
            now: 0,
            conditions,
            next_id: 0,
            connections: BTreeMap::new(),
            hosts: BTreeMap::new(),
            blocked: Vec::new(),
            counters: TrafficCounters::default(),
        };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Starts listening on `host`.
    pub(crate) fn listen(&self, host: usize) -> AcceptQueue {
        let incoming = AcceptQueue::default();
        let open = HostEndpoint { powered: true, incoming: Some(incoming.clone()) };
        self.0.locked().hosts.insert(host, open);
        incoming
    }

    /// Disconnects the process on `host`, or the whole host if `power_lost` is set.
    pub(crate) fn disconnect(&self, host: usize, power_lost: bool) {
        let mut state = self.0.locked();
        let NetworkState { connections, hosts, now, .. } = &mut *state;
        let previous = hosts.insert(host, HostEndpoint { powered: !power_lost, incoming: None });
        for connection in connections.values_mut() {
            connection.disconnect(host, power_lost, *now);
        }
        drop(state);
        // Dropping connections that were never accepted locks the network.
        drop(previous);
    }

    /// Returns a dialer for connections from `host`.
    pub(crate) fn dial(&self, host: usize) -> Dial {
        let net = self.clone();
        Arc::new(move |address: Text| {
            let net = net.clone();
            Box::pin(async move {
                let to = address.strip_prefix('h').and_then(|number| number.parse().ok());
                let to = to.ok_or(io::ErrorKind::AddrNotAvailable)?;
                let stream = net.connect(host, to);
                stream.established().await?;
                Ok(Box::new(stream) as Box<dyn AnyWire>)
            })
        })
    }

    fn connect(&self, from: usize, to: usize) -> SimStream {
        let mut state = self.0.locked();
        let id = state.next_id;
        state.next_id += 1;
        state.connections.insert(id, SimConnection::new([from, to]));
        state.send(id, 0, Segment::Open);
        drop(state);
        SimStream::new(self.clone(), id, 0)
    }

    /// Delivers the segments that are due at `now`.
    pub(crate) fn deliver(&self, now: u64) {
        let mut state = self.0.locked();
        state.now = now;
        let ids: Vec<u64> = state.connections.keys().copied().collect();
        for id in ids {
            for side in [0, 1] {
                while let Some(segment) = state.pop_due(id, side) {
                    let net = self.clone();
                    state.arrive(id, side, segment, || SimStream::new(net, id, 1));
                }
            }
        }
        state.connections.retain(|_, connection| !connection.is_closed());
    }

    /// Replaces the set of blocked links.
    pub(crate) fn block(&self, links: Vec<(usize, usize)>) {
        let mut state = self.0.locked();
        let NetworkState { connections, blocked, rng, now, .. } = &mut *state;
        let freed: Vec<_> = blocked.iter().filter(|link| !links.contains(link)).copied().collect();
        for connection in connections.values_mut() {
            // Held segments are retransmitted some time after the link is unblocked.
            connection.delay(&freed, *now + rng.below(RETRANSMIT_DELAY_MS));
        }
        *blocked = links;
    }

    pub(crate) fn set_conditions(&self, conditions: NetworkConditions) {
        self.0.locked().conditions = conditions;
    }

    /// Resets about `percent` % of the connections.
    pub(crate) fn reset(&self, percent: u64) {
        let mut state = self.0.locked();
        let NetworkState { connections, rng, counters, .. } = &mut *state;
        for connection in connections.values_mut() {
            if rng.chance(percent) {
                counters.reset += 1;
                connection.reset();
            }
        }
    }

    /// Returns and resets the traffic counters.
    pub(crate) fn take_counters(&self) -> TrafficCounters {
        std::mem::take(&mut self.0.locked().counters)
    }
}

impl NetworkState {
    /// Sends a segment from `side` of a connection.
    fn send(&mut self, id: u64, side: usize, segment: Segment) {
        let NetworkConditions { delay, jitter, loss } = self.conditions;
        let mut at = self.now + delay + self.rng.below(jitter + 1);
        while self.rng.chance(loss.min(90)) {
            self.counters.lost += 1;
            at += RETRANSMIT_DELAY_MS;
        }
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.send(side, at, segment);
        }
    }

    /// The next segment that was sent from `side` and arrives now.
    fn pop_due(&mut self, id: u64, side: usize) -> Option<Segment> {
        let connection = self.connections.get_mut(&id)?;
        let blocked = self.blocked.contains(&connection.link(side));
        if blocked {
            self.counters.held += u64::from(connection.mark_held(side, self.now));
            return None;
        }
        connection.pop_due(side, self.now)
    }

    /// Delivers a segment sent from `side`.
    fn arrive(&mut self, id: u64, side: usize, segment: Segment, stream: impl FnOnce() -> SimStream) {
        self.counters.arrived += 1;
        self.counters.bytes += segment.len();
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let (_, to) = connection.link(side);
        let host = self.hosts.get(&to);
        if matches!(segment, Segment::Open) {
            match host {
                Some(HostEndpoint { incoming: Some(incoming), .. }) => {
                    connection.accept();
                    incoming.push(stream());
                    self.send(id, 1, Segment::Opened);
                }
                Some(HostEndpoint { powered: true, .. }) => self.send(id, 1, Segment::Reset),
                _ => {}
            }
        } else if !connection.arrive(side, segment) && host.is_some_and(|host| host.powered) {
            // The receiving host no longer has this connection.
            self.send(id, 1 - side, Segment::Reset);
        }
    }
}
