//! The way to the broker as a proxy, which can be cut off, slow, or end its connections.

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

use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UnixStream},
    sync::watch,
};

use crate::server::Server;

/// How it stands with the way.
#[derive(Clone, Copy, Default)]
struct State {
    /// Nothing arrives until it is mended; what was sent arrives then.
    cut: bool,
    /// Everything arrives so much later.
    delay: Duration,
    /// How many bytes a second go through in each direction of a connection; as many as come if it is none.
    bandwidth: Option<f64>,
    /// Connections that were made before the last reset are none any more.
    resets: u64,
    /// Connections that were made before the last loss lead nowhere, and nobody is told.
    losses: u64,
}

/// A way to the broker.
pub(crate) struct Link {
    address: SocketAddr,
    inner: Arc<Inner>,
}

struct Inner {
    /// Where new connections lead.
    socket: Mutex<PathBuf>,
    state: watch::Sender<State>,
    /// How many bytes were held up.
    hit: AtomicU64,
    /// How many connections were ended.
    ended: AtomicU64,
}

impl Link {
    /// A way that is as it should be.
    pub(crate) async fn to(server: &Server) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it has one");
        let (state, hit, ended) = (watch::Sender::default(), AtomicU64::new(0), AtomicU64::new(0));
        let inner = Arc::new(Inner { socket: Mutex::new(server.socket()), state, hit, ended });
        let carrying = Arc::clone(&inner);
        tokio::spawn(async move {
            while let Ok((wire, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&carrying).carry(wire));
            }
        });
        Self { address, inner }
    }

    /// Where the broker is found behind it.
    pub(crate) fn url(&self) -> String {
        format!("redis://{}", self.address)
    }

    /// Leads new connections to `server`, as a DNS name does after a failover. Open connections stay where they are.
    pub(crate) fn move_to(&self, server: &Server) {
        *self.inner.socket.lock().expect("no panic") = server.socket();
    }

    /// Lets nothing through any more.
    pub(crate) fn cut(&self) {
        self.inner.state.send_modify(|state| state.cut = true);
    }

    /// Lets everything through, what was held up first. How many bytes that was.
    pub(crate) fn mend(&self) -> u64 {
        self.inner.state.send_modify(|state| state.cut = false);
        self.inner.hit.swap(0, Ordering::SeqCst)
    }

    /// Lets everything arrive so much later.
    pub(crate) fn delay(&self, delay: Duration) {
        self.inner.state.send_modify(|state| state.delay = delay);
    }

    /// Lets so many bytes a second through in each direction.
    pub(crate) fn narrow(&self, bandwidth: f64) {
        self.inner.state.send_modify(|state| state.bandwidth = Some(bandwidth));
    }

    /// Ends all connections, with what is on its way.
    pub(crate) fn reset(&self) {
        self.inner.state.send_modify(|state| state.resets += 1);
    }

    /// Lets nothing more through on the connections that there are, as when the broker's machine is gone.
    pub(crate) fn lose(&self) {
        self.inner.state.send_modify(|state| state.losses += 1);
    }

    /// How many connections were ended.
    pub(crate) fn ended(&self) -> u64 {
        self.inner.ended.load(Ordering::SeqCst)
    }
}

impl Inner {
    async fn carry(self: Arc<Self>, mut wire: TcpStream) {
        let mut state = self.state.subscribe();
        let made = *state.borrow_and_update();
        let mut lost = state.clone();
        self.passes(0).await;
        let socket = self.socket.lock().expect("no panic").clone();
        let mut server = connect(&socket).await;
        let Some(server) = &mut server else { return };
        let (hear, say) = wire.split();
        let (server_hear, server_say) = server.split();
        let is_reset = tokio::select! {
            _ = self.pump(hear, server_say) => false,
            _ = self.pump(server_hear, say) => false,
            is_reset = async { state.wait_for(|state| state.resets > made.resets).await.is_ok() } => is_reset,
            () = async { drop(lost.wait_for(|state| state.losses > made.losses).await) } => std::future::pending().await,
        };
        if is_reset {
            self.ended.fetch_add(1, Ordering::SeqCst);
            // A connection that is closed with this says that it was broken off.
            wire.set_zero_linger().expect("a socket");
        }
    }

    /// Carries the bytes of one direction.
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
            let State { delay, bandwidth, .. } = *self.state.borrow();
            if let Some(bandwidth) = bandwidth {
                tokio::time::sleep(Duration::from_secs_f64(count as f64 / bandwidth)).await;
            }
            if !delay.is_zero() {
                self.hit.fetch_add(count as u64, Ordering::SeqCst);
                tokio::time::sleep(delay).await;
            }
            self.passes(count).await;
            to.write_all(&buffer[..count]).await?;
        }
    }

    /// Waits with so many bytes until it is not cut off.
    async fn passes(&self, bytes: usize) {
        if self.state.borrow().cut {
            self.hit.fetch_add(bytes as u64, Ordering::SeqCst);
            self.state.subscribe().wait_for(|state| !state.cut).await.expect("the sender is here");
        }
    }
}

async fn connect(socket: &Path) -> Option<UnixStream> {
    UnixStream::connect(socket).await.ok()
}
