//! The compiled modules of a process, which all plans share.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, OnceLock},
    time::Instant,
};

use kailash_core::{ErrorKind, Result, locks::MutexExt};
use kailash_functions::sandbox::WasmFunction;

/// Beyond this number, the module that was requested least recently is dropped. Streams retain the one that they use.
const MAX_MODULES: usize = 256;

/// The service that maps the fingerprint of some code and its spec to the compiled module.
#[derive(Clone, Default)]
pub(crate) struct ModuleCache(Arc<Mutex<HashMap<blake3::Hash, UsedSlot>>>);

struct UsedSlot {
    slot: Arc<ModuleSlot>,
    last_use: Instant,
}

impl ModuleCache {
    pub(super) fn slot(&self, fingerprint: blake3::Hash) -> Arc<ModuleSlot> {
        let mut slots = self.0.locked();
        if slots.len() >= MAX_MODULES
            && !slots.contains_key(&fingerprint)
            && let Some(oldest) = slots.iter().min_by_key(|(_, used)| used.last_use).map(|(key, _)| *key)
        {
            slots.remove(&oldest);
        }
        let last_use = Instant::now();
        let used = slots.entry(fingerprint).or_insert_with(|| UsedSlot { slot: Arc::default(), last_use });
        used.last_use = last_use;
        Arc::clone(&used.slot)
    }
}

/// A module that is compiled once, however many runs need it at the same time.
#[derive(Default)]
pub(super) struct ModuleSlot {
    compiled: OnceLock<Result<WasmFunction>>,
    /// A loading thread cannot be cancelled, so it owns the guard: the next run does not start a second one.
    pub(super) compiling: Arc<tokio::sync::Mutex<()>>,
}

impl ModuleSlot {
    pub(super) fn get(&self) -> Option<Result<WasmFunction>> {
        self.compiled.get().cloned()
    }

    /// Stores the result of a compilation, unless it is an error that another attempt may not have.
    pub(super) fn store(&self, result: Result<WasmFunction>) -> Result<WasmFunction> {
        match result {
            Err(error) if !matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Limit) => Err(error),
            result => self.compiled.get_or_init(|| result).clone(),
        }
    }
}
