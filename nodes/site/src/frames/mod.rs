//! Messages over serial lines, TCP and UDP.
//!
//! ```text
//! FrameWriter ──> port or socket ──> Audience ──for each reader──> FrameSplitter ──[ queue ]──> FrameSource ──> item
//! ```
//! A task reads each connection while the flow is busy, so that it sees the pauses between frames.

mod audience;
mod connections;
mod frame_writer;
mod framing;
mod listener;
mod readers;
mod receiver;
mod shared_connection;
mod source;
mod syslog;
#[cfg(test)]
mod tests;
mod writers;

use kailash_core::{Error, Result};
use kailash_nodes_kit::policy::MachineAddress;

pub(crate) use self::{
    connections::FrameConnections,
    readers::{SerialReader, SocketReader},
    writers::{SerialWriter, SocketWriter},
};

/// The protocol of a socket.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
enum SocketProtocol {
    #[default]
    Tcp,
    Udp,
}

fn device_address(text: &str) -> Result<MachineAddress> {
    MachineAddress::parse(text, None)
        .ok()
        .filter(|address| matches!(address, MachineAddress::Device(_)))
        .ok_or_else(|| {
            Error::invalid("machine.address", format!("`{text}` is not the absolute path of a serial port"))
                .at("device")
                .with_hint("`kailash probe serial` lists the ports")
        })
}

fn host_address(text: &str) -> Result<MachineAddress> {
    match MachineAddress::parse(text, None)? {
        MachineAddress::Device(_) => {
            Err(Error::invalid("machine.address", format!("`{text}` is a file, not `HOST:PORT`"))
                .with_hint("use SerialReader or SerialWriter"))
        }
        // The scheme would not choose the protocol.
        _ if text.contains("://") => Err(Error::invalid("machine.address", "the address has a scheme")
            .with_hint("write `HOST:PORT`, and set `protocol`")),
        host => Ok(host),
    }
}
