//! Tracks the open connections of a listener and evicts idle ones to free capacity.

use std::{
    cmp::Reverse,
    collections::HashMap,
    hash::Hash,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::Poll,
    time::{Duration, Instant},
};

use futures_util::task::AtomicWaker;
use kailash_core::{Text, locks::MutexExt};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

use super::ServerLimits;

/// How long a new connection is safe from eviction, so that its first request can be read.
const FIRST_REQUEST_GRACE: Duration = Duration::from_millis(250);
/// How long a connection is unused before it counts against the idle limit of its client.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(1);

/// The connections of a listener.
pub(super) struct ConnectionTracker {
    pub(super) limits: ServerLimits,
    in_use: AtomicUsize,
    open: Mutex<OpenConnections>,
    /// Permits for evicted connections that are still sending their last response.
    lingering: Semaphore,
    tasks: TaskTracker,
}

#[derive(Default)]
struct OpenConnections {
    next_id: u64,
    by_id: HashMap<u64, Arc<ConnectionEntry>>,
}

/// The two ends of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TcpEnds {
    /// The end that has connected.
    pub client: SocketAddr,
    /// The end that has accepted.
    pub server: SocketAddr,
}

struct ConnectionEntry {
    id: u64,
    address: IpAddr,
    ends: Option<TcpEnds>,
    is_trusted: AtomicBool,
    is_evicted: AtomicBool,
    is_aborted: AtomicBool,
    /// Wakes the task of the connection. The task polls on every request, which the locks of a cancellation token would
    /// slow down.
    waker: AtomicWaker,
    usage: Mutex<ConnectionUsage>,
}

#[derive(Clone)]
struct ConnectionUsage {
    /// The number of requests and streams that hold the connection.
    users: usize,
    is_new: bool,
    idle_since: Instant,
    /// The id of the API key of the last request.
    key: Option<Text>,
}

/// An open connection. Clones share it, and it counts as open until the last is dropped.
#[derive(Clone)]
pub struct ClientConnection(Arc<ConnectionRegistration>);

struct ConnectionRegistration {
    entry: Arc<ConnectionEntry>,
    connections: Arc<ConnectionTracker>,
    _task: TaskTrackerToken,
}

/// Keeps a connection from counting as idle.
pub struct InUseGuard(ClientConnection);

impl ConnectionTracker {
    pub(super) fn new(limits: ServerLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            in_use: AtomicUsize::new(0),
            open: Mutex::default(),
            lingering: Semaphore::new(limits.max_in_use),
            tasks: TaskTracker::new(),
        })
    }

    /// Registers a connection. Returns `None` if the limit is reached and no idle connection can be evicted yet.
    pub(super) fn try_add(
        self: &Arc<Self>,
        address: IpAddr,
        ends: Option<TcpEnds>,
    ) -> Option<ClientConnection> {
        let is_full = self.open.locked().by_id.len() >= self.limits.max_open;
        if is_full && !self.close_one_idle() {
            return None;
        }
        let mut open = self.open.locked();
        open.next_id += 1;
        let usage =
            Mutex::new(ConnectionUsage { users: 0, is_new: true, idle_since: Instant::now(), key: None });
        let entry = Arc::new(ConnectionEntry {
            id: open.next_id,
            address: address.to_canonical(),
            ends,
            is_trusted: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            is_aborted: AtomicBool::new(false),
            waker: AtomicWaker::new(),
            usage,
        });
        open.by_id.insert(entry.id, Arc::clone(&entry));
        Some(ClientConnection(Arc::new(ConnectionRegistration {
            entry,
            connections: Arc::clone(self),
            _task: self.tasks.token(),
        })))
    }

    /// Closes the oldest idle connection of the address that has the most of them, and returns whether there was one.
    pub(super) fn close_one_idle(&self) -> bool {
        let idle = self.idle(|usage| !usage.is_new || usage.idle_since.elapsed() >= FIRST_REQUEST_GRACE);
        let mut counts = HashMap::<IpAddr, usize>::new();
        for (entry, _) in &idle {
            *counts.entry(entry.address).or_default() += 1;
        }
        let chosen =
            idle.iter().max_by_key(|(entry, usage)| (counts.get(&entry.address), Reverse(usage.idle_since)));
        chosen.inspect(|(entry, _)| self.close(entry)).is_some()
    }

    /// Closes the oldest idle connections of each address and key that has more than its limit.
    pub(super) fn close_surplus_idle(&self) {
        self.close_surplus_by(|entry, _| Some(entry.address));
        self.close_surplus_by(|_, usage| usage.key.clone());
    }

    /// Returns whether so many connections are open that a client may have too many idle ones.
    pub(super) fn may_have_surplus(&self) -> bool {
        self.tasks.len() > self.limits.max_idle_per_client
    }

    /// Waits until all connections are closed.
    pub(super) async fn closed(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn close_surplus_by<C: Hash + Eq>(
        &self,
        client_of: impl Fn(&ConnectionEntry, &ConnectionUsage) -> Option<C>,
    ) {
        let mut idle = self.idle(|usage| usage.idle_since.elapsed() >= IDLE_AFTER);
        idle.sort_by_key(|(_, usage)| Reverse(usage.idle_since));
        let mut counts = HashMap::<C, usize>::new();
        for (entry, usage) in &idle {
            let Some(client) = client_of(entry, usage) else { continue };
            let count = counts.entry(client).or_default();
            *count += 1;
            if *count > self.limits.max_idle_per_client {
                self.close(entry);
            }
        }
    }

    fn idle(
        &self,
        predicate: impl Fn(&ConnectionUsage) -> bool,
    ) -> Vec<(Arc<ConnectionEntry>, ConnectionUsage)> {
        let snapshot = |entry: &Arc<ConnectionEntry>| {
            let usage = entry.usage.locked();
            (usage.users == 0 && predicate(&usage)).then(|| (Arc::clone(entry), usage.clone()))
        };
        self.open.locked().by_id.values().filter_map(snapshot).collect()
    }

    fn close(&self, entry: &ConnectionEntry) {
        self.open.locked().by_id.remove(&entry.id);
        entry.is_evicted.store(true, Ordering::Release);
        entry.waker.wake();
    }
}

impl ClientConnection {
    /// Returns the address of the client.
    pub fn address(&self) -> IpAddr {
        self.0.entry.address
    }

    /// Returns the ends of the connection, if the server has accepted it from a TCP listener.
    pub fn ends(&self) -> Option<TcpEnds> {
        self.0.entry.ends
    }

    /// Records that the server trusts the owner of the connection, which spares the check at further requests.
    pub fn set_trusted(&self) {
        self.0.entry.is_trusted.store(true, Ordering::Relaxed);
    }

    /// Returns whether [`Self::set_trusted`] was called.
    pub fn is_trusted(&self) -> bool {
        self.0.entry.is_trusted.load(Ordering::Relaxed)
    }

    /// Marks the connection as in use for a request. Returns `None` if `max_in_use` others are in use.
    pub fn begin_request(&self) -> Option<InUseGuard> {
        let in_use = self.hold();
        let connections = &self.0.connections;
        (connections.in_use.load(Ordering::Relaxed) <= connections.limits.max_in_use).then_some(in_use)
    }

    /// Keeps the connection of a request in use beyond its response, for a stream.
    pub fn hold(&self) -> InUseGuard {
        let mut usage = self.0.entry.usage.locked();
        if usage.users == 0 {
            self.0.connections.in_use.fetch_add(1, Ordering::Relaxed);
        }
        usage.users += 1;
        InUseGuard(self.clone())
    }

    /// Counts the connection against the idle limit of `key` from now on.
    pub fn set_key(&self, key: &str) {
        self.0.entry.usage.locked().key = Some(key.into());
    }

    /// Returns a permit for an evicted connection to finish its response. Returns `None` if it cannot be sending one,
    /// or no permit is free.
    pub(super) fn linger(&self) -> Option<SemaphorePermit<'_>> {
        let usage = self.0.entry.usage.locked();
        let may_send = (!usage.is_new || usage.users > 0) && !self.0.entry.is_aborted.load(Ordering::Acquire);
        self.0.connections.lingering.try_acquire().ok().filter(|_| may_send)
    }

    /// Closes the connection without sending what is buffered.
    pub fn abort(&self) {
        self.0.entry.is_aborted.store(true, Ordering::Release);
        self.0.connections.close(&self.0.entry);
    }

    /// Waits until the connection is evicted. Only the task of the connection may call this.
    pub async fn evicted(&self) {
        let entry = &self.0.entry;
        std::future::poll_fn(|task| {
            entry.waker.register(task.waker());
            if entry.is_evicted.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Drop for InUseGuard {
    fn drop(&mut self) {
        let mut usage = self.0.0.entry.usage.locked();
        usage.users -= 1;
        if usage.users == 0 {
            usage.is_new = false;
            usage.idle_since = Instant::now();
            self.0.0.connections.in_use.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for ConnectionRegistration {
    fn drop(&mut self) {
        self.connections.open.locked().by_id.remove(&self.entry.id);
    }
}
