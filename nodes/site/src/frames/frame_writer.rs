//! Writes messages as frames to a serial port, a TCP connection or a UDP address.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Result, Value, node::Context};
use kailash_nodes_kit::policy::MachineAddress;
use kailash_nodes_net::messaging::PayloadEncoding;
use tokio::{net::UdpSocket, sync::Mutex};

use super::{
    connections::FrameConnections,
    framing::Framing,
    shared_connection::{ConnectionState, SharedConnection, WriteFailure, write_frame},
};
use crate::{
    connection::{ByteStream, Peer},
    machine_write::WritePolicy,
};

const MAX_DATAGRAM_BYTES: usize = 65_507;

pub(super) struct WriterSettings {
    peer: Peer,
    pub(super) is_udp: bool,
    framing: Option<Framing>,
    encoding: Option<PayloadEncoding>,
    pub(super) policy: WritePolicy,
}

impl WriterSettings {
    pub(super) fn new(
        peer: Peer,
        is_udp: bool,
        mut framing: Option<Framing>,
        encoding: Option<PayloadEncoding>,
        policy: WritePolicy,
    ) -> Result<Self> {
        peer.policy.check_machine_write(&peer.address)?;
        if framing.is_none() && !is_udp {
            framing = Some(Framing::lines());
        }
        Ok(Self { peer, is_udp, framing, encoding, policy })
    }

    fn frame(&self, message: &Value) -> Result<Vec<u8>> {
        let content = match message {
            Value::Bytes(bytes) => bytes.to_vec(),
            Value::Str(text) => self.encode(text)?,
            other => self.encode(&other.to_json()?)?,
        };
        match &self.framing {
            Some(framing) => framing.wrap(&content),
            None => Ok(content),
        }
    }

    fn encode(&self, text: &str) -> Result<Vec<u8>> {
        let Some(encoding) = self.encoding else { return Ok(text.as_bytes().to_vec()) };
        encoding.encode(text).map_err(|symbol| {
            let message =
                format!("the message contains U+{:04X}, which its `encoding` lacks", u32::from(symbol));
            Error::invalid("frame.content", message)
                .with_hint("replace that character, or choose another `encoding`")
        })
    }

    async fn send_datagram(&self, frame: &[u8], host: &str, port: u16) -> Result<()> {
        if frame.len() > MAX_DATAGRAM_BYTES {
            let message =
                format!("the message has {} bytes, and a datagram at most {MAX_DATAGRAM_BYTES}", frame.len());
            return Err(Error::invalid("frame.content", message));
        }
        let addresses = self.peer.policy.resolve(host, port).await?;
        // No answer would show which address is right, and machines more often lack IPv6.
        let target = addresses.iter().min_by_key(|address| address.is_ipv6());
        let target = target.ok_or_else(|| self.peer.unreachable(&"it has no address"))?;
        let local: SocketAddr = if target.is_ipv4() {
            (Ipv4Addr::UNSPECIFIED, 0).into()
        } else {
            (Ipv6Addr::UNSPECIFIED, 0).into()
        };
        let sent = async { UdpSocket::bind(local).await?.send_to(frame, target).await };
        sent.await.map(drop).map_err(|error| self.peer.unreachable(&error))
    }

    fn write_error(&self, failure: &WriteFailure) -> Error {
        let error = self.peer.unreachable(&failure.cause);
        if failure.has_begun { self.policy.in_doubt(error.message()) } else { error }
    }
}

/// In a flow, it keeps its port or its connection open between items.
pub(super) struct FrameWriter {
    settings: WriterSettings,
    connections: FrameConnections,
    port: Mutex<Option<Box<dyn ByteStream>>>,
    socket: Mutex<Option<Arc<SharedConnection>>>,
}

impl FrameWriter {
    pub(super) fn new(settings: WriterSettings, connections: FrameConnections) -> Self {
        Self { settings, connections, port: Mutex::default(), socket: Mutex::default() }
    }

    /// Writes `message`, and returns the size of its frame.
    pub(super) async fn write(&self, message: &Value, cx: &Context) -> Result<usize> {
        let frame = self.settings.frame(message).map_err(|error| error.at("message"))?;
        match &self.settings.peer.address {
            MachineAddress::Host(host, port) if self.settings.is_udp => {
                self.settings.send_datagram(&frame, host, *port).await?;
            }
            MachineAddress::Host(..) => self.write_to_socket(&frame, cx).await?,
            MachineAddress::Device(_) => self.write_to_port(&frame, cx).await?,
        }
        Ok(frame.len())
    }

    /// Checks the kept port or connection, or opens the one that the next message will use. It sends nothing.
    ///
    /// It leaves a write in progress to find out for itself.
    pub(super) async fn check(&self, cx: &Context) -> Result<()> {
        let peer = &self.settings.peer;
        match &peer.address {
            MachineAddress::Device(path) => {
                let Ok(mut kept) = self.port.try_lock() else { return Ok(()) };
                if kept.is_none() || !path.exists() {
                    *kept = None;
                    *kept = Some(self.connections.port(peer).await?);
                }
            }
            MachineAddress::Host(..) => {
                let Ok(mut kept) = self.socket.try_lock() else { return Ok(()) };
                if forget_if_ended(&mut kept).await != ConnectionState::Open {
                    *kept = Some(self.connections.socket(peer, cx).await?);
                }
            }
        }
        Ok(())
    }

    async fn write_to_socket(&self, frame: &[u8], cx: &Context) -> Result<()> {
        let mut kept = self.socket.lock().await;
        if forget_if_ended(&mut kept).await == ConnectionState::CutOff {
            self.warn_of_loss(cx);
        }

        let connection = self.connections.socket(&self.settings.peer, cx).await?;
        connection.wait_for_readers().await;
        connection.send(frame).await.map_err(|failure| self.settings.write_error(&failure))?;

        if cx.flow_start().is_some() {
            *kept = Some(connection);
        } else {
            *kept = None;
            self.connections.release(connection).await;
        }
        Ok(())
    }

    async fn write_to_port(&self, frame: &[u8], cx: &Context) -> Result<()> {
        let peer = &self.settings.peer;
        let mut kept = self.port.lock().await;
        loop {
            self.connections.listen_for_answer(peer, cx).await;
            let is_new = kept.is_none();
            let mut port = match kept.take() {
                Some(port) => port,
                None => self.connections.port(peer).await?,
            };

            match write_frame(&mut port, frame).await {
                Ok(()) => {
                    if cx.flow_start().is_some() {
                        *kept = Some(port);
                    }
                    return Ok(());
                }
                Err(failure) if is_new || failure.has_begun => {
                    return Err(self.settings.write_error(&failure));
                }
                // The device may have been plugged in again since the last write.
                Err(_) => self.warn_of_loss(cx),
            }
        }
    }

    fn warn_of_loss(&self, cx: &Context) {
        let message = format!("{} was cut off, so the last messages may be lost", self.settings.peer.address);
        cx.warn("write.in_doubt", 1, || Error::new(ErrorKind::Unavailable, "write.in_doubt", message));
    }
}

/// Returns the state of the `kept` connection, and drops it if it has ended. A machine may accept no other until then.
async fn forget_if_ended(kept: &mut Option<Arc<SharedConnection>>) -> ConnectionState {
    let Some(connection) = kept else { return ConnectionState::Closed };
    let state = connection.state().await;
    if state != ConnectionState::Open {
        *kept = None;
    }
    state
}
