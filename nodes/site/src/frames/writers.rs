//! `SerialWriter` and `SocketWriter`: send a message to a machine, which does not confirm it.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Kind, Result, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{
    policy::{MachineAddress, NodePolicy},
    seconds::Seconds,
};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::{io::AsyncWriteExt, net::UdpSocket, sync::Mutex, time::timeout};

use super::{SocketProtocol, device_address, framing::Framing, host_address};
use crate::{
    connection::{ByteStream, Peer, RequestStream},
    machine_write::{WritePolicy, default_max_age},
    serial_port::{PortUse, SerialSettings},
};

const MAX_DATAGRAM_BYTES: usize = 65_507;
/// How long a peer may take no byte.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends messages over a serial port. A `SerialReader` of the same port gets the answers.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SerialWriter {
    /// The port, such as `/dev/ttyUSB0`.
    #[schemars(transform = Role::ControlledMachine { default_port: None })]
    device: String,
    /// The speed, data bits, parity and stop bits, unless a reader has the port [default: 9600 8N1].
    #[serde(default)]
    #[schemars(with = "Option<String>")]
    #[schemars(transform = Role::Data)]
    serial: SerialSettings,
    /// How the end of a message is marked [default: lines].
    framing: Option<Framing>,
    /// Whether a write that may have arrived is repeated. Otherwise it fails, and becomes a dead letter in a flow.
    #[serde(default)]
    idempotent: bool,
    /// The age beyond which an item of a flow fails instead of being written [default: 60s].
    #[serde(default = "default_max_age")]
    max_age: Seconds,
}

/// Sends messages over TCP or UDP, and discards any answer.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SocketWriter {
    /// The receiver, as `HOST:PORT`.
    #[schemars(transform = Role::ControlledMachine { default_port: None })]
    address: String,
    /// The protocol.
    #[serde(default)]
    protocol: SocketProtocol,
    /// How the end of a message is marked [default: lines; over UDP, not at all].
    framing: Option<Framing>,
    /// Whether a write that may have arrived is repeated. Otherwise it fails, and becomes a dead letter in a flow.
    #[serde(default)]
    idempotent: bool,
    /// The age beyond which an item of a flow fails instead of being written [default: 60s].
    #[serde(default = "default_max_age")]
    max_age: Seconds,
}

ports! {
    inputs In {
        MESSAGE as Data: required(
            Kind::Any,
            "The message. Text and bytes are sent as they are, and any other value as JSON.",
        ),
    }
    outputs Out {
        BYTES_WRITTEN: new(Kind::Int, "The number of bytes that the operating system has taken."),
    }
}

fn writer_spec(name: &'static str, summary: &'static str) -> Spec {
    Spec::new(name, "machines", summary).ports(In).ports(Out).effect(Effect::Effectful).host_local()
}

impl SerialWriter {
    fn writer(&self, policy: NodePolicy) -> Result<FrameWriter> {
        let peer = Peer { address: device_address(&self.device)?, serial: self.serial, policy };
        let write_policy = WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age };
        FrameWriter::new(peer, false, self.framing.clone(), write_policy)
    }
}

impl NodeType for SerialWriter {
    fn spec() -> Spec {
        writer_spec("SerialWriter", "Sends a message over a serial port.").with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.writer(NodePolicy::default())?.policy.configure(setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(self.writer(NodePolicy::of(cx.services))?.into_body())
    }
}

impl SocketWriter {
    fn writer(&self, policy: NodePolicy) -> Result<FrameWriter> {
        let address = host_address(&self.address).map_err(|error| error.at("address"))?;
        let peer = Peer { address, serial: SerialSettings::default(), policy };
        let write_policy = WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age };
        FrameWriter::new(peer, self.protocol == SocketProtocol::Udp, self.framing.clone(), write_policy)
    }
}

impl NodeType for SocketWriter {
    fn spec() -> Spec {
        writer_spec("SocketWriter", "Sends a message over TCP or UDP.").with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.writer(NodePolicy::default())?.policy.configure(setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(self.writer(NodePolicy::of(cx.services))?.into_body())
    }
}

struct FrameWriter {
    peer: Peer,
    is_udp: bool,
    framing: Option<Framing>,
    policy: WritePolicy,
    /// Stays open between the items of a flow.
    stream: Mutex<Option<Box<dyn ByteStream>>>,
}

impl FrameWriter {
    fn new(peer: Peer, is_udp: bool, framing: Option<Framing>, policy: WritePolicy) -> Result<Self> {
        peer.policy.check_machine_write(&peer.address)?;
        let framing = framing.or((!is_udp).then_some(Framing::Lines));
        framing.iter().try_for_each(|framing| framing.check(usize::MAX))?;
        Ok(Self { peer, is_udp, framing, policy, stream: Mutex::default() })
    }

    fn into_body(self) -> Body {
        let policy = self.policy;
        let writer = Arc::new(self);
        let checked = Arc::clone(&writer);
        let body = policy.body(move |mut inputs: Inputs, cx: Context| {
            let writer = Arc::clone(&writer);
            async move {
                let frame = writer.frame(&inputs.value(In::MESSAGE)?)?;
                match &writer.peer.address {
                    MachineAddress::Host(host, port) if writer.is_udp => {
                        writer.send_datagram(&frame, host, *port).await?;
                    }
                    _ => writer.write(&frame, &cx).await?,
                }
                Ok(Outputs::one(frame.len()).into())
            }
        });
        // Nothing shows whether a datagram would arrive.
        if checked.is_udp {
            return body;
        }
        body.with_peer_check(move |_| {
            let writer = Arc::clone(&checked);
            async move { writer.check().await }
        })
    }

    /// Checks the kept connection, or opens the one that the next message will use. It sends nothing.
    async fn check(&self) -> Result<()> {
        // A write in progress finds out for itself.
        let Ok(mut kept) = self.stream.try_lock() else { return Ok(()) };
        if let Some(mut stream) = kept.take() {
            let is_open = match &self.peer.address {
                MachineAddress::Device(path) => path.exists(),
                // An empty write finds a closed connection.
                MachineAddress::Host(..) => stream.write(&[]).await.is_ok() && stream.flush().await.is_ok(),
            };
            if is_open {
                *kept = Some(stream);
                return Ok(());
            }
        }

        *kept = Some(self.connect().await?);
        Ok(())
    }

    fn frame(&self, message: &Value) -> Result<Vec<u8>> {
        let content = match message {
            Value::Str(text) => text.as_bytes().to_vec(),
            Value::Bytes(bytes) => bytes.to_vec(),
            other => other.to_json()?.into_bytes(),
        };
        self.framing.as_ref().map_or_else(|| Ok(content.clone()), |framing| framing.wrap(&content))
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

    async fn write(&self, frame: &[u8], cx: &Context) -> Result<()> {
        let mut kept = self.stream.lock().await;
        loop {
            let is_new = kept.is_none();
            let mut stream = match kept.take() {
                Some(stream) => stream,
                None => self.connect().await?,
            };
            let mut rest = frame;
            let written = async {
                while !rest.is_empty() {
                    let count = timeout(WRITE_TIMEOUT, stream.write(rest))
                        .await
                        .map_err(|_| io::ErrorKind::TimedOut)??;
                    rest = rest.get(count..).filter(|_| count > 0).ok_or(io::ErrorKind::WriteZero)?;
                }
                stream.flush().await
            };
            match written.await {
                Ok(()) if cx.flow_start().is_some() => {
                    *kept = Some(stream);
                    return Ok(());
                }
                Ok(()) => {
                    self.close(stream).await;
                    return Ok(());
                }
                Err(error) if rest.len() < frame.len() => {
                    return Err(self.policy.in_doubt(self.peer.unreachable(&error).message()));
                }
                Err(error) if is_new => return Err(self.peer.unreachable(&error)),
                // The peer has closed an idle connection.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
                Err(error) => {
                    let message = format!(
                        "{} was cut off ({}), so the last messages may be lost",
                        self.peer.address,
                        error.kind()
                    );
                    cx.warn("write.in_doubt", 1, || {
                        Error::new(ErrorKind::Unavailable, "write.in_doubt", message)
                    });
                }
            }
        }
    }

    /// Closing a socket with an unread answer would discard the bytes that are not sent yet.
    async fn close(&self, mut stream: Box<dyn ByteStream>) {
        if matches!(self.peer.address, MachineAddress::Host(..)) && stream.shutdown().await.is_ok() {
            drop(timeout(CLOSE_TIMEOUT, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await);
        }
    }

    async fn connect(&self) -> Result<Box<dyn ByteStream>> {
        let stream = self.peer.connect(PortUse::WriteOnly).await?;
        Ok(match self.peer.address {
            // What a port receives is for its reader.
            MachineAddress::Device(_) => stream,
            MachineAddress::Host(..) => Box::new(RequestStream::new(stream, false)),
        })
    }
}
