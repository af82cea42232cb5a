//! Edge platform nodes: coordination, replicated state, monitoring, resources and warming.

mod coordination;
mod events;
mod monitoring;
mod operation_inputs;
mod operation_set;
mod outputs;
mod resources;
mod sdk_config;
mod sdk_outputs;
mod state;
mod unread_failure;
mod update;
mod warming;

pub use coordination::EdgeCoordination;
use kailash_core::{Registry, Result};
pub use monitoring::EdgeMonitoring;
pub use outputs::readable;
pub use resources::{ResourceAnalyzer, ResourceOptimizer, ResourceScaler};
pub use state::EdgeStateMachine;
pub use warming::EdgeWarming;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<EdgeCoordination>()?;
    registry.register::<EdgeMonitoring>()?;
    registry.register::<EdgeStateMachine>()?;
    registry.register::<EdgeWarming>()?;
    registry.register::<ResourceAnalyzer>()?;
    registry.register::<ResourceScaler>()?;
    registry.register::<ResourceOptimizer>()
}
