//! Node types for the machines of a site: Modbus, Siemens S7, serial lines, TCP and UDP.
//!
//! ```text
//! machine_read ── poller ──┬── machine ──┬── modbus ──┬── connection ── serial port, or TCP
//! point_writer ────────────┘             └── s7 ──────┤
//!                                            frames ──┘
//! ```
//! Bytes from a machine are untrusted. Every write goes through `machine_write`.

pub mod connection;
mod frames;
mod machine;
mod machine_read;
pub mod machine_write;
mod modbus;
mod number_format;
mod point_list;
mod point_writer;
mod poller;
pub mod reading;
mod s7;
mod serial_port;
mod shared_lines;
mod shared_parameters;
mod table_file;
#[cfg(test)]
mod testing;

use kailash_core::{Registry, Result, ServicesBuilder};

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register_replaceable::<modbus::ModbusRead>()?;
    registry.register_replaceable::<modbus::ModbusWrite>()?;
    registry.register_replaceable::<s7::S7Read>()?;
    registry.register_replaceable::<s7::S7Write>()?;
    registry.register_replaceable::<frames::SerialReader>()?;
    registry.register_replaceable::<frames::SerialWriter>()?;
    registry.register_replaceable::<frames::SocketReader>()?;
    registry.register_replaceable::<frames::SocketWriter>()
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(services: ServicesBuilder) -> Result<ServicesBuilder> {
    let services = services.with(frames::FrameConnections::default())?;
    services.with(modbus::ModbusLines::default())?.with(s7::S7Connections::default())
}
