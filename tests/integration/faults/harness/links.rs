//! Fault-injecting proxies between hosts.
//!
//! Each host has a proxy, which identifies the sender of a connection. Each direction of each pair of hosts can be cut,
//! delayed or made lossy, and a byte of a stream can be damaged.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use rand::RngExt;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, watch},
    task::spawn_blocking,
    time::{Instant, sleep_until},
};

use super::process::{connection_owner, has_ended};

/// Limit on the chunks in flight in one direction of a connection.
const MAX_CHUNKS_IN_FLIGHT: usize = 256;
/// Delay before TCP retransmits a lost chunk: the minimum on Linux.
const RETRANSMIT_DELAY: Duration = Duration::from_millis(200);
/// The first bytes of a connection that carries a link, a standby copy or a transfer instead of Raft.
const STREAM_PREFIX: &[u8] = b"KAILASH-STREAM";

/// The fault of one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct LinkFault {
    /// Blocks all traffic until the link is healed.
    pub(crate) cut: bool,
    /// Latency added to every chunk.
    pub(crate) delay: Duration,
    /// The fraction of chunks that are lost and arrive only after a retransmission.
    pub(crate) loss: f64,
}

impl LinkFault {
    pub(crate) const CUT: Self = Self { cut: true, delay: Duration::ZERO, loss: 0.0 };
}

/// Faults by sender and receiver.
type FaultMap = BTreeMap<(usize, usize), LinkFault>;

/// The links between all hosts. Clones share their state.
#[derive(Clone)]
pub(crate) struct FaultyLinks(Arc<LinksState>);

struct LinksState {
    faults: watch::Sender<FaultMap>,
    /// Host indexes by process id.
    pids: Mutex<BTreeMap<u32, usize>>,
    /// Number of bytes that were blocked, lost or delayed.
    affected_bytes: AtomicU64,
    /// The direction and the offset in a stream of the next byte to damage.
    damage: Mutex<Option<((usize, usize), usize)>>,
}

impl FaultyLinks {
    pub(crate) fn new() -> Self {
        let shared = LinksState {
            faults: watch::Sender::new(FaultMap::new()),
            pids: Mutex::default(),
            affected_bytes: AtomicU64::new(0),
            damage: Mutex::default(),
        };
        Self(Arc::new(shared))
    }

    /// Records the process id of a host.
    pub(crate) fn register_process(&self, host: usize, pid: u32) {
        let mut pids = self.0.pids.lock().unwrap();
        pids.retain(|_, index| *index != host);
        pids.insert(pid, host);
    }

    /// Applies `fault` to these directions and clears all other faults.
    pub(crate) fn set(&self, fault: LinkFault, directions: impl IntoIterator<Item = (usize, usize)>) {
        self.0.faults.send_replace(directions.into_iter().map(|direction| (direction, fault)).collect());
    }

    /// Clears all faults. Returns how many bytes they affected since the previous call.
    pub(crate) fn heal(&self) -> u64 {
        self.0.faults.send_replace(FaultMap::new());
        self.0.affected_bytes.swap(0, Ordering::SeqCst)
    }

    /// Returns how many bytes faults have affected since the links were last healed.
    pub(crate) fn affected_bytes(&self) -> u64 {
        self.0.affected_bytes.load(Ordering::SeqCst)
    }

    /// Inverts the byte at `offset` of the next stream that carries that many bytes in `direction`.
    pub(crate) fn damage_stream(&self, direction: (usize, usize), offset: usize) {
        *self.0.damage.lock().unwrap() = Some((direction, offset));
    }

    /// Returns whether the byte of [`Self::damage_stream`] has yet to pass.
    pub(crate) fn is_damage_pending(&self) -> bool {
        self.0.damage.lock().unwrap().is_some()
    }

    /// Starts the proxy for `host`, which listens on `backend`. Returns the address of the proxy.
    pub(crate) async fn proxy(&self, host: usize, backend: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let links = self.clone();
        tokio::spawn(async move {
            while let Ok((client, from)) = listener.accept().await {
                // Peers try a killed host many times a second, and the search for the sender is costly.
                if links.refuses_everyone(host) {
                    continue;
                }

                let pids = links.0.pids.lock().unwrap().clone();
                let links = links.clone();
                // A read of the kernel's table can skip a connection while others come and go.
                let find_owner =
                    move || (0..3).find_map(|_| connection_owner(from.port(), address.port(), &pids));
                tokio::spawn(async move {
                    // The search is slow on a busy machine, and must not stall the traffic of other connections.
                    if let Ok(Some(from)) = spawn_blocking(find_owner).await {
                        links.forward_connection(client, (from, host), backend).await;
                    }
                });
            }
        });
        address
    }

    /// Returns whether the process of `host` has ended, and no fault would hide that from a sender.
    fn refuses_everyone(&self, host: usize) -> bool {
        let has_fault = self.0.faults.borrow().keys().any(|(_, to)| *to == host);
        let pids = self.0.pids.lock().unwrap();

        !has_fault && pids.iter().any(|(pid, index)| *index == host && has_ended(*pid))
    }

    /// Forwards a connection between two hosts.
    async fn forward_connection(self, client: TcpStream, (from, to): (usize, usize), backend: SocketAddr) {
        self.wait_while_cut((from, to), 0).await;
        let Ok(server) = TcpStream::connect(backend).await else { return };
        if client.set_nodelay(true).and(server.set_nodelay(true)).is_err() {
            return;
        }
        let (client_read, client_write) = client.into_split();
        let (server_read, server_write) = server.into_split();
        let is_stream = AtomicBool::new(false);
        // Each direction ends by itself, so that a reply arrives although its sender closes right after it.
        tokio::join!(
            self.forward_bytes(client_read, server_write, (from, to), &is_stream),
            self.forward_bytes(server_read, client_write, (to, from), &is_stream),
        );
    }

    /// Forwards the bytes of one direction and applies its fault, until the sender or the receiver closes.
    async fn forward_bytes(
        &self,
        mut from: OwnedReadHalf,
        mut to: OwnedWriteHalf,
        direction: (usize, usize),
        is_stream: &AtomicBool,
    ) {
        let (sender, mut in_flight) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_CHUNKS_IN_FLIGHT);
        let reading = async move {
            let mut buffer = vec![0; 1 << 16];
            let mut last = Instant::now();
            let mut position = 0;
            while let Ok(count @ 1..) = from.read(&mut buffer).await {
                let chunk = &mut buffer[..count];
                if position == 0 && chunk.starts_with(STREAM_PREFIX) {
                    is_stream.store(true, Ordering::SeqCst);
                }
                if is_stream.load(Ordering::SeqCst) {
                    self.apply_damage(direction, position, chunk);
                }
                position += count;
                let fault = self.fault(direction);
                let lost = fault.loss > 0.0 && rand::rng().random_bool(fault.loss);
                let delay = fault.delay + if lost { RETRANSMIT_DELAY } else { Duration::ZERO };
                if !delay.is_zero() {
                    self.0.affected_bytes.fetch_add(count as u64, Ordering::SeqCst);
                }
                // Bytes arrive in order.
                last = last.max(Instant::now() + delay);
                if sender.send((last, chunk.to_vec())).await.is_err() {
                    break;
                }
            }
        };
        let writing = async move {
            while let Some((due, bytes)) = in_flight.recv().await {
                sleep_until(due).await;
                self.wait_while_cut(direction, bytes.len() as u64).await;
                if to.write_all(&bytes).await.is_err() {
                    break;
                }
            }
        };
        tokio::join!(reading, writing);
    }

    /// Applies the pending damage if its byte is in `chunk`, which starts at `position` of a stream.
    fn apply_damage(&self, direction: (usize, usize), position: usize, chunk: &mut [u8]) {
        let range = position..position + chunk.len();
        let mut damage = self.0.damage.lock().unwrap();
        if let Some((_, offset)) = damage.take_if(|(at, offset)| *at == direction && range.contains(offset)) {
            chunk[offset - position] ^= 0xff;
        }
    }

    fn fault(&self, direction: (usize, usize)) -> LinkFault {
        self.0.faults.borrow().get(&direction).copied().unwrap_or_default()
    }

    /// Waits while a direction is cut.
    async fn wait_while_cut(&self, direction: (usize, usize), bytes: u64) {
        if self.fault(direction).cut {
            self.0.affected_bytes.fetch_add(bytes.max(1), Ordering::SeqCst);
            let mut faults = self.0.faults.subscribe();
            let is_healed = |faults: &FaultMap| !faults.get(&direction).is_some_and(|fault| fault.cut);
            faults.wait_for(is_healed).await.unwrap();
        }
    }
}
