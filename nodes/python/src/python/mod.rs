//! Runs user Python in a pool of sandboxed `python3` worker processes.
//!
//! [`PythonPool`] dispatches each [`Call`] to one worker. A worker serves one call at a time and is reused. A
//! [`Sandbox::Restricted`] worker is confined by landlock, seccomp and resource limits before it receives any user
//! code.
//!
//! # Isolation boundary
//!
//! The sandbox isolates user code from the host, not calls from each other. Calls that share a worker share its
//! interpreter. Each has fresh globals, but code can deliberately change a module for later calls. Set
//! [`PythonSettings::calls_per_worker`] to 1 if mutually untrusted documents share a pool.

mod call;
mod error;
pub(crate) mod interpreter;
mod pool;
mod protocol;
mod sandbox;
#[cfg(target_os = "linux")]
mod seccomp;
pub(crate) mod supervisor;
#[cfg(test)]
mod tests;
mod watchdog;
pub(crate) mod worker;

pub(crate) use call::CallAnswer;
pub use call::{Call, Mode, Reply, Sandbox};
pub use error::PythonError;
pub use kailash_nodes_kit::python_settings::PythonSettings;
pub use pool::{Preparation, PythonPool};
pub use worker::START_TIMEOUT;
