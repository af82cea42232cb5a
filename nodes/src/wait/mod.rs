//! Nodes that wait without using resources: the run can be suspended meanwhile and survives a restart.

mod delay;
mod signal_wait;

pub use delay::Delay;
use kailash_core::{Registry, Result};
pub use signal_wait::SignalWait;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<Delay>()?;
    registry.register::<SignalWait>()
}
