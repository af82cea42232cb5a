//! The lists and maps that an evaluation creates: bounded in size and depth, and charged for as long as they are alive.

use std::sync::Arc;

use indexmap::IndexMap;
use minijinja::{
    Error, Value,
    value::{Enumerator, Object, ObjectRepr, Tuple, ValueKind},
};

use super::byte_length;
use crate::{
    MAX_DEPTH,
    expr::{
        budget::{self, BudgetLimit, COPY_BYTES_PER_STEP, LARGE_TEXT_BYTES},
        convert::is_view,
        operators::invalid_operation,
        sorting::GroupByEntry,
    },
};

/// The size of one list item, and the allocation overhead of an object.
pub(super) const ITEM_BYTES: usize = size_of::<Value>();
const OBJECT_BYTES: usize = 48;
/// The number of items that can be appended to a list before the whole list is copied.
const MAX_TAIL_ITEMS: usize = 128;

/// The size and depth of a value. An input list or map counts as one item, because an evaluation cannot grow it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ValueFootprint {
    /// The total bytes, counting a shared part once per occurrence.
    pub(super) bytes: usize,
    /// The bytes that are not charged elsewhere.
    pub(super) uncharged: usize,
    depth: usize,
}

impl ValueFootprint {
    /// Returns the footprint of `value` as an item of a list or map.
    ///
    /// # Errors
    /// Fails for a namespace or `loop`. Both can change after they are stored, so they could end up containing
    /// themselves.
    #[inline]
    pub(super) fn of(value: &Value) -> Result<Self, Error> {
        if value.as_object().is_some() {
            return Self::of_object(value);
        }
        let length = byte_length(value);
        let uncharged_text = if (ITEM_BYTES..LARGE_TEXT_BYTES).contains(&length) { length } else { 0 };
        Ok(Self { bytes: ITEM_BYTES + length, uncharged: ITEM_BYTES + uncharged_text, depth: 0 })
    }

    fn of_object(value: &Value) -> Result<Self, Error> {
        if is_view(value) {
            return Ok(Self {
                bytes: ITEM_BYTES + OBJECT_BYTES,
                uncharged: ITEM_BYTES + OBJECT_BYTES,
                depth: 1,
            });
        }
        let list = value.downcast_object_ref::<TrackedList>().map(|list| list.footprint);
        if let Some(footprint) =
            list.or_else(|| value.downcast_object_ref::<TrackedMap>().map(|map| map.footprint))
        {
            return Ok(Self { uncharged: ITEM_BYTES, ..footprint.nested() });
        }
        if is_mutable(value) {
            return Err(invalid_operation(
                "a namespace or `loop` cannot be stored in a list, map or namespace".to_owned(),
            ));
        }
        Self::of_contents(value).map(Self::nested)
    }

    /// Returns the footprint of the contents of an engine object.
    pub(super) fn of_contents(value: &Value) -> Result<Self, Error> {
        let mut footprint = Self::default();
        let is_map = value.kind() == ValueKind::Map;
        for (key, part) in value.as_object().and_then(|object| object.try_iter_pairs()).into_iter().flatten()
        {
            budget::spend(4)?;
            if is_map {
                footprint.add(Self::of(&key)?);
            }
            footprint.add(Self::of(&part)?);
        }
        Ok(footprint)
    }

    #[inline]
    fn add(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.uncharged = self.uncharged.saturating_add(other.uncharged);
        self.depth = self.depth.max(other.depth);
    }

    /// Returns the footprint of a list with these contents.
    fn nested(mut self) -> Self {
        self.add(Self {
            bytes: ITEM_BYTES + OBJECT_BYTES,
            uncharged: ITEM_BYTES + OBJECT_BYTES,
            depth: self.depth + 1,
        });
        self
    }

    /// Rejects the contents of a list or map that would be too deep, or too large if nothing in it were shared.
    pub(super) fn check_limits(self) -> Result<Self, Error> {
        if self.depth >= MAX_DEPTH {
            return Err(budget::exceed(BudgetLimit::Depth));
        }
        budget::ensure_capacity(self.bytes / 2).map(|()| self)
    }
}

/// Whether `value` is a namespace or `loop`, whose types the engine does not export.
fn is_mutable(value: &Value) -> bool {
    value.as_object().is_some_and(|object| {
        let name = object.type_name();
        name.ends_with("::Namespace") || name.ends_with("::Loop")
    })
}

/// Bytes that are charged until this is dropped.
#[derive(Debug)]
struct MemoryCharge(usize);

impl MemoryCharge {
    fn new(bytes: usize) -> Result<Self, Error> {
        let charge = Self(bytes.saturating_add(2 * OBJECT_BYTES));
        budget::hold(charge.0).map(|()| charge)
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        budget::release(self.0);
    }
}

#[derive(Debug)]
struct ListChunk {
    items: Vec<Value>,
    charge: MemoryCharge,
}

/// A list in two parts, so that `xs + [x]` in a loop rarely copies `xs`.
#[derive(Debug)]
struct TrackedList {
    head: Arc<ListChunk>,
    tail: Option<ListChunk>,
    footprint: ValueFootprint,
}

impl TrackedList {
    fn tail(&self) -> &[Value] {
        self.tail.as_ref().map_or(&[], |tail| &tail.items)
    }
}

impl Object for TrackedList {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Seq
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let index = key.as_usize()?;
        let head = &self.head.items;
        head.get(index).or_else(|| self.tail().get(index - head.len())).cloned()
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Seq(self.head.items.len() + self.tail().len())
    }
}

#[derive(Debug)]
struct TrackedMap {
    entries: IndexMap<Value, Value>,
    footprint: ValueFootprint,
    _charge: MemoryCharge,
}

impl Object for TrackedMap {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        self.entries.get(key).cloned()
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let this = Arc::clone(self);
        let entry = move |index| {
            this.entries.get_index(index).map(|(key, value)| (key.clone(), value.clone())).unwrap_or_default()
        };
        Enumerator::KeyValueIter(Box::new((0..self.entries.len()).map(entry)))
    }

    fn enumerator_len(self: &Arc<Self>) -> Option<usize> {
        Some(self.entries.len())
    }
}

/// Returns the bytes in `value` if an evaluation created it, otherwise 0.
pub(super) fn tracked_bytes(value: &Value) -> usize {
    let list = value.downcast_object_ref::<TrackedList>().map(|list| list.footprint.bytes);
    list.or_else(|| value.downcast_object_ref::<TrackedMap>().map(|map| map.footprint.bytes)).unwrap_or(0)
}

fn footprint_of(items: &[Value]) -> Result<ValueFootprint, Error> {
    budget::spend(items.len())?;
    let mut footprint = ValueFootprint::default();
    for item in items {
        footprint.add(ValueFootprint::of(item)?);
    }
    Ok(footprint)
}

/// Creates a tracked list of `items`.
pub(in crate::expr) fn list(items: Vec<Value>) -> Result<Value, Error> {
    let footprint = footprint_of(&items)?.check_limits()?;
    let head = Arc::new(ListChunk { items, charge: MemoryCharge::new(footprint.uncharged)? });
    Ok(Value::from_object(TrackedList { head, tail: None, footprint }))
}

/// Returns `items` as a tuple if `prototype` is a tuple, otherwise as a list.
pub(super) fn list_like(prototype: &Value, items: Vec<Value>) -> Result<Value, Error> {
    if !prototype.is_tuple() {
        return list(items);
    }
    // The engine does not report when it drops a tuple.
    budget::hold(footprint_of(&items)?.check_limits()?.uncharged)?;
    Ok(Tuple::from(items).into())
}

/// Concatenates the lists `a` and `b`.
pub(in crate::expr) fn concatenated(a: &Value, b: &Value) -> Result<Value, Error> {
    let existing = a.len().unwrap_or(0);
    let added = b.len().unwrap_or(0);
    let Some(tracked) = a.downcast_object_ref::<TrackedList>() else {
        budget::ensure_capacity((existing + added).saturating_mul(ITEM_BYTES))?;
        return list_like(a, a.try_iter()?.chain(b.try_iter()?).collect());
    };
    budget::ensure_capacity(added.saturating_mul(ITEM_BYTES))?;
    let added: Vec<Value> = b.try_iter()?.collect();
    let mut footprint = tracked.footprint;
    let added_footprint = footprint_of(&added)?;
    footprint.add(added_footprint);
    let footprint = footprint.check_limits()?;
    let is_short = tracked.tail().len() + added.len() <= MAX_TAIL_ITEMS;
    let copied = if is_short { &[][..] } else { &tracked.head.items };
    let tail_bytes = tracked.tail.as_ref().map_or(0, |tail| tail.charge.0.saturating_sub(2 * OBJECT_BYTES));
    let charge = MemoryCharge::new(if is_short {
        tail_bytes + added_footprint.uncharged
    } else {
        footprint.uncharged
    })?;
    budget::spend((copied.len() + tracked.tail().len()) / 2)?;
    let chunk = ListChunk { items: [copied, tracked.tail(), &added].concat(), charge };
    let (head, tail) =
        if is_short { (Arc::clone(&tracked.head), Some(chunk)) } else { (Arc::new(chunk), None) };
    Ok(Value::from_object(TrackedList { head, tail, footprint }))
}

/// Repeats the list `items` `times` times.
pub(in crate::expr) fn repeated(items: &Value, times: usize) -> Result<Value, Error> {
    let length = items.len().unwrap_or(0).saturating_mul(times);
    budget::ensure_capacity(length.saturating_mul(ITEM_BYTES))?;
    let once: Vec<Value> = items.try_iter()?.take(length).collect();
    let footprint = footprint_of(&once)?;
    ValueFootprint { bytes: footprint.bytes.saturating_mul(times), ..footprint }.check_limits()?;
    list_like(items, once.iter().cycle().take(length).cloned().collect())
}

/// Charges the result of an operation. An engine list or map, which may be lazy, is replaced with a tracked one.
#[inline]
pub(in crate::expr) fn admit(value: Value) -> Result<Value, Error> {
    if value.as_object().is_some() {
        return admit_object(value);
    }
    let length = byte_length(&value);
    if length >= LARGE_TEXT_BYTES {
        budget::spend(length / COPY_BYTES_PER_STEP)?;
        match value.kind() {
            ValueKind::String => value.to_str().map_or(Ok(()), budget::hold_text)?,
            _ => budget::hold(length)?,
        }
    }
    Ok(value)
}

fn admit_object(value: Value) -> Result<Value, Error> {
    if let Some(items) = value.downcast_object::<Vec<Value>>() {
        drop(value);
        return list(Arc::unwrap_or_clone(items));
    }
    let is_tracked = value.downcast_object_ref::<TrackedList>().is_some()
        || value.downcast_object_ref::<TrackedMap>().is_some();
    if is_tracked
        || is_view(&value)
        || is_mutable(&value)
        || value.downcast_object_ref::<GroupByEntry>().is_some()
    {
        return Ok(value);
    }
    match value.kind() {
        _ if value.is_tuple() => ValueFootprint::of_contents(&value)?.check_limits().map(|_| value),
        ValueKind::Seq | ValueKind::Iterable => list(value.try_iter()?.checked().collect::<Result<_, _>>()?),
        ValueKind::Map => {
            let mut entries = IndexMap::new();
            let mut footprint = ValueFootprint::default();
            for (key, part) in value.as_object().and_then(|map| map.try_iter_pairs()).into_iter().flatten() {
                budget::spend(4)?;
                super::walk(&key)?;
                footprint.add(ValueFootprint::of(&key)?);
                footprint.add(ValueFootprint::of(&part)?);
                entries.insert(key, part);
            }
            let charge = MemoryCharge::new(footprint.check_limits()?.uncharged + ITEM_BYTES * entries.len())?;
            Ok(Value::from_object(TrackedMap { entries, footprint, _charge: charge }))
        }
        _ => Ok(value),
    }
}
