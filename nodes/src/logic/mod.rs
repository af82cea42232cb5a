//! Nodes for branching, merging, expressions and nested workflows.

mod convergence;
mod expression;
mod for_each;
mod mapping;
mod merge;
mod nested;
mod reject;
mod saga;
mod start_run;
mod switch;
mod workflow;

pub use convergence::ConvergenceChecker;
pub use expression::Expression;
pub use for_each::ForEach;
use kailash_core::{Registry, Result, subflow::Subflow};
#[doc(hidden)]
pub use kailash_nodes_kit::run_launcher::{RunLauncher, RunLauncherSlot, started_workflows};
pub use merge::Merge;
pub use reject::Reject;
pub use saga::SagaCoordinator;
pub use switch::Switch;
pub use workflow::Workflow;

/// Registers the logic node types.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<ConvergenceChecker>()?;
    registry.register::<Expression>()?;
    registry.register::<ForEach>()?;
    registry.register::<Merge>()?;
    registry.register::<Reject>()?;
    registry.register::<SagaCoordinator>()?;
    registry.register_replaceable::<start_run::StartRun>()?;
    registry.register_replaceable::<Subflow>()?;
    registry.register::<Switch>()?;
    registry.register::<Workflow>()
}
