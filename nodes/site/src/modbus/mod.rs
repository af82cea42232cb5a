//! `ModbusRead` and `ModbusWrite`, over TCP and RTU.
//!
//! ```text
//! config, CSV ──> Register ──merged──> ReadRequest ──> ModbusLine ──words──> ValueFormat ──> reading
//! ```
//! Nodes with the same address share one connection, and take turns on it.

mod config;
mod line;
mod poller;
mod read;
mod register;
mod requests;
mod table_file;
#[cfg(test)]
mod tests;
mod value_format;
mod write;

pub(crate) use self::{line::ModbusLines, read::ModbusRead, write::ModbusWrite};
