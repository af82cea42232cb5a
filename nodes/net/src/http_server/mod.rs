//! The nodes `HTTPRequests` and `HTTPReply`, with which a flow serves HTTP requests.
//!
//! ```text
//! caller ──GET, POST ..──> HTTPRequests ──item──> the nodes between ──item──> HTTPReply
//!    ^                          ^                                                 │
//!    └──────────response────────┴──────POST to the item's `reply_to`──────────────┘
//! ```
//! The metadata of an item holds its reply URL, so each node can run in a separate process.

mod content;
mod form;
mod listener;
mod pending;
mod reply;
mod requests;
mod routes;
mod signature;
#[cfg(test)]
mod tests;

use kailash_core::{Registry, Result};
pub use reply::HttpReply;
pub use requests::HttpRequests;

/// The metadata key that holds the reply URL of an item.
const REPLY_TO: &str = "reply_to";

/// Registers the node types of this module.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<HttpRequests>()?;
    registry.register::<HttpReply>()
}
