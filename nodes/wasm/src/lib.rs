//! The node type `WebAssembly`, and the node policy for everything else that runs in the sandbox.

mod compiler;
mod grants;
mod http;
mod loader;
mod module_cache;
mod node;
mod stage;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub use compiler::{ModuleCompiler, compile_for_parent};
pub use grants::check_grants;
pub use http::http_access;
use kailash_core::{Registry, Result, ServicesBuilder};
use kailash_functions::sandbox::{Sandbox, SandboxSettings};
pub use kailash_nodes_kit::artifacts::NodeArtifacts as ModuleArtifacts;
use kailash_nodes_kit::{files::user_cache_folder, policy::NodePolicy};
pub(crate) use module_cache::ModuleCache;
pub use node::WebAssembly;

/// Returns a sandbox that caches compiled code in `kailash/wasm` of the user's cache directory, for a process without
/// a data folder. The cache holds native code, so it is not used if `policy` lets confined nodes write to it.
#[must_use]
pub fn user_sandbox(policy: &NodePolicy) -> Sandbox {
    let is_protected = |folder: &PathBuf| policy.settings().is_none() || policy.check_write(folder).is_err();
    let cache_folder =
        Some(user_cache_folder().join("wasm")).filter(|folder| folder.is_absolute()).filter(is_protected);
    Sandbox::new(SandboxSettings { cache_folder, ..SandboxSettings::default() })
}

/// Registers the node type of this module.
///
/// # Errors
/// Fails if its name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<WebAssembly>()
}

/// Adds the services that the node types of this family need. Starts nothing.
///
/// # Errors
/// Fails if `services` already has one of them.
#[doc(hidden)]
pub fn add_services(
    services: ServicesBuilder,
    sandbox: Sandbox,
    compiler: ModuleCompiler,
) -> Result<ServicesBuilder> {
    services.with(sandbox)?.with(compiler)?.with(ModuleCache::default())
}
