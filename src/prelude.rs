//! The names that most programs need: `use kailash::prelude::*;`.
//!
//! `Result` is that of Kailash. Its second parameter has a default, so `Result<T, E>` keeps its usual meaning.

#[cfg(feature = "parallel")]
pub use crate::ParallelRuntime;
#[cfg(feature = "cluster")]
pub use crate::host::Host;
pub use crate::{
    AsItem, Error, ErrorKind, FlowRuntime, Graph, LocalRuntime, Map, NodeResult, Params, Registry, Result,
    Results, Runtime, Saga, Settings, System, Value, Workflow, WorkflowBuilder, catalog, services_in, tokio,
    value,
};
