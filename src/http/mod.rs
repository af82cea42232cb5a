//! The HTTP API of a host.
//!
//! ```text
//! connection ──(server: limits of connections, heads)──> guard (who, how much) ──> handler ──> host
//! ```

mod answer;
mod app;
mod audit;
mod body;
mod caller;
mod cluster;
mod connections;
mod events;
mod execute;
mod flows;
mod graph;
mod guard;
mod monitor;
mod nodes;
mod openapi;
mod page;
mod path;
mod problem;
mod runs;
mod server;
mod streams;
mod system;
#[cfg(feature = "redis")]
mod worker;
mod workflows;

pub use server::{Listener, Socket};
