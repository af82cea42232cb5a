//! The baseline: the same call on wasmtime alone, with a fresh pooled instance and no limits.

use std::path::Path;

use kailash_core::Value;
use wasmtime::{
    Cache, CacheConfig, Config, Enabled, Engine, InstanceAllocationStrategy, InstancePre, Linker, Module,
    PoolingAllocationConfig, Result, Store, format_err,
};

/// `scan` selects how a memory is reset: by its dirty pages, or as a whole.
pub(crate) fn engine(scan: Enabled, cache_folder: Option<&Path>) -> Result<Engine> {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_memories(256)
        .linear_memory_keep_resident(1 << 20)
        .table_keep_resident(64 << 10)
        .pagemap_scan(scan);
    let mut config = Config::new();
    config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool));
    if let Some(folder) = cache_folder {
        let mut cache = CacheConfig::new();
        cache.with_directory(folder);
        config.cache(Some(Cache::new(cache)?));
    }
    Engine::new(&config)
}

pub(crate) fn load(engine: &Engine, binary: &[u8]) -> Result<InstancePre<()>> {
    Linker::new(engine).instantiate_pre(&Module::from_binary(engine, binary)?)
}

pub(crate) fn call(linked: &InstancePre<()>, input: &Value) -> Result<Value> {
    let input = input.to_json()?;
    let length = u32::try_from(input.len())?;
    let mut store = Store::new(linked.module().engine(), ());
    let instance = linked.instantiate(&mut store)?;
    let memory = instance.get_memory(&mut store, "memory").ok_or_else(|| format_err!("no memory"))?;
    let pointer = instance.get_typed_func::<u32, u32>(&mut store, "alloc")?.call(&mut store, length)?;
    memory.write(&mut store, pointer as usize, input.as_bytes())?;
    let packed = instance
        .get_typed_func::<(u32, u32), u64>(&mut store, "call")?
        .call(&mut store, (pointer, length))?;
    Ok(Value::from_json_slice(&memory.data(&store)[(packed >> 32) as usize..][..packed as u32 as usize])?)
}
