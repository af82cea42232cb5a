//! Workflows written in Rust: a [`Graph`] whose nodes are connected through [`NodeHandle`]s, a [`Saga`], and
//! ready defaults.

mod defaults;
mod draft;
mod graph;
mod handle;
mod saga;
mod saga_action;

pub use defaults::{catalog, runtime};
pub use graph::Graph;
pub use handle::NodeHandle;
pub use saga::Saga;
pub use saga_action::{IntoSagaAction, SagaAction};
