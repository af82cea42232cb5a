//! The `EdgeMigration` node: plans, runs and reports migrations of workloads between the hosts of a cluster.

mod metrics;
mod node;
mod operations;
mod reports;
#[cfg(test)]
mod tests;

pub use node::EdgeMigration;
