//! Nodes of the edge platform.

mod coordination;
mod events;
mod monitoring;
mod resources;
mod sdk_config;
mod sdk_outputs;
mod state;
mod told;
mod unread_failure;
mod update;
mod warming;

pub use coordination::EdgeCoordination;
use kailash_core::{Registry, Result};
pub use monitoring::EdgeMonitoring;
pub use resources::{ResourceAnalyzer, ResourceOptimizer, ResourceScaler};
pub use state::EdgeStateMachine;
pub use told::readable;
pub use warming::EdgeWarming;

/// Adds the types of this family.
///
/// # Errors
/// A name that is taken.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<EdgeCoordination>()?;
    registry.register::<EdgeMonitoring>()?;
    registry.register::<EdgeStateMachine>()?;
    registry.register::<EdgeWarming>()?;
    registry.register::<ResourceAnalyzer>()?;
    registry.register::<ResourceScaler>()?;
    registry.register::<ResourceOptimizer>()
}
