//! The `EdgeMonitoring` node: metrics, health and alerts of edges.

mod node;
mod operations;
#[cfg(test)]
mod tests;

pub use node::EdgeMonitoring;
