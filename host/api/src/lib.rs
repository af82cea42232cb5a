//! The HTTP API of a host.
//!
//! ```text
//! connection ──> server (limits) ──> guard (authentication, audit) ──> route (scope, visibility) ──> handler ──> host
//! ```
//! Each topic declares its routes beside their handlers. `app` lists the topics, and builds the router and the OpenAPI
//! document from them.
//!
//! # Life of a request
//!
//! 1. The host binds its address before it starts any run, so a failed start leaves nothing running.
//! 2. `guard.rs` authenticates the caller and limits its rate. `access.rs` applies the scopes and restrictions of its
//!    key, and `audit.rs` records changes, both as the route declares.
//! 3. The handler calls the host, and answers with a type that the command line also reads.

mod access;
mod admission;
mod app;
pub mod artifacts;
mod audit;
mod body;
mod caller;
pub mod cluster;
pub mod data;
pub mod device;
#[cfg(feature = "sql")]
mod device_gate;
mod draft;
mod events;
mod execute;
pub mod flows;
mod forward;
pub mod functions;
mod guard;
#[cfg(feature = "sql")]
pub mod hub;
mod hub_requests;
pub mod listing;
mod local_users;
mod masking;
pub mod migrations;
pub mod monitor;
mod nodes;
mod openapi;
mod owner;
mod page;
mod path;
pub mod placement;
#[doc(hidden)]
pub mod plant;
mod problem;
pub mod rollouts;
mod route;
mod run_outputs;
pub mod run_response;
mod run_status;
pub mod runs;
pub mod schedules;
mod server;
mod state;
mod streams;
mod submit;
pub mod system;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
#[cfg(feature = "redis")]
mod worker;
pub mod workflows;

pub use artifacts::{ContentRange, read_signature, signature_headers};
use kailash_nodes_kit::server::connections;
pub use owner::{ControlSocket, OwnerApi, SocketPath};
pub use server::{Listener, Socket};
