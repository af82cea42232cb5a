//! The catalog and the runtime that a program gets without any setup.

use kailash_core::{Registry, Result};
use kailash_runtime::LocalRuntime;

/// Returns a registry of all built-in node types, to which a program can add its own.
#[must_use]
pub fn catalog() -> Registry {
    kailash_nodes::catalog()
}

/// Returns a local runtime with the services of the built-in node types. File paths are relative to the working
/// directory.
///
/// Create it once and clone it: its runs share plans, connection pools and caches.
///
/// # Errors
/// None at present.
pub fn runtime() -> Result<LocalRuntime> {
    Ok(LocalRuntime::new(kailash_nodes::default_services()?))
}
