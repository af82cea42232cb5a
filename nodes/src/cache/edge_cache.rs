//! [`EdgeCache`]: the cache for Rust code, with hit counts and a file that outlasts the process.

use std::{
    fs::File,
    io::{Read, Write},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kailash_core::{
    Error, FormatVersion, Result, Text, Value,
    exec::{Clock, SystemClock, Timestamp},
};
use kailash_nodes_kit::atomic::AtomicFile;
use serde::{Deserialize, Serialize};

use super::{Cache, CacheSettings, service::too_large};

/// The format of a saved cache. 1.1 adds `verbatim`.
const FORMAT: FormatVersion = FormatVersion::new(1, 1);
/// The deepest value that a file may hold. The JSON reader must still accept it inside the file's own nesting.
const MAX_SAVED_DEPTH: usize = 64;
/// How many times larger than the capacity a file may be. JSON writes a control character in six bytes.
const FILE_BYTES_FACTOR: u64 = 8;

/// A bounded cache with expiry. When it is full, it drops expired entries first, then the least recently used.
pub struct EdgeCache {
    cache: Cache,
    clock: Arc<dyn Clock>,
    settings: CacheSettings,
    default_ttl: Duration,
    hits: AtomicU64,
    misses: AtomicU64,
}

/// The size and the hit counts of an [`EdgeCache`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct EdgeCacheStats {
    /// The number of entries, including expired ones that were not removed yet.
    pub size: usize,
    /// The maximum number of entries.
    pub max_size: usize,
    /// The reads that found a value.
    pub hits: u64,
    /// The reads that found none.
    pub misses: u64,
    /// The percentage of hits; 0 before the first read.
    pub hit_rate: f64,
    /// The time to live of an entry that has none of its own, in seconds.
    pub default_ttl: f64,
}

#[derive(Serialize, Deserialize)]
struct CacheFile {
    format: FormatVersion,
    saved_at: Timestamp,
    /// Least recently used first.
    entries: Vec<SavedCacheEntry>,
}

#[derive(Serialize, Deserialize)]
struct SavedCacheEntry {
    key: Text,
    value: Value,
    /// The remaining time to live when the file was saved.
    ttl_ms: Option<u64>,
    /// The value in MessagePack, if JSON would turn one of its maps into bytes or an array.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    verbatim: Value,
}

#[derive(Deserialize)]
struct CacheFileHeader {
    format: FormatVersion,
}

impl EdgeCache {
    /// The default number of entries.
    pub const DEFAULT_MAX_SIZE: usize = 1000;
    /// The default time to live.
    pub const DEFAULT_TTL: Duration = Duration::from_secs(300);

    /// Creates a cache for `max_size` entries and 64 MiB.
    #[must_use]
    pub fn new(max_size: usize, default_ttl: Duration) -> Self {
        let settings = CacheSettings { max_entries: max_size, ..CacheSettings::default() };
        Self::with_clock(settings, default_ttl, Arc::new(SystemClock::default()))
    }

    /// Creates a cache with the capacity in `settings` that uses `clock` for expiry.
    #[must_use]
    pub fn with_clock(settings: CacheSettings, default_ttl: Duration, clock: Arc<dyn Clock>) -> Self {
        let cache = Cache::with_shared_clock(settings, Arc::clone(&clock));
        Self { cache, clock, settings, default_ttl, hits: AtomicU64::new(0), misses: AtomicU64::new(0) }
    }

    /// Returns the value of `key`. A stored null is `Some`.
    pub fn get(&self, key: &str) -> Option<Value> {
        let value = self.cache.load(&Text::default(), &key.into());
        if value.is_some() { &self.hits } else { &self.misses }.fetch_add(1, Ordering::Relaxed);
        value
    }

    /// Stores `value` for `ttl`, or for the default time.
    ///
    /// # Errors
    /// Kind `Limit`, code `cache.too_large`, if the value exceeds the capacity. The key then has no value.
    pub fn put(&self, key: &str, value: impl Into<Value>, ttl: Option<Duration>) -> Result<()> {
        let value = value.into();
        let ttl = ttl.unwrap_or(self.default_ttl);
        let (mut entries, now) = self.cache.lock();
        let is_stored = entries.set(&Text::default(), &key.into(), value, Some(ttl), now);
        if is_stored { Ok(()) } else { Err(too_large(key)) }
    }

    /// Removes `key`, and returns whether it had a value.
    pub fn delete(&self, key: &str) -> bool {
        let (mut entries, now) = self.cache.lock();
        entries.remove(&Text::default(), &key.into(), now)
    }

    /// Removes all entries, and returns their number.
    pub fn clear(&self) -> usize {
        let (mut entries, now) = self.cache.lock();
        entries.purge_expired(now) + entries.clear(&Text::default(), now)
    }

    /// Removes the expired entries, and returns their number.
    pub fn purge_expired(&self) -> usize {
        let (mut entries, now) = self.cache.lock();
        entries.purge_expired(now)
    }

    /// Returns the size and the hit counts.
    #[must_use]
    pub fn stats(&self) -> EdgeCacheStats {
        let hits = self.hits.load(Ordering::Relaxed);
        let misses = self.misses.load(Ordering::Relaxed);
        EdgeCacheStats {
            size: self.cache.lock().0.size().0,
            max_size: self.settings.max_entries,
            hits,
            misses,
            hit_rate: 100.0 * hits as f64 / (hits + misses).max(1) as f64,
            default_ttl: self.default_ttl.as_secs_f64(),
        }
    }

    /// Replaces the file `path` atomically with the unexpired entries, and returns their number. Only the owner can read
    /// the file. Blocks until it is durable.
    ///
    /// # Errors
    /// The file cannot be written; code `cache.file` for a value that JSON cannot hold. An existing file is unchanged.
    pub fn persist_to_disk(&self, path: impl AsRef<Path>) -> Result<usize> {
        let path = path.as_ref();
        let mut entries: Vec<_> = {
            let (entries, now) = self.cache.lock();
            let saved = entries.fresh_entries(now).map(|(key, value, ttl)| SavedCacheEntry {
                key: key.clone(),
                value: value.clone(),
                ttl_ms: ttl.and_then(|ttl| ttl.as_millis().try_into().ok()),
                verbatim: Value::Null,
            });
            saved.collect()
        };
        let unsavable = |reason: String| {
            Error::invalid("cache.file", format!("cannot save {}: {reason}", path.display()))
                .with_hint("delete that entry first")
        };
        if let Some(SavedCacheEntry { key, .. }) =
            entries.iter().find(|entry| entry.value.is_deeper(MAX_SAVED_DEPTH))
        {
            return Err(unsavable(format!(
                "the value of `{key}` has more than {MAX_SAVED_DEPTH} levels (a fixed limit)"
            )));
        }
        for entry in entries.iter_mut().filter(|entry| changes_in_json(&entry.value)) {
            let encoded =
                rmp_serde::to_vec_named(&entry.value).map_err(|error| unsavable(error.to_string()))?;
            entry.verbatim = Value::bytes(encoded);
        }
        let content = CacheFile { format: FORMAT, saved_at: self.clock.now(), entries };
        let bytes = serde_json::to_vec(&content).map_err(|error| unsavable(error.to_string()))?;
        let mut file = AtomicFile::private(path)?;
        file.write_all(&bytes).map_err(|error| Error::io(path, error))?;
        file.commit().map(|()| content.entries.len())
    }

    /// Adds the entries of a saved cache in their order of use, and returns how many it added. The time since the file
    /// was saved counts towards their expiry. A key that has a value keeps it. Blocks.
    ///
    /// # Errors
    /// The file cannot be read; code `cache.file` if it is damaged or too large; code `format.newer`. The cache is then
    /// unchanged.
    pub fn load_from_disk(&self, path: impl AsRef<Path>) -> Result<usize> {
        let content = self.read(path.as_ref())?;
        let age = self.clock.now().saturating_since(content.saved_at);
        let namespace = Text::default();
        let (mut entries, now) = self.cache.lock();
        let mut added = 0;
        for SavedCacheEntry { key, value, ttl_ms, .. } in content.entries {
            let ttl = ttl_ms.map(|ttl| Duration::from_millis(ttl).saturating_sub(age));
            if ttl != Some(Duration::ZERO) && !entries.contains(&namespace, &key, now) {
                added += usize::from(entries.set(&namespace, &key, value, ttl, now));
            }
        }
        Ok(added)
    }

    fn read(&self, path: &Path) -> Result<CacheFile> {
        let unreadable = |reason: String| {
            Error::invalid("cache.file", format!("cannot load {}: {reason}", path.display()))
                .with_hint("delete the file; the cache fills again")
        };
        let limit = (self.settings.max_bytes as u64).saturating_mul(FILE_BYTES_FACTOR).max(1 << 20);
        let mut bytes = Vec::new();
        let read =
            File::open(path).and_then(|file| file.take(limit.saturating_add(1)).read_to_end(&mut bytes));
        if read.map_err(|error| Error::io(path, error))? as u64 > limit {
            return Err(unreadable(format!("it has more than {limit} bytes; raise `max_bytes`")));
        }
        let damaged = |error: serde_json::Error| unreadable(error.to_string());
        FORMAT.check(serde_json::from_slice::<CacheFileHeader>(&bytes).map_err(damaged)?.format)?;
        let mut content: CacheFile = serde_json::from_slice(&bytes).map_err(damaged)?;
        for entry in &mut content.entries {
            let Some(encoded) = entry.verbatim.as_bytes() else { continue };
            let mut reader = rmp_serde::Deserializer::from_read_ref(&encoded[..]);
            reader.set_max_depth(2 * MAX_SAVED_DEPTH);
            entry.value = Value::deserialize(&mut reader).map_err(|error| unreadable(error.to_string()))?;
        }
        Ok(content)
    }
}

fn changes_in_json(value: &Value) -> bool {
    value.read::<Value>().is_ok_and(|read| read != *value)
}

impl Default for EdgeCache {
    fn default() -> Self {
        Self::new(Self::DEFAULT_MAX_SIZE, Self::DEFAULT_TTL)
    }
}
