//! Estimates the memory of values, for the limits of runs, cycles and streams.
//!
//! Values share their contents, so there are two measures. [`Size`] counts a shared part once per occurrence, as a
//! journal or a JSON response writes it. [`memory_of`] counts it once, as the process holds it.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Weak},
};

use super::{Map, Numbers, Value};
use crate::{Error, ErrorKind, Retry};

/// The default memory limit for the values of one run: 16 GiB.
pub const DEFAULT_MAX_VALUE_BYTES: u64 = 16 << 30;

/// The size of a value itself, excluding its heap data.
const SLOT_BYTES: u64 = size_of::<Value>() as u64;
/// The longest string that needs no allocation.
const MAX_INLINE_TEXT_BYTES: usize = 15;
/// Rows share their keys, so only the bytes of a key beyond this length count.
const SHARED_KEY_BYTES: usize = 64;
/// The minimum size of a string or buffer for which sharing is detected.
const LARGE_BUFFER_BYTES: u64 = 256;
/// The minimum number of values in a list or map that a [`SizeCache`] stores: for the measured value, and for a nested
/// one.
const MIN_CACHED_ROOT_VALUES: u64 = 32;
const MIN_CACHED_NESTED_VALUES: u64 = 1024;

/// The size of a value, counting every shared part once per occurrence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Size {
    /// The estimated bytes.
    pub bytes: u64,
    /// The number of values, including the measured one.
    pub values: u64,
    /// The nesting depth of lists and maps.
    pub depth: usize,
}

impl Size {
    /// The maximum depth that is measured. A deeper value reports one level more.
    pub const MAX_DEPTH: usize = 512;

    /// Measures `value`. Measuring stops soon after `max_bytes`, which bounds its time.
    #[must_use]
    pub fn of(value: &Value, max_bytes: u64) -> Self {
        SizeVisitor { max_bytes, bytes: 0, values: 0, reused: 0, cache: None }.measure(value)
    }

    /// Returns the bytes of a map that has the keys of `map` and only null values.
    pub(crate) fn of_nulls(map: &Map) -> u64 {
        SLOT_BYTES + map_bytes(map) + SLOT_BYTES * map.len() as u64
    }

    /// Returns the heap bytes of a string of `length` bytes.
    #[inline]
    pub(crate) fn of_text(length: usize) -> u64 {
        if length > MAX_INLINE_TEXT_BYTES { 16 + length as u64 } else { 0 }
    }

    /// Returns a limit as a message states it.
    pub(crate) fn describe_limit(max_bytes: u64) -> String {
        match max_bytes % (1 << 20) {
            0 => format!("{} MiB", max_bytes >> 20),
            _ => format!("{max_bytes} bytes"),
        }
    }

    /// Returns the error for a run whose values exceed `max_bytes`. `subject` names them, such as "the joined rows".
    #[must_use]
    pub fn exceeded(subject: &str, max_bytes: u64) -> Error {
        let limit = Self::describe_limit(max_bytes);
        let message = format!("{subject} would take more than {limit}, the limit for the values of one run");
        Error::new(ErrorKind::Limit, "value.memory", message).with_retry(Retry::Never).with_hint(
            "pass large data as a stream (`stream: true`) that ends in a writer, or raise the limit: \
             `--max-value-bytes` of `kailash run`, `runs.max_value_bytes` of a host",
        )
    }
}

/// Caches the sizes of large lists and maps, so that passing one to the next node needs no second traversal.
#[derive(Debug, Default)]
pub struct SizeCache {
    entries: HashMap<usize, (CacheAnchor, Size)>,
    /// The number of entries at which the entries of dropped values are evicted.
    prune_at: usize,
}

/// A weak reference that prevents reuse of the address of a list or map, without keeping its contents alive.
#[derive(Debug)]
enum CacheAnchor {
    List(Weak<Vec<Value>>),
    Map(Weak<Map>),
}

impl SizeCache {
    /// Returns the size of `value`, as [`Size::of`] does, and how many of its bytes were not measured before.
    pub fn measure(&mut self, value: &Value, max_bytes: u64) -> (Size, u64) {
        let mut visitor = SizeVisitor { max_bytes, bytes: 0, values: 0, reused: 0, cache: Some(self) };
        let size = visitor.measure(value);
        (size, size.bytes.saturating_sub(visitor.reused))
    }

    /// Evicts the size of `value`, so that it counts as new the next time.
    pub fn forget(&mut self, value: &Value) {
        if let Some(address) = anchored_address(value) {
            self.entries.remove(&address);
        }
    }

    fn insert(&mut self, value: &Value, size: Size) {
        let (address, anchor) = match value {
            Value::List(items) => (Arc::as_ptr(items).addr(), CacheAnchor::List(Arc::downgrade(items))),
            Value::Map(map) => (Arc::as_ptr(map).addr(), CacheAnchor::Map(Arc::downgrade(map))),
            _ => return,
        };
        if self.entries.len() >= self.prune_at {
            self.entries.retain(|_, (anchor, _)| match anchor {
                CacheAnchor::List(list) => list.strong_count() > 0,
                CacheAnchor::Map(map) => map.strong_count() > 0,
            });
            self.prune_at = (2 * self.entries.len()).max(64);
        }
        self.entries.insert(address, (anchor, size));
    }
}

/// Returns the address of a list or map that may be in a cache. Most are not, and need no lookup.
fn anchored_address(value: &Value) -> Option<usize> {
    match value {
        Value::List(items) if Arc::weak_count(items) > 0 => Some(Arc::as_ptr(items).addr()),
        Value::Map(map) if Arc::weak_count(map) > 0 => Some(Arc::as_ptr(map).addr()),
        _ => None,
    }
}

struct SizeVisitor<'c> {
    max_bytes: u64,
    bytes: u64,
    values: u64,
    /// The bytes that came from the cache.
    reused: u64,
    cache: Option<&'c mut SizeCache>,
}

impl SizeVisitor<'_> {
    fn measure(&mut self, value: &Value) -> Size {
        let depth = self.visit(value, 0);
        Size { bytes: self.bytes, values: self.values, depth }
    }

    /// Adds `value`, which is nested in `level` lists and maps, and returns its depth.
    #[inline]
    fn visit(&mut self, value: &Value, level: usize) -> usize {
        match value {
            Value::List(items) => self.visit_container(value, items.iter(), level),
            Value::Map(map) => match map.as_row().and_then(|(columns, row)| columns.flat_row_bytes(row)) {
                Some(bytes) => {
                    self.add(bytes, 1 + map.len() as u64);
                    1
                }
                None => self.visit_container(value, map.values(), level),
            },
            _ => {
                self.add(SLOT_BYTES + own_bytes(value), 1);
                0
            }
        }
    }

    #[inline]
    fn add(&mut self, bytes: u64, values: u64) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.values = self.values.saturating_add(values);
    }

    fn visit_container<'v>(
        &mut self,
        value: &Value,
        parts: impl Iterator<Item = &'v Value>,
        level: usize,
    ) -> usize {
        let cached = self.cache.as_ref().and_then(|cache| cache.entries.get(&anchored_address(value)?));
        if let Some(&(_, size)) = cached {
            self.add(size.bytes, size.values);
            self.reused = self.reused.saturating_add(size.bytes);
            return size.depth;
        }
        if level >= Size::MAX_DEPTH {
            return 1;
        }
        let bytes = self.bytes;
        let values = self.values;
        self.add(SLOT_BYTES + own_bytes(value), 1);
        let mut depth = 1;
        for part in parts {
            if self.bytes <= self.max_bytes {
                depth = depth.max(self.visit(part, level + 1) + 1);
            }
            if self.bytes > self.max_bytes || level + depth > Size::MAX_DEPTH {
                return depth;
            }
        }
        let size = Size { bytes: self.bytes - bytes, values: self.values - values, depth };
        if size.values >= if level == 0 { MIN_CACHED_ROOT_VALUES } else { MIN_CACHED_NESTED_VALUES }
            && let Some(cache) = &mut self.cache
        {
            cache.insert(value, size);
        }
        depth
    }
}

/// Returns the heap bytes of `value`, excluding the values in it.
#[inline]
fn own_bytes(value: &Value) -> u64 {
    let bytes = match value {
        Value::Str(text) => return Size::of_text(text.len()),
        Value::Bytes(bytes) => 48 + bytes.len(),
        Value::Array(array) => {
            let width = match array.numbers() {
                Numbers::U8(_) => 1,
                Numbers::I16(_) => 2,
                Numbers::I32(_) | Numbers::F32(_) => 4,
                Numbers::I64(_) | Numbers::F64(_) => 8,
            };
            64 + width * array.len()
        }
        Value::List(_) => 40,
        Value::Map(map) => return map_bytes(map),
        _ => 0,
    };
    bytes as u64
}

/// Returns the bytes of a map without its values, assuming its largest form: a key, a hash and an index slot per entry.
fn map_bytes(map: &Map) -> u64 {
    88 + map.keys().map(|key| 32 + key.len().saturating_sub(SHARED_KEY_BYTES) as u64).sum::<u64>()
}

/// Returns the memory that `value` adds if it is a flat row of a batch. A batch counts as the larger of its rows and
/// its columns. For each batch, `credits` holds the bytes of its columns that its rows have not yet used up.
fn shared_row_bytes(value: &Value, credits: &mut HashMap<usize, u64>) -> Option<u64> {
    let (columns, row) = value.as_map()?.as_row()?;
    let bytes = columns.flat_row_bytes(row)?;
    let mut batch = 0;
    let credit = credits.entry(columns.address()).or_insert_with(|| {
        batch = columns.memory();
        batch
    });
    let covered = bytes.min(*credit);
    *credit -= covered;
    Some(batch + bytes - covered)
}

/// Estimates the total bytes of `values`, counting every shared part once. Counting stops soon after `max_bytes`.
pub fn memory_of<'v>(values: impl IntoIterator<Item = &'v Value>, max_bytes: u64) -> u64 {
    let mut seen = HashSet::new();
    let mut pending = Vec::new();
    let mut total = 0_u64;
    let mut credits = HashMap::new();
    let mut count = |value: &'v Value, pending: &mut Vec<&'v Value>| {
        let shared = match value {
            Value::List(items) => (Arc::strong_count(items) > 1).then(|| (Arc::as_ptr(items).addr(), 0)),
            Value::Map(map) => (Arc::strong_count(map) > 1).then(|| (Arc::as_ptr(map).addr(), 0)),
            _ if own_bytes(value) < LARGE_BUFFER_BYTES => None,
            Value::Str(text) => Some((text.as_ptr().addr(), text.len())),
            Value::Bytes(bytes) => Some((bytes.as_ptr().addr(), bytes.len())),
            Value::Array(array) => Some((Arc::as_ptr(array).addr(), 0)),
            _ => None,
        };
        if shared.is_some_and(|identity| !seen.insert(identity)) {
            total += SLOT_BYTES;
        } else if let Some(bytes) = shared_row_bytes(value, &mut credits) {
            total += bytes;
        } else {
            total += SLOT_BYTES + own_bytes(value);
            if matches!(value, Value::List(_) | Value::Map(_)) {
                pending.push(value);
            }
        }
        total
    };
    for value in values {
        count(value, &mut pending);
        while let Some(value) = pending.pop() {
            let entries = value.as_map().into_iter().flat_map(Map::values);
            for part in value.as_list().unwrap_or_default().iter().chain(entries) {
                let running_total = count(part, &mut pending);
                if running_total > max_bytes {
                    return running_total;
                }
            }
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    fn doubled(times: usize) -> Value {
        (0..times).fold(value!(1), |half, _| Value::list(vec![half.clone(), half]))
    }

    #[test]
    fn size_and_memory_agree_without_sharing() {
        let value = value!({"a": [1, ("x".repeat(1000)), {"b": null}], "raw": (Value::bytes(vec![0; 500]))});
        let size = Size::of(&value, u64::MAX);
        assert_eq!((size.bytes, size.values, size.depth), (memory_of([&value], u64::MAX), 7, 3));
    }

    #[test]
    fn shared_part_counts_once_in_memory_and_per_occurrence_in_size() {
        let value = doubled(50);
        assert!(memory_of([&value, &value], u64::MAX) < 10_000);
        assert!((1001..2000).contains(&Size::of(&value, 1000).bytes), "measuring stops at the limit");
        assert_eq!(SizeCache::default().measure(&value, u64::MAX).0.values, (1 << 51) - 1);
    }

    #[test]
    fn a_cached_list_is_not_new_until_it_changes() {
        let mut cache = SizeCache::default();
        let mut list = Value::list(vec![value!(1); 100]);
        let (size, new) = cache.measure(&list, u64::MAX);
        assert_eq!((new, cache.measure(&list.clone(), u64::MAX)), (size.bytes, (size, 0)));
        if let Value::List(items) = &mut list {
            Arc::make_mut(items).push(value!(2));
        }
        assert_eq!(cache.measure(&list, u64::MAX).1, size.bytes + SLOT_BYTES);
    }

    #[test]
    fn measuring_stops_at_the_maximum_depth() {
        let nested = |levels| (0..levels).fold(value!(1), |inner, _| Value::list(vec![inner]));
        let depths = [512, 513, 900].map(|levels| Size::of(&nested(levels), u64::MAX).depth);
        assert_eq!(depths, [512, 513, 513]);
    }
}
