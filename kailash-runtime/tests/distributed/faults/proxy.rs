//! A TCP proxy in front of the broker that injects partitions, delays and connection resets.

use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kailash_test_support::redis::RedisServer;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UnixStream},
    sync::watch,
};

/// The faults that the proxy currently injects.
#[derive(Clone, Copy, Default)]
struct ProxyFaults {
    /// Holds all traffic until the partition heals, then delivers it.
    partitioned: bool,
    /// The added latency.
    delay: Duration,
    /// The limit in bytes per second for each direction of a connection; `None` is unlimited.
    bandwidth: Option<f64>,
    /// Connections that were opened before the last reset are closed.
    resets: u64,
    /// Connections that were opened before the last blackhole silently drop all traffic.
    blackholes: u64,
}

/// A fault-injecting proxy in front of the broker.
pub(crate) struct FaultProxy {
    address: SocketAddr,
    inner: Arc<Inner>,
}

struct Inner {
    /// The target of new connections.
    socket: Mutex<PathBuf>,
    state: watch::Sender<ProxyFaults>,
    /// The number of bytes that were delayed or held back.
    delayed_bytes: AtomicU64,
    /// The number of connections that were reset.
    reset_count: AtomicU64,
}

impl FaultProxy {
    /// Starts a proxy to `server` without any faults.
    pub(crate) async fn to(server: &RedisServer) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it has one");
        let state = watch::Sender::default();
        let delayed_bytes = AtomicU64::new(0);
        let reset_count = AtomicU64::new(0);
        let inner =
            Arc::new(Inner { socket: Mutex::new(server.socket()), state, delayed_bytes, reset_count });
        let shared = Arc::clone(&inner);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&shared).forward(client));
            }
        });
        Self { address, inner }
    }

    /// Returns the URL of the broker through this proxy.
    pub(crate) fn url(&self) -> String {
        format!("redis://{}", self.address)
    }

    /// Routes new connections to `server`, as a DNS name does after a failover. Open connections keep their target.
    pub(crate) fn move_to(&self, server: &RedisServer) {
        *self.inner.socket.lock().expect("no panic") = server.socket();
    }

    /// Holds back all traffic.
    pub(crate) fn partition(&self) {
        self.inner.state.send_modify(|state| state.partitioned = true);
    }

    /// Ends the partition and delivers the held traffic first. Returns the number of bytes that were delayed or held
    /// back.
    pub(crate) fn heal(&self) -> u64 {
        self.inner.state.send_modify(|state| state.partitioned = false);
        self.inner.delayed_bytes.swap(0, Ordering::SeqCst)
    }

    /// Delays all traffic by `delay`.
    pub(crate) fn delay(&self, delay: Duration) {
        self.inner.state.send_modify(|state| state.delay = delay);
    }

    /// Limits each direction to `bandwidth` bytes per second.
    pub(crate) fn limit_bandwidth(&self, bandwidth: f64) {
        self.inner.state.send_modify(|state| state.bandwidth = Some(bandwidth));
    }

    /// Resets all connections and discards their data in flight.
    pub(crate) fn reset(&self) {
        self.inner.state.send_modify(|state| state.resets += 1);
    }

    /// Silently drops all traffic on the existing connections, as when the machine of the broker fails.
    pub(crate) fn blackhole(&self) {
        self.inner.state.send_modify(|state| state.blackholes += 1);
    }

    /// Returns the number of connections that were reset.
    pub(crate) fn reset_count(&self) -> u64 {
        self.inner.reset_count.load(Ordering::SeqCst)
    }
}

impl Inner {
    async fn forward(self: Arc<Self>, mut client: TcpStream) {
        let mut state = self.state.subscribe();
        let initial = *state.borrow_and_update();
        let mut blackhole_watch = state.clone();
        self.wait_until_healed(0).await;
        let socket = self.socket.lock().expect("no panic").clone();
        let mut server = connect(&socket).await;
        let Some(server) = &mut server else { return };
        let (client_read, client_write) = client.split();
        let (server_read, server_write) = server.split();
        let is_reset = tokio::select! {
            _ = self.pump(client_read, server_write) => false,
            _ = self.pump(server_read, client_write) => false,
            is_reset = async { state.wait_for(|state| state.resets > initial.resets).await.is_ok() } => is_reset,
            () = async { drop(blackhole_watch.wait_for(|state| state.blackholes > initial.blackholes).await) } => std::future::pending().await,
        };
        if is_reset {
            self.reset_count.fetch_add(1, Ordering::SeqCst);
            // With zero linger, closing the socket sends a TCP reset.
            client.set_zero_linger().expect("a socket");
        }
    }

    /// Copies the bytes of one direction.
    async fn pump(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let count = from.read(&mut buffer).await?;
            if count == 0 {
                return Ok(());
            }
            let ProxyFaults { delay, bandwidth, .. } = *self.state.borrow();
            if let Some(bandwidth) = bandwidth {
                tokio::time::sleep(Duration::from_secs_f64(count as f64 / bandwidth)).await;
            }
            if !delay.is_zero() {
                self.delayed_bytes.fetch_add(count as u64, Ordering::SeqCst);
                tokio::time::sleep(delay).await;
            }
            self.wait_until_healed(count).await;
            to.write_all(&buffer[..count]).await?;
        }
    }

    /// Waits until the partition heals, and counts `bytes` as held back.
    async fn wait_until_healed(&self, bytes: usize) {
        if self.state.borrow().partitioned {
            self.delayed_bytes.fetch_add(bytes as u64, Ordering::SeqCst);
            self.state.subscribe().wait_for(|state| !state.partitioned).await.expect("the sender is alive");
        }
    }
}

async fn connect(socket: &Path) -> Option<UnixStream> {
    UnixStream::connect(socket).await.ok()
}
