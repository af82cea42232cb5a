//! The engines of a sandbox, each with its pool of instances and its linkers.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::{Arc, OnceLock},
};

use kailash_core::{Error, Result};
use wasmtime::{
    Cache, CacheConfig, Config, Enabled, Engine, InstanceAllocationStrategy, Linker, PoolingAllocationConfig,
    component,
};

use super::{SandboxSettings, store::CallState, ticker::EpochTicker};

/// Each instance reserves 4 GiB of address space, which lets compiled code omit bounds checks.
pub(super) const MAX_INSTANCES: u32 = 4096;
pub(super) const MAX_TABLE_ELEMENTS: usize = 100_000;
/// Inline calls use the caller's stack, which has 2 MiB on the threads of Rust and tokio.
const MAX_STACK_BYTES: usize = 512 << 10;
const LARGE_MODULE_BYTES: usize = 256 << 10;

/// The options that wasmtime fixes for a whole engine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct PoolKind {
    /// Counting fuel slows code down, so only functions that set it are compiled with it.
    counts_fuel: bool,
    /// A copy-on-write image holds a file descriptor for each module. Small modules copy their data instead.
    maps_data: bool,
}

impl PoolKind {
    pub(super) fn of(binary: &[u8], counts_fuel: bool) -> Self {
        Self { counts_fuel, maps_data: binary.len() >= LARGE_MODULE_BYTES }
    }
}

pub(super) struct InstancePool {
    pub(super) engine: Engine,
    pub(super) module_linker: OnceLock<Linker<CallState>>,
    pub(super) component_linker: OnceLock<component::Linker<CallState>>,
}

/// Returns the linker in `cell`, which `build` creates at first use.
pub(super) fn linker_in<L>(
    cell: &OnceLock<L>,
    build: impl FnOnce() -> wasmtime::Result<L>,
) -> wasmtime::Result<&L> {
    if let Some(linker) = cell.get() {
        return Ok(linker);
    }
    let linker = build()?;
    Ok(cell.get_or_init(|| linker))
}

/// What a sandbox has started so far.
#[derive(Default)]
pub(super) struct Pools {
    ticker: Option<Arc<EpochTicker>>,
    cache: Option<Cache>,
    by_kind: Vec<(PoolKind, Arc<InstancePool>)>,
}

impl Pools {
    pub(super) fn get(
        &mut self,
        kind: PoolKind,
        settings: &SandboxSettings,
    ) -> Result<(Arc<InstancePool>, Arc<EpochTicker>)> {
        let failed = |reason: String| Error::internal(format!("cannot start the sandbox: {reason}"));
        let ticker = if let Some(ticker) = &self.ticker {
            Arc::clone(ticker)
        } else {
            let ticker =
                EpochTicker::start(settings.max_instances).map_err(|error| failed(error.to_string()))?;
            self.cache = settings.cache_folder.as_deref().and_then(open_cache);
            Arc::clone(self.ticker.insert(Arc::new(ticker)))
        };
        if let Some((_, pool)) = self.by_kind.iter().find(|(own, _)| *own == kind) {
            return Ok((Arc::clone(pool), ticker));
        }
        let engine = new_engine(kind, settings.max_instances, self.cache.clone())
            .map_err(|error| failed(format!("{error:#}")))?;
        ticker.add(&engine);
        let pool = Arc::new(InstancePool {
            engine,
            module_linker: OnceLock::new(),
            component_linker: OnceLock::new(),
        });
        self.by_kind.push((kind, Arc::clone(&pool)));
        Ok((pool, ticker))
    }

    pub(super) fn cache_hits(&self) -> usize {
        self.cache.as_ref().map_or(0, Cache::cache_hits)
    }
}

pub(super) fn open_cache(folder: &Path) -> Option<Cache> {
    let open = || -> wasmtime::Result<Cache> {
        // Compiled code contains the data of its module.
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let mut config = CacheConfig::new();
        config.with_directory(std::path::absolute(folder)?);
        Cache::new(config)
    };
    open().inspect_err(|error| tracing::warn!(?folder, %error, "cannot cache compiled functions")).ok()
}

/// Returns all options that affect compiled code, and thereby its key in the cache.
pub(super) fn engine_config(kind: PoolKind, cache: Option<Cache>) -> Config {
    let mut config = Config::new();
    config
        .cache(cache)
        .epoch_interruption(true)
        .consume_fuel(kind.counts_fuel)
        .memory_init_cow(kind.maps_data)
        .max_wasm_stack(MAX_STACK_BYTES)
        .wasm_memory64(false)
        // Errors have no backtraces, so these tables would only make compiled code larger and slower to load.
        .wasm_backtrace_max_frames(None)
        .generate_address_map(false)
        .debug_symbols(false)
        .native_unwind_info(cfg!(windows));
    config
}

fn new_engine(kind: PoolKind, instances: u32, cache: Option<Cache>) -> wasmtime::Result<Engine> {
    let mut config = engine_config(kind, cache);
    config.allocation_strategy(InstanceAllocationStrategy::Pooling(pooling(instances)));
    Engine::new(&config).or_else(|error| {
        // Many ARM kernels have only 512 GiB of address space.
        tracing::warn!(%error, "cannot reserve the instance pool, so calls are slower; lower `max_instances`");
        Engine::new(config.allocation_strategy(InstanceAllocationStrategy::OnDemand))
    })
}

/// A call counts as one instance for each of its memories, and the other totals cover the largest component. The pool
/// therefore cannot run out before the count of the sandbox does.
fn pooling(instances: u32) -> PoolingAllocationConfig {
    const MEMORIES: u32 = 4;
    const TABLES: u32 = 8;
    const CORE_INSTANCES: u32 = 200;
    // Clearing a page is cheaper than unmapping it and faulting it in again. Without a scan for dirty pages the whole
    // range is cleared, so it must be small.
    let resident_bytes =
        if PoolingAllocationConfig::is_pagemap_scan_available() { 1 << 20 } else { 64 << 10 };
    let mut pool = PoolingAllocationConfig::new();
    pool.total_memories(instances)
        .total_stacks(instances)
        .total_component_instances(instances)
        .total_tables(instances * TABLES)
        .total_core_instances(instances * CORE_INSTANCES)
        .max_memories_per_module(MEMORIES)
        .max_memories_per_component(MEMORIES)
        .max_tables_per_module(TABLES)
        .max_tables_per_component(TABLES)
        .max_core_instances_per_component(CORE_INSTANCES)
        .max_core_instance_size(4 << 20)
        .table_elements(MAX_TABLE_ELEMENTS)
        .max_unused_warm_slots(32)
        .pagemap_scan(Enabled::Auto)
        .linear_memory_keep_resident(resident_bytes)
        .table_keep_resident(64 << 10);
    pool
}
