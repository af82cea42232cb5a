//! `S7Read` and `S7Write`, for the PLCs of Siemens with PUT/GET.
//!
//! ```text
//! config, CSV ──> S7Variable ──> S7Client ──job──> S7Connection ──bytes──> S7Format ──> reading
//! ```
//! Nodes with the same address, rack, slot and connection type share one connection, and take turns on it.

mod address;
mod client;
mod config;
mod connection;
mod data_type;
mod failure;
mod message;
mod read;
mod requests;
#[cfg(test)]
mod tests;
mod times;
mod variable;
mod write;

pub(crate) use self::{connection::S7Connections, read::S7Read, write::S7Write};
