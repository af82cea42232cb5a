//! `SerialWriter` and `SocketWriter`: send a message to a machine, which does not confirm it.

use std::sync::Arc;

use kailash_core::{
    Kind, Result,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{policy::NodePolicy, seconds::Seconds};
use kailash_nodes_net::messaging::PayloadEncoding;
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    SocketProtocol,
    connections::FrameConnections,
    device_address,
    frame_writer::{FrameWriter, WriterSettings},
    framing::Framing,
    host_address,
};
use crate::{
    connection::Peer,
    machine_write::{WritePolicy, default_max_age},
    serial_port::SerialSettings,
};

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
    /// The marks and the checksum around a message [default: lines].
    framing: Option<Framing>,
    /// The character set in which text is sent, such as `latin-1`, where `"\xAA"` is one byte [default: UTF-8].
    #[schemars(with = "Option<String>")]
    #[schemars(transform = Role::Data)]
    encoding: Option<PayloadEncoding>,
    /// Whether a write that may have arrived is repeated. Otherwise it fails, and becomes a dead letter in a flow.
    #[serde(default)]
    idempotent: bool,
    /// The age beyond which an item of a flow fails instead of being written [default: 60s].
    #[serde(default = "default_max_age")]
    max_age: Seconds,
}

/// Sends messages over TCP or UDP. Over TCP, a `SocketReader` that connects to the same address gets the answers.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SocketWriter {
    /// The receiver, as `HOST:PORT`.
    #[schemars(transform = Role::ControlledMachine { default_port: None })]
    address: String,
    /// The protocol.
    #[serde(default)]
    protocol: SocketProtocol,
    /// The marks and the checksum around a message [default: lines; over UDP, not at all].
    framing: Option<Framing>,
    /// The character set in which text is sent, such as `latin-1`, where `"\xAA"` is one byte [default: UTF-8].
    #[schemars(with = "Option<String>")]
    #[schemars(transform = Role::Data)]
    encoding: Option<PayloadEncoding>,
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
            "The message. Bytes are sent as they are, text in `encoding`, and any other value as JSON.",
        ),
    }
    outputs Out {
        BYTES_WRITTEN: new(Kind::Int, "The number of bytes that the operating system has taken."),
    }
}

fn writer_spec(name: &'static str, summary: &'static str) -> Spec {
    Spec::new(name, "machines", summary).ports(In).ports(Out).effect(Effect::Effectful).host_local()
}

fn writer_body(settings: WriterSettings, cx: &BuildContext<'_>) -> Body {
    let WriterSettings { policy, is_udp, .. } = settings;
    let writer = Arc::new(FrameWriter::new(settings, FrameConnections::of(cx.services)));
    let checked = Arc::clone(&writer);
    let body = policy.body(move |mut inputs: Inputs, cx: Context| {
        let writer = Arc::clone(&writer);
        async move {
            let bytes_written = writer.write(&inputs.value(In::MESSAGE)?, &cx).await?;
            Ok(Outputs::one(bytes_written).into())
        }
    });

    // Nothing shows whether a datagram would arrive.
    if is_udp {
        return body;
    }
    body.with_peer_check(move |cx| {
        let writer = Arc::clone(&checked);
        async move { writer.check(&cx).await }
    })
}

impl SerialWriter {
    fn settings(&self, policy: NodePolicy) -> Result<WriterSettings> {
        let peer = Peer { address: device_address(&self.device)?, serial: self.serial, policy };
        let write_policy = WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age };
        WriterSettings::new(peer, false, self.framing.clone(), self.encoding, write_policy)
    }
}

impl NodeType for SerialWriter {
    fn spec() -> Spec {
        writer_spec("SerialWriter", "Sends a message over a serial port.").with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.settings(NodePolicy::default())?.policy.configure(setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(writer_body(self.settings(NodePolicy::of(cx.services))?, cx))
    }
}

impl SocketWriter {
    fn settings(&self, policy: NodePolicy) -> Result<WriterSettings> {
        let address = host_address(&self.address).map_err(|error| error.at("address"))?;
        let peer = Peer { address, serial: SerialSettings::default(), policy };
        let write_policy = WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age };
        let is_udp = self.protocol == SocketProtocol::Udp;
        WriterSettings::new(peer, is_udp, self.framing.clone(), self.encoding, write_policy)
    }
}

impl NodeType for SocketWriter {
    fn spec() -> Spec {
        writer_spec("SocketWriter", "Sends a message over TCP or UDP.").with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.settings(NodePolicy::default())?.policy.configure(setup)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        Ok(writer_body(self.settings(NodePolicy::of(cx.services))?, cx))
    }
}
