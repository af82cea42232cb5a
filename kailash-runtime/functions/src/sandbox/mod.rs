//! Runs untrusted WebAssembly functions, each call in a fresh instance. See `guides/webassembly.md`.

mod call;
mod component;
mod core_module;
mod function;
mod http;
mod pool;
mod store;
mod ticker;
mod wasi;

use std::{
    borrow::Cow,
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Result, locks::MutexExt};
use wasmtime::{Engine, Module, component::Component};

use self::{
    component::LinkedComponent,
    core_module::LinkedModule,
    function::{Code, LoadedFunction},
    pool::{PoolKind, Pools},
};
pub use self::{
    function::WasmFunction,
    http::{HttpAccess, HttpRequest, HttpResponse},
};
use crate::{FunctionSpec, errors};

/// After a write, wasmtime trims its cache on a thread that cannot be joined. It gets this long before an exit.
const CACHE_CLEANUP_TIME: Duration = Duration::from_millis(50);

/// The limits that all functions of a [`Sandbox`] share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxSettings {
    /// Where compiled code is cached. The sandbox executes these files, so untrusted users must not write there.
    pub cache_folder: Option<PathBuf>,
    /// The most concurrent calls of all functions together.
    pub max_instances: u32,
    /// The highest `memory_mb` that a function may set.
    pub max_memory_mb: u32,
    /// The largest module, in MiB.
    pub max_module_mb: u32,
}

impl Default for SandboxSettings {
    fn default() -> Self {
        Self { cache_folder: None, max_instances: 256, max_memory_mb: 1024, max_module_mb: 64 }
    }
}

/// Compiles functions and holds the pool of their instances. Clones share the pool.
///
/// It reserves nothing and starts no thread before the first [`load`](Self::load).
#[derive(Clone, Default)]
pub struct Sandbox {
    settings: Arc<SandboxSettings>,
    pools: Arc<Mutex<Pools>>,
}

impl fmt::Debug for Sandbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sandbox").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl Sandbox {
    /// Creates a sandbox.
    #[must_use]
    pub fn new(settings: SandboxSettings) -> Self {
        Self { settings: Arc::new(settings), pools: Arc::default() }
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &SandboxSettings {
        &self.settings
    }

    /// Returns how many loads have found their compiled code in the cache folder.
    #[must_use]
    pub fn cache_hits(&self) -> usize {
        self.pools.locked().cache_hits()
    }

    /// Compiles and links a core module or a component, binary or text. It runs none of its code.
    ///
    /// This blocks. A module that is not in the cache is compiled in this process, without limits of memory and time.
    /// Without `http`, every request fails.
    ///
    /// # Errors
    /// `function.invalid` if `spec` is invalid or exceeds the settings, `function.invalid_module` if the code is
    /// malformed or has another interface, and `function.memory_limit` if its initial memory exceeds `memory_mb`.
    pub fn load(
        &self,
        code: &[u8],
        spec: &FunctionSpec,
        http: Option<Arc<dyn HttpAccess>>,
    ) -> Result<WasmFunction> {
        self.check(code, spec)?;
        let invalid = |reason: String| errors::invalid_module(&spec.id, printable(reason.as_bytes()));
        let binary = to_binary(code).map_err(|error| invalid(error.to_string()))?;
        let kind = PoolKind::of(&binary, spec.fuel.is_some());
        let (pool, ticker) = self.pools.locked().get(kind, &self.settings)?;
        let code = if is_component(&binary) {
            LinkedComponent::new(&pool, &binary).map(|(code, needs)| (Code::Component(code), needs))
        } else {
            LinkedModule::new(&pool, &binary).map(|(code, needs)| (Code::Module(code), needs))
        };
        let (code, needs) = code.map_err(|error| invalid(format!("{error:#}")))?;
        let max_bytes = spec.limits().memory_bytes;
        if needs.initial_pages.saturating_mul(1 << 16) > max_bytes {
            return Err(errors::memory_limit(&spec.id, max_bytes));
        }
        LoadedFunction::new(code, needs, spec, http, pool.engine.clone(), ticker)
            .map(WasmFunction::from_loaded)
    }

    /// Makes the checks of [`load`](Self::load) that need no compilation.
    ///
    /// # Errors
    /// `function.invalid` if `spec` is invalid or exceeds the settings, and `function.invalid_module` if `code` is
    /// too large.
    pub fn check(&self, code: &[u8], spec: &FunctionSpec) -> Result<()> {
        let SandboxSettings { max_instances, max_memory_mb, max_module_mb, .. } = *self.settings;
        spec.validate()?;
        if !(1..=pool::MAX_INSTANCES).contains(&max_instances) {
            let reason = format!(
                "`max_instances` of the sandbox is {max_instances}; set it from 1 to {}",
                pool::MAX_INSTANCES
            );
            return Err(errors::invalid(&spec.id, reason));
        }
        if spec.memory_mb > max_memory_mb {
            let reason = format!("`memory_mb` is {}, and the sandbox allows {max_memory_mb}", spec.memory_mb);
            return Err(errors::invalid(&spec.id, reason).with_hint("lower it, or raise `max_memory_mb`"));
        }
        if code.len() as u64 > u64::from(max_module_mb) << 20 {
            let reason = format!("it has {} bytes, and the sandbox allows {max_module_mb} MiB", code.len());
            return Err(
                errors::invalid_module(&spec.id, reason).with_hint("strip it, or raise `max_module_mb`")
            );
        }
        match spec.grants.folders.iter().find(|folder| !folder.path.is_dir()) {
            Some(folder) => {
                let reason = format!("the granted path {:?} is not a folder", folder.path);
                Err(errors::invalid(&spec.id, reason).with_hint("create it, or remove the grant"))
            }
            None => Ok(()),
        }
    }
}

/// Compiles `code` for the sandbox of another process, which has the same `cache_folder`. Reserves no instances.
///
/// # Errors
/// The reason why the code is not valid.
pub fn fill_cache(code: &[u8], counts_fuel: bool, cache_folder: Option<&Path>) -> Result<(), String> {
    let cache = cache_folder.and_then(pool::open_cache);
    let compile = || -> wasmtime::Result<()> {
        let binary = to_binary(code)?;
        let engine = Engine::new(&pool::engine_config(PoolKind::of(&binary, counts_fuel), cache.clone()))?;
        if is_component(&binary) {
            Component::from_binary(&engine, &binary).map(drop)
        } else {
            Module::from_binary(&engine, &binary).map(drop)
        }
    };
    compile().map_err(|error| printable(format!("{error:#}").as_bytes()))?;
    if cache.as_ref().is_some_and(|cache| cache.cache_hits() == 0) {
        std::thread::park_timeout(CACHE_CLEANUP_TIME);
    }
    Ok(())
}

fn to_binary(code: &[u8]) -> wat::Result<Cow<'_, [u8]>> {
    wat::parse_bytes(code.strip_prefix("\u{feff}".as_bytes()).unwrap_or(code))
}

/// Reads the layer field of the header.
fn is_component(binary: &[u8]) -> bool {
    binary.get(6..8) == Some(&[1, 0])
}

/// Makes text from a guest fit for an error message: one line of limited length.
fn printable(text: &[u8]) -> String {
    const MAX_BYTES: usize = 2048;
    let text = String::from_utf8_lossy(&text[..text.len().min(MAX_BYTES)]);
    text.replace(char::is_control, " ").trim_end().to_owned()
}
