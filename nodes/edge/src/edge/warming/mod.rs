//! The `EdgeWarming` node: predicts upcoming uses and warms their targets in advance.

mod node;
mod operations;
#[cfg(test)]
mod tests;

pub use node::EdgeWarming;
