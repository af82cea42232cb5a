//! Nodes that wait without using resources: the run can be suspended meanwhile and survives a restart.

mod delay;
mod signal_link;
mod signal_wait;

pub use delay::Delay;
use kailash_core::{Registry, Result};
#[doc(hidden)]
pub use kailash_nodes_kit::signal_link::{LinkHost, LinkHostSlot, LinkKey, Question};
pub use signal_wait::SignalWait;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<Delay>()?;
    registry.register_replaceable::<signal_link::SignalLink>()?;
    registry.register::<SignalWait>()
}
