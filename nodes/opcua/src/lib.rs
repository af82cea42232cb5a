//! Node types for OPC UA servers.
//!
//! ```text
//! read ── subscription ─┬─ lease ─┬─ sharing ── session ─┬─ endpoint ── transport ── frames, responses ── wire
//! write, browse ────────┘         │                      ├─ certificates ── trust
//!                                 │                      └─ publisher
//!                                 └─ data_types ── structures ── values
//! ```
//! async-opcua builds the requests and secures them, but never reconnects: a lost session is replaced by a new one.
//! What a server sends is decoded here, for the reasons that `transport` gives.

mod batches;
mod browse;
mod certificates;
mod chain;
mod config;
mod data_types;
mod endpoint;
mod faults;
mod frames;
mod lease;
mod publisher;
mod read;
mod read_history;
mod readings;
mod responses;
mod session;
mod sharing;
mod structures;
mod subscription;
#[cfg(test)]
mod tests;
mod transport;
mod trust;
mod values;
mod variable;
mod wire;
mod write;
mod write_target;

use kailash_core::{Registry, Result, ServicesBuilder};

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register_replaceable::<browse::OpcUaBrowse>()?;
    registry.register_replaceable::<read::OpcUaRead>()?;
    registry.register_replaceable::<write::OpcUaWrite>()
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(services: ServicesBuilder) -> Result<ServicesBuilder> {
    services.with(sharing::OpcUaSessions::default())
}
