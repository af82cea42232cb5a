//! `ModbusRead` and `ModbusWrite`, over TCP, RTU and ASCII.
//!
//! ```text
//! config, CSV ──> Register ──> ModbusClient ──request──> ModbusLine ──words──> ValueFormat ──> reading
//! ```
//! Nodes with the same address share one connection, and take turns on it.
//!
//! The frames are our own. tokio-modbus restarts the transaction ids with each connection, loses an answer of RTU after
//! a stray byte, does not report a wrong checksum, and lacks ASCII.

mod client;
mod config;
mod envelope;
mod failure;
mod line;
mod pdu;
mod read;
mod register;
mod register_config;
mod requests;
#[cfg(test)]
mod tests;
mod value_format;
mod write;

pub(crate) use self::{line::ModbusLines, read::ModbusRead, write::ModbusWrite};
