//! Health checks for the dependencies of a workflow.

mod node;
mod probe;
mod target;

pub use node::HealthCheck;
