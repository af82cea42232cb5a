//! The HTTP API of a host.
//!
//! ```text
//! connection ──> server (connection and header limits) ──> guard (authentication, rate limits) ──> handler ──> host
//! ```

mod app;
mod artifacts;
mod audit;
mod body;
mod caller;
mod cluster;
mod connections;
mod data;
mod device;
mod events;
mod execute;
mod flows;
mod functions;
mod graph;
mod guard;
#[cfg(feature = "sql")]
mod hub;
mod listing;
mod migrations;
mod monitor;
mod nodes;
mod openapi;
mod page;
mod path;
mod placement;
mod problem;
mod rollouts;
mod run_outputs;
mod run_response;
mod run_status;
mod runs;
mod schedules;
mod server;
mod state;
mod streams;
mod system;
#[cfg(feature = "redis")]
mod worker;
mod workflows;

#[cfg(feature = "cli")]
pub(crate) use artifacts::{ContentRange, read_signature, signature_headers};
#[cfg(feature = "cli")]
pub(crate) use device::{ControlSocket, OwnerApi, SocketPath};
pub use server::{Listener, Socket};
