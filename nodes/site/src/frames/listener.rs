//! Listens for TCP connections or UDP datagrams of the allowed senders.

use std::{io, net::SocketAddr, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Text, node::Context};
use kailash_nodes_net::senders::Senders;
use rustix::net::sockopt;
use tokio::{
    net::{TcpListener, UdpSocket},
    task::JoinSet,
    time::sleep,
};

use super::{
    SocketProtocol,
    audience::Audience,
    receiver::{FrameReceiver, StreamKind, StreamReceiver},
};
use crate::connection::tune;

const MAX_CONNECTIONS: usize = 256;
const MAX_DATAGRAM_BYTES: usize = 65_535;
/// Holds a burst of datagrams while the flow is busy. The kernel caps it at `net.core.rmem_max`.
const UDP_BUFFER_BYTES: usize = 4 << 20;
/// The pause after a connection could not be accepted, as when the process has too many files open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct Listener {
    pub(super) address: SocketAddr,
    pub(super) protocol: SocketProtocol,
    pub(super) kind: StreamKind,
    pub(super) senders: Senders,
}

impl Listener {
    /// Binds the address, and receives in a task of `tasks`.
    pub(super) async fn start(
        self,
        receiver: FrameReceiver,
        tasks: &mut JoinSet<()>,
        cx: Context,
    ) -> Result<()> {
        let address = self.address;
        let failed = |error: io::Error| {
            let hint = match error.kind() {
                io::ErrorKind::PermissionDenied => "use a port above 1023",
                _ => "stop the program that has the port, or set `listen` to another",
            };
            Error::new(
                ErrorKind::Unavailable,
                "socket.listen",
                format!("cannot listen on {address}: {error}"),
            )
            .with_hint(hint)
        };
        let bound = match self.protocol {
            SocketProtocol::Tcp => {
                let socket = TcpListener::bind(address).await.map_err(failed)?;
                let bound = socket.local_addr();
                tasks.spawn(self.accept(socket, receiver, cx));
                bound
            }
            SocketProtocol::Udp => {
                let socket = UdpSocket::bind(address).await.map_err(failed)?;
                sockopt::set_socket_recv_buffer_size(&socket, UDP_BUFFER_BYTES)
                    .map_err(|error| failed(error.into()))?;
                let bound = socket.local_addr();
                tasks.spawn(self.receive(socket, receiver, cx));
                bound
            }
        };
        tracing::info!(target: "kailash_nodes::frames", address = %bound.map_err(failed)?, "SocketReader is listening");
        Ok(())
    }

    /// Returns the name of `peer` in items, if it may send.
    fn admit(&self, peer: SocketAddr, cx: &Context) -> Option<Text> {
        let sender = peer.ip().to_canonical();
        if !self.senders.admits(sender) {
            let error = || {
                Error::new(ErrorKind::Denied, "socket.sender", format!("{sender} is not listed in `senders`"))
            };
            cx.warn("socket.sender", 1, error);
            return None;
        }
        Some(sender.to_string().into())
    }

    async fn accept(self, socket: TcpListener, receiver: FrameReceiver, cx: Context) {
        let mut connections = JoinSet::new();
        loop {
            let Ok((stream, peer)) = socket.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            while connections.try_join_next().is_some() {}
            let Some(sender) = self.admit(peer, &cx) else { continue };
            if connections.len() >= MAX_CONNECTIONS {
                let message = format!("{sender} is refused, because {MAX_CONNECTIONS} connections are open");
                let error = Error::new(ErrorKind::Limit, "socket.connections", message);
                cx.warn("socket.connections", 1, || error.with_fixed_limit("listen on several ports"));
                continue;
            }

            // A sender whose connection breaks opens a new one.
            let Ok(stream) = tune(stream) else { continue };
            let (mut audience, _) = Audience::new([StreamReceiver::new(receiver.clone(), sender, self.kind)]);
            connections.spawn(async move {
                let is_orderly = audience.read(stream).await.is_ok();
                audience.finish(is_orderly).await;
            });
        }
    }

    async fn receive(self, socket: UdpSocket, receiver: FrameReceiver, cx: Context) {
        let mut datagram = vec![0; MAX_DATAGRAM_BYTES];
        let error = loop {
            let (length, peer) = match socket.recv_from(&mut datagram).await {
                Ok(received) => received,
                Err(error) => break error,
            };
            if let Some(sender) = self.admit(peer, &cx) {
                receiver.receive_datagram(&datagram[..length], &sender).await;
            }
        };
        let message = format!("cannot receive on {}: {error}", self.address);
        receiver.end(Error::new(ErrorKind::Unavailable, "socket.listen", message)).await;
    }
}
