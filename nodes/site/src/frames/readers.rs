//! `SerialReader` and `SocketReader`: sources of the messages that machines send.

use std::{net::SocketAddr, time::Duration};

use kailash_core::{
    Error, Kind, Result,
    node::{Body, BuildContext, Effect, NodeType, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{files::MAX_RECORD_BYTES, policy::NodePolicy, seconds::Seconds};
use kailash_nodes_net::{messaging::PayloadEncoding, senders::Senders};

use super::{
    SocketProtocol,
    connections::FrameConnections,
    device_address,
    framing::Framing,
    host_address,
    listener::Listener,
    receiver::StreamKind,
    source::{FrameFormat, FrameOrigin, SourceSettings},
};
use crate::{connection::Peer, serial_port::SerialSettings};

const DEFAULT_MAX_BYTES: usize = 64 << 10;

/// Declares a config struct that ends with the parameters of both readers. Serde cannot flatten them in, because configs
/// refuse unknown fields.
macro_rules! reader_config {
    ($(#[$meta:meta])* $visibility:vis struct $name:ident { $($fields:tt)* }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        $visibility struct $name {
            $($fields)*
            /// Where a message begins and ends, and its checksum [default: lines; over UDP, with its datagram].
            framing: Option<Framing>,
            /// How a message is decoded. `syslog` also sets the default `framing`.
            #[serde(default)]
            format: FrameFormat,
            /// The character set of messages that are not UTF-8, such as `latin-1`.
            #[schemars(with = "Option<String>")]
            #[schemars(transform = kailash_core::node::Role::Data)]
            encoding: Option<PayloadEncoding>,
            /// The maximum size of a message in bytes, at most 16 MiB [default: 65536]. A longer one fails.
            max_bytes: Option<usize>,
            /// The number of messages after which the node ends.
            max_messages: Option<u64>,
            /// The time after which the node ends.
            duration: Option<Seconds>,
        }

        impl $name {
            fn settings(&self, origin: FrameOrigin) -> Result<SourceSettings> {
                let max_bytes = self.max_bytes.unwrap_or(DEFAULT_MAX_BYTES);
                if !(1..=MAX_RECORD_BYTES).contains(&max_bytes) {
                    let message = format!("`max_bytes` must be from 1 to {MAX_RECORD_BYTES}");
                    return Err(Error::invalid("config.invalid", message).at("max_bytes"));
                }
                let framing = self.framing.clone().unwrap_or_else(|| default_framing(&origin, self.format));
                framing.check(max_bytes)?;
                let Self { format, encoding, max_messages, .. } = *self;
                let duration = self.duration.map(Seconds::duration);
                Ok(SourceSettings { origin, framing, max_bytes, format, encoding, max_messages, duration })
            }
        }
    };
}

fn default_framing(origin: &FrameOrigin, format: FrameFormat) -> Framing {
    match (origin, format) {
        // A datagram ends like a pause.
        (FrameOrigin::Listener(Listener { protocol: SocketProtocol::Udp, .. }), _) => {
            Framing::with_pause(Duration::from_secs(1))
        }
        (_, FrameFormat::Syslog) => Framing::syslog(),
        _ => Framing::lines(),
    }
}

ports! {
    pub(super) outputs Out {
        MESSAGES: new(
            Kind::List,
            "Maps of payload, sender (an IP address or the device) and time (RFC 3339).",
        ).streaming(),
    }
}

fn reader_spec(name: &'static str, summary: &'static str) -> Spec {
    Spec::new(name, "machines", summary).ports(Out).effect(Effect::Idempotent).host_local()
}

fn peer_origin(peer: Peer, kind: StreamKind) -> Result<FrameOrigin> {
    peer.policy.check_machine(&peer.address)?;
    Ok(FrameOrigin::Peer(peer, kind))
}

reader_config! {
    /// Receives messages from a serial port. In a flow, it waits for a device that was unplugged.
    pub(crate) struct SerialReader {
        /// The port, such as `/dev/ttyUSB0`. A name in `/dev/serial/by-id` stays the same when the device returns.
        #[schemars(transform = Role::Machine { default_port: None })]
        device: String,
        /// The speed, data bits, parity and stop bits [default: 9600 8N1].
        #[serde(default)]
        #[schemars(with = "Option<String>")]
        #[schemars(transform = Role::Data)]
        serial: SerialSettings,
    }
}

impl SerialReader {
    fn source(&self, policy: NodePolicy) -> Result<SourceSettings> {
        let peer = Peer { address: device_address(&self.device)?, serial: self.serial, policy };
        self.settings(peer_origin(peer, StreamKind::Serial)?)
    }
}

impl NodeType for SerialReader {
    fn spec() -> Spec {
        reader_spec("SerialReader", "Receives messages from a serial port.").with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.source(NodePolicy::default()).map(drop)
    }

    fn is_endless(&self) -> bool {
        self.max_messages.is_none() && self.duration.is_none()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(self.source(NodePolicy::of(cx.services))?.into_body(FrameConnections::of(cx.services)))
    }
}

reader_config! {
    /// Receives messages over TCP or UDP. It cannot authenticate their senders.
    pub(crate) struct SocketReader {
        /// The address to listen on, such as `0.0.0.0:5514`. Port 0 selects a free port, which is logged.
        #[schemars(transform = Role::Listen)]
        listen: Option<SocketAddr>,
        /// The addresses and networks that may send, such as `10.0.0.7` or `10.0.1.0/24`. Required unless `listen` is a
        /// loopback address.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        senders: Vec<String>,
        /// The protocol to listen with.
        #[serde(default)]
        protocol: SocketProtocol,
        /// In place of `listen`, the `HOST:PORT` of a machine that waits for a client over TCP. The node shares the
        /// connection with each `SocketWriter` of that address, and gets its answers.
        #[schemars(transform = Role::Machine { default_port: None })]
        connect: Option<String>,
        /// Whether a TCP connection may begin within a message, as behind a serial converter. A message that
        /// is arriving at that moment is then discarded. Frames with a start mark do not need this.
        #[serde(default)]
        mid_stream: bool,
    }
}

impl SocketReader {
    fn source(&self, policy: NodePolicy) -> Result<SourceSettings> {
        let kind = if self.mid_stream { StreamKind::TcpMidStream } else { StreamKind::Tcp };
        if self.mid_stream && self.protocol == SocketProtocol::Udp {
            return Err(Error::invalid("config.invalid", "`mid_stream` needs TCP")
                .at("mid_stream")
                .with_hint("over UDP, set `start` in `framing`"));
        }

        self.settings(match (self.listen, &self.connect) {
            (Some(address), None) => {
                let senders = Senders::new(&self.senders, address, "socket.senders")
                    .map_err(|error| error.at("senders"))?;
                policy.check_listen(address)?;
                FrameOrigin::Listener(Listener { address, protocol: self.protocol, kind, senders })
            }
            (None, Some(address)) if self.protocol == SocketProtocol::Tcp && self.senders.is_empty() => {
                let address = host_address(address).map_err(|error| error.at("connect"))?;
                peer_origin(Peer { address, serial: SerialSettings::default(), policy }, kind)?
            }
            _ => {
                let message = "set either `listen`, or `connect` without `senders` and `protocol: udp`";
                return Err(Error::invalid("config.invalid", message));
            }
        })
    }
}

impl NodeType for SocketReader {
    fn spec() -> Spec {
        reader_spec("SocketReader", "Receives messages over TCP or UDP, such as syslog.").with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.source(NodePolicy::default()).map(drop)
    }

    fn is_endless(&self) -> bool {
        self.max_messages.is_none() && self.duration.is_none()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(self.source(NodePolicy::of(cx.services))?.into_body(FrameConnections::of(cx.services)))
    }
}
