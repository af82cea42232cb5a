//! Edge platform nodes: coordination, replicated state and data, monitoring, resources, warming, placement and migration.

mod affinity;
mod coordination;
mod data;
mod events;
mod migration;
mod monitoring;
mod operation_inputs;
mod operation_set;
mod outputs;
mod reported_failure;
mod resources;
mod sdk_config;
mod sdk_outputs;
mod state;
#[cfg(test)]
mod test_orchestrator;
mod update;
mod warming;

pub use affinity::EdgeAffinity;
pub use coordination::EdgeCoordination;
pub use data::EdgeData;
use kailash_core::{Registry, Result};
pub use migration::EdgeMigration;
pub use monitoring::EdgeMonitoring;
pub use outputs::readable;
use reported_failure::FAILURE_REPORT;
pub use resources::{ResourceAnalyzer, ResourceOptimizer, ResourceScaler};
pub use state::EdgeStateMachine;
pub use warming::EdgeWarming;

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<EdgeAffinity>()?;
    registry.register::<EdgeCoordination>()?;
    registry.register::<EdgeData>()?;
    registry.register::<EdgeMigration>()?;
    registry.register::<EdgeMonitoring>()?;
    registry.register::<EdgeStateMachine>()?;
    registry.register::<EdgeWarming>()?;
    registry.register::<ResourceAnalyzer>()?;
    registry.register::<ResourceScaler>()?;
    registry.register::<ResourceOptimizer>()
}
