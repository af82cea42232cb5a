//! Workflows written in Rust: a [`Graph`] whose nodes are connected through [`NodeHandle`]s, and ready defaults.

mod defaults;
mod draft;
mod graph;
mod handle;

pub use defaults::{catalog, runtime};
pub use graph::Graph;
pub use handle::NodeHandle;
