//! Node types for OPC UA servers.
//!
//! ```text
//! read ── subscription ─┬─ session ─┬─ endpoint ── transport ── frame_check
//! write, browse ────────┘           └─ certificates
//! ```
//! async-opcua speaks the protocol, but never reconnects: after any failure a node starts a new session.

mod browse;
mod certificates;
mod config;
mod endpoint;
mod frame_check;
mod read;
mod readings;
mod session;
mod subscription;
#[cfg(test)]
mod tests;
mod transport;
mod values;
mod variable;
mod write;

use kailash_core::{Registry, Result};

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register_replaceable::<browse::OpcUaBrowse>()?;
    registry.register_replaceable::<read::OpcUaRead>()?;
    registry.register_replaceable::<write::OpcUaWrite>()
}
