//! The `EdgeStateMachine` node: state that is replicated across the cluster.

mod lifecycle;
mod locks;
mod machine;
mod operations;
mod outputs;
#[cfg(test)]
mod tests;

pub use machine::EdgeStateMachine;
