//! Functions: small bodies of code that a host calls by name, under limits.
//!
//! An [`EdgeFunction`] is a [`FunctionSpec`] with a [`FunctionBody`]. A [`FunctionRuntime`] holds the functions of one
//! host, and counts each call in [`CallMetrics`]. The feature `wasm` adds bodies that run in a WebAssembly sandbox.

mod body;
pub mod errors;
mod function;
mod grants;
mod limits;
mod log;
mod metrics;
mod native;
mod runtime;
#[cfg(feature = "wasm")]
pub mod sandbox;
mod slot;
mod stats;

pub use body::{CallContext, FunctionBody};
pub use function::{EdgeFunction, FunctionSpec};
pub use grants::{FolderGrant, Grants};
pub use limits::Limits;
pub use log::{FunctionLog, LogLine};
pub use metrics::{CallMetrics, InvocationRecord};
pub use runtime::{FunctionRuntime, RuntimeSummary};
pub use slot::{DeployedFunction, Invocation};
pub use stats::CallStats;
