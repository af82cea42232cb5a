//! Node types that run Python code.
//!
//! A node turns its config into a [`script::Script`]. The pool in [`python`] runs it in a worker process, which Landlock
//! and seccomp confine unless the node is trusted.
//!
//! [`Python`] and [`Program`] work on items, and each of their replicas keeps a process of its own.

mod assignments;
mod async_python_code;
mod data_transformer;
pub mod environment;
mod non_finite;
mod process;
mod program;
pub mod python;
mod python_code;
mod python_node;
pub mod script;
mod sdk;

pub use async_python_code::AsyncPythonCode;
pub use data_transformer::DataTransformer;
use kailash_core::{Registry, Result, ServicesBuilder};
use kailash_nodes_kit::policy::NodePolicy;
pub use process::WatchCode;
pub use program::Program;
pub use python_code::PythonCode;
pub use python_node::{Python, is_code_file};
pub use script::SandboxMode;

/// Registers the code node types.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<PythonCode>()?;
    registry.register::<AsyncPythonCode>()?;
    registry.register_replaceable::<Python>()?;
    registry.register_replaceable::<Program>()?;
    registry.register::<DataTransformer>()
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
pub fn add_services(services: ServicesBuilder, policy: &NodePolicy) -> Result<ServicesBuilder> {
    services.with(python::PythonPool::new(policy.python_settings()))
}
