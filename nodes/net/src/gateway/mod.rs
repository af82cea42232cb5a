//! The `Gateway` sink, which exposes the items of a flow to people and other programs.
//!
//! ```text
//! camera ──┐              ┌──> web           pages, images and JSON over HTTP
//! lidar  ──┼──> Gateway ──┤
//! TCP    ──┘              └──> custom        any type that implements Interface
//! ```

mod interface;
mod interface_task;
mod node;
mod running;
pub(crate) mod task;
pub(crate) mod tcp;
pub(crate) mod web;

pub use interface::{GatewayInterfaces, Interface};
use kailash_core::{Registry, Result};
pub use node::Gateway;
pub use tcp::TcpFrames;

/// Registers the node types of this module.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<Gateway>()
}
