//! A TCP relay between a device and its hub, which can be disconnected and can stall at a chosen byte.

use std::sync::Arc;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::watch,
};

/// The byte at which the link stalls, counted over all connections since [`Relay::connect_until`].
#[derive(Clone, Copy, Debug)]
pub(super) struct StallPoint {
    /// The number of bytes from the device that pass.
    pub(super) sent: usize,
    /// If set, the rest of that request passes too, and so many bytes of its reply.
    pub(super) reply: Option<usize>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkState {
    pub(super) is_stalled: bool,
    /// Bytes from the device since the link was connected.
    pub(super) sent: usize,
    /// Connections that were closed at once because the link was down.
    pub(super) refused: usize,
    is_connected: bool,
    /// Counts the disconnections. A connection ends when it changes.
    generation: u64,
    stall: Option<StallPoint>,
}

impl LinkState {
    /// Returns how many of the next `count` bytes pass.
    fn admit(&mut self, is_request: bool, count: usize) -> usize {
        if self.is_stalled {
            return 0;
        }
        let admitted = match &mut self.stall {
            Some(StallPoint { sent, reply: None }) if is_request => count.min(*sent - self.sent),
            Some(StallPoint { sent, reply: Some(left) }) if !is_request && self.sent >= *sent => {
                let admitted = count.min(*left);
                *left -= admitted;
                admitted
            }
            _ => count,
        };
        self.sent += if is_request { admitted } else { 0 };
        self.is_stalled = admitted < count;
        admitted
    }
}

pub(super) struct Relay {
    /// The URL by which the device reaches the hub.
    pub(super) url: String,
    state: Arc<watch::Sender<LinkState>>,
}

impl Relay {
    /// Starts a connected relay to the hub at `hub_url`.
    pub(super) async fn start(hub_url: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(watch::Sender::new(LinkState { is_connected: true, ..LinkState::default() }));
        let shared = Arc::clone(&state);
        let hub = hub_url.trim_start_matches("http://").to_owned();
        tokio::spawn(async move {
            while let Ok((device, _)) = listener.accept().await {
                let link = *shared.borrow();
                if link.is_connected {
                    tokio::spawn(forward_connection(
                        device,
                        hub.clone(),
                        Arc::clone(&shared),
                        link.generation,
                    ));
                } else {
                    shared.send_modify(|link| link.refused += 1);
                }
            }
        });
        Self { url, state }
    }

    pub(super) fn state(&self) -> LinkState {
        *self.state.borrow()
    }

    /// Closes all connections, and refuses new ones.
    pub(super) fn disconnect(&self) {
        self.state.send_modify(|link| {
            *link = LinkState { generation: link.generation + 1, ..LinkState::default() };
        });
    }

    /// Ends a disconnection.
    pub(super) fn connect(&self) {
        self.connect_until(None);
    }

    /// Ends a disconnection. From `stall` on, no byte passes in either direction.
    pub(super) fn connect_until(&self, stall: Option<StallPoint>) {
        self.state.send_modify(|link| {
            assert!(!link.is_connected, "the link is already connected");
            link.is_connected = true;
            link.stall = stall;
        });
    }

    pub(super) async fn wait_for(&self, description: &str, condition: impl Fn(&LinkState) -> bool) {
        let mut changes = self.state.subscribe();
        let wait = tokio::time::timeout(super::scenario::WAIT_TIMEOUT, changes.wait_for(condition));
        let is_reached = wait.await.is_ok();
        assert!(is_reached, "timed out waiting for {description}: {:?}", self.state());
    }
}

async fn forward_connection(
    mut device: TcpStream,
    hub: String,
    state: Arc<watch::Sender<LinkState>>,
    generation: u64,
) {
    let Ok(mut hub) = TcpStream::connect(hub).await else { return };
    if device.set_nodelay(true).and(hub.set_nodelay(true)).is_err() {
        return;
    }
    let (from_device, to_device) = device.split();
    let (from_hub, to_hub) = hub.split();
    let mut changes = state.subscribe();
    tokio::select! {
        biased;
        () = async { drop(changes.wait_for(|link| link.generation != generation).await) } => {}
        () = forward_bytes(from_device, to_hub, &state, true) => {}
        () = forward_bytes(from_hub, to_device, &state, false) => {}
    }
}

/// Forwards one direction until either side closes.
async fn forward_bytes(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    state: &watch::Sender<LinkState>,
    is_request: bool,
) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        let mut admitted = 0;
        state.send_modify(|link| admitted = link.admit(is_request, count));
        if to.write_all(&buffer[..admitted]).await.is_err() {
            break;
        }
    }
}
