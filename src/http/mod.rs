//! The HTTP API of a host.
//!
//! ```text
//! connection ──> server (limits) ──> guard (authentication, audit) ──> route (scope, visibility) ──> handler ──> host
//! ```
//! Each topic declares its routes beside their handlers. `app` lists the topics, and builds the router and the OpenAPI
//! document from them.

mod access;
mod admission;
mod app;
pub(crate) mod artifacts;
mod audit;
mod body;
mod caller;
pub(crate) mod cluster;
pub(crate) mod data;
pub(crate) mod device;
#[cfg(feature = "sql")]
mod device_gate;
mod events;
mod execute;
pub(crate) mod flows;
pub(crate) mod functions;
mod guard;
#[cfg(feature = "sql")]
pub(crate) mod hub;
pub(crate) mod listing;
mod masking;
pub(crate) mod migrations;
pub(crate) mod monitor;
mod nodes;
mod openapi;
#[cfg(feature = "cli")]
mod owner;
mod page;
mod path;
pub(crate) mod placement;
mod problem;
pub(crate) mod rollouts;
mod route;
mod run_outputs;
pub(crate) mod run_response;
mod run_status;
pub(crate) mod runs;
pub(crate) mod schedules;
mod server;
mod state;
mod streams;
mod submit;
mod system;
#[cfg(feature = "redis")]
mod worker;
mod workflows;

#[cfg(feature = "cli")]
pub(crate) use artifacts::{ContentRange, read_signature, signature_headers};
use kailash_nodes_kit::server::connections;
#[cfg(feature = "cli")]
pub(crate) use owner::{ControlSocket, OwnerApi, SocketPath};
pub use server::{Listener, Socket};
