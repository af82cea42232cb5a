//! Nodes that run user code.

mod assignments;
mod async_python_code;
mod data_transformer;
pub(crate) mod environment;
mod non_finite;
pub mod python;
mod python_code;
pub(crate) mod script;
mod sdk;

pub use async_python_code::AsyncPythonCode;
pub use data_transformer::DataTransformer;
use kailash_core::{Registry, Result};
pub use python_code::PythonCode;
pub use script::SandboxMode;

/// Registers the code node types.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<PythonCode>()?;
    registry.register::<AsyncPythonCode>()?;
    registry.register::<DataTransformer>()
}
