//! The lists and maps that an evaluation makes: bounded in size and depth, and charged for as long as they are alive.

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
        budget::{self, COPIED_PER_STEP, LARGE_TEXT, Limit},
        convert::is_view,
        operators::refused,
        sorting::Group,
    },
};

/// The bytes of one item in a list, and those of an object's allocation.
pub(super) const ITEM: usize = size_of::<Value>();
const OBJECT: usize = 48;
/// How many items are appended to a list before the whole list is copied.
const MAX_TAIL: usize = 128;

/// What a value holds. Lists and maps of the inputs count as one item, because nothing here can make them grow.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shape {
    /// The bytes, with a shared part counted wherever it occurs.
    pub(super) bytes: usize,
    /// Those of the bytes that nothing else is charged for.
    pub(super) uncharged: usize,
    depth: usize,
}

impl Shape {
    /// The shape of `value` as an item of a list or map.
    ///
    /// # Errors
    /// For a namespace or `loop`. They change after they are stored, so they could come to hold themselves.
    #[inline]
    pub(super) fn of(value: &Value) -> Result<Self, Error> {
        if value.as_object().is_some() {
            return Self::of_object(value);
        }
        let length = byte_length(value);
        let own = if (ITEM..LARGE_TEXT).contains(&length) { length } else { 0 };
        Ok(Self { bytes: ITEM + length, uncharged: ITEM + own, depth: 0 })
    }

    fn of_object(value: &Value) -> Result<Self, Error> {
        if is_view(value) {
            return Ok(Self { bytes: ITEM + OBJECT, uncharged: ITEM + OBJECT, depth: 1 });
        }
        let list = value.downcast_object_ref::<MadeList>().map(|list| list.shape);
        if let Some(shape) = list.or_else(|| value.downcast_object_ref::<MadeMap>().map(|map| map.shape)) {
            return Ok(Self { uncharged: ITEM, ..shape.nested() });
        }
        if is_mutable(value) {
            return Err(refused(
                "a namespace or `loop` cannot be stored in a list, map or namespace".to_owned(),
            ));
        }
        Self::of_contents(value).map(Self::nested)
    }

    /// The shape of everything in an object of the engine.
    pub(super) fn of_contents(value: &Value) -> Result<Self, Error> {
        let (mut shape, is_map) = (Self::default(), value.kind() == ValueKind::Map);
        for (key, part) in value.as_object().and_then(|object| object.try_iter_pairs()).into_iter().flatten()
        {
            budget::spend(4)?;
            if is_map {
                shape.add(Self::of(&key)?);
            }
            shape.add(Self::of(&part)?);
        }
        Ok(shape)
    }

    #[inline]
    fn add(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.uncharged = self.uncharged.saturating_add(other.uncharged);
        self.depth = self.depth.max(other.depth);
    }

    /// The shape of a list with these contents.
    fn nested(mut self) -> Self {
        self.add(Self { bytes: ITEM + OBJECT, uncharged: ITEM + OBJECT, depth: self.depth + 1 });
        self
    }

    /// Refuses the contents of a list or map that would be too deep, or too large if nothing in it were shared.
    pub(super) fn checked(self) -> Result<Self, Error> {
        if self.depth >= MAX_DEPTH {
            return Err(budget::exceed(Limit::Depth));
        }
        budget::afford(self.bytes / 2).map(|()| self)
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
struct Charge(usize);

impl Charge {
    fn new(bytes: usize) -> Result<Self, Error> {
        let charge = Self(bytes.saturating_add(2 * OBJECT));
        budget::hold(charge.0).map(|()| charge)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        budget::release(self.0);
    }
}

#[derive(Debug)]
struct Chunk {
    items: Vec<Value>,
    charge: Charge,
}

/// A list in two parts, so that `xs + [x]` in a loop rarely copies `xs`.
#[derive(Debug)]
struct MadeList {
    head: Arc<Chunk>,
    tail: Option<Chunk>,
    shape: Shape,
}

impl MadeList {
    fn tail(&self) -> &[Value] {
        self.tail.as_ref().map_or(&[], |tail| &tail.items)
    }
}

impl Object for MadeList {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Seq
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let (at, head) = (key.as_usize()?, &self.head.items);
        head.get(at).or_else(|| self.tail().get(at - head.len())).cloned()
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Seq(self.head.items.len() + self.tail().len())
    }
}

#[derive(Debug)]
struct MadeMap {
    entries: IndexMap<Value, Value>,
    shape: Shape,
    _charge: Charge,
}

impl Object for MadeMap {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        self.entries.get(key).cloned()
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let this = Arc::clone(self);
        let entry = move |at| {
            this.entries.get_index(at).map(|(key, value)| (key.clone(), value.clone())).unwrap_or_default()
        };
        Enumerator::KeyValueIter(Box::new((0..self.entries.len()).map(entry)))
    }

    fn enumerator_len(self: &Arc<Self>) -> Option<usize> {
        Some(self.entries.len())
    }
}

/// The bytes in `value` if an evaluation made it, else 0.
pub(super) fn made_bytes(value: &Value) -> usize {
    let list = value.downcast_object_ref::<MadeList>().map(|list| list.shape.bytes);
    list.or_else(|| value.downcast_object_ref::<MadeMap>().map(|map| map.shape.bytes)).unwrap_or(0)
}

fn shape_of(items: &[Value]) -> Result<Shape, Error> {
    budget::spend(items.len())?;
    let mut shape = Shape::default();
    for item in items {
        shape.add(Shape::of(item)?);
    }
    Ok(shape)
}

/// A list of `items`.
pub(in crate::expr) fn list(items: Vec<Value>) -> Result<Value, Error> {
    let shape = shape_of(&items)?.checked()?;
    let head = Arc::new(Chunk { items, charge: Charge::new(shape.uncharged)? });
    Ok(Value::from_object(MadeList { head, tail: None, shape }))
}

/// `items` as a tuple if `like` is one, else as a list.
pub(super) fn list_like(like: &Value, items: Vec<Value>) -> Result<Value, Error> {
    if !like.is_tuple() {
        return list(items);
    }
    // The engine does not report when it drops a tuple.
    budget::hold(shape_of(&items)?.checked()?.uncharged)?;
    Ok(Tuple::from(items).into())
}

/// The items of the lists `a` and `b` as one list.
pub(in crate::expr) fn concatenated(a: &Value, b: &Value) -> Result<Value, Error> {
    let (before, added) = (a.len().unwrap_or(0), b.len().unwrap_or(0));
    let Some(made) = a.downcast_object_ref::<MadeList>() else {
        budget::afford((before + added).saturating_mul(ITEM))?;
        return list_like(a, a.try_iter()?.chain(b.try_iter()?).collect());
    };
    budget::afford(added.saturating_mul(ITEM))?;
    let added: Vec<Value> = b.try_iter()?.collect();
    let (mut shape, more) = (made.shape, shape_of(&added)?);
    shape.add(more);
    let shape = shape.checked()?;
    let is_short = made.tail().len() + added.len() <= MAX_TAIL;
    let copied = if is_short { &[][..] } else { &made.head.items };
    let tail_bytes = made.tail.as_ref().map_or(0, |tail| tail.charge.0.saturating_sub(2 * OBJECT));
    let charge = Charge::new(if is_short { tail_bytes + more.uncharged } else { shape.uncharged })?;
    budget::spend((copied.len() + made.tail().len()) / 2)?;
    let chunk = Chunk { items: [copied, made.tail(), &added].concat(), charge };
    let (head, tail) = if is_short { (Arc::clone(&made.head), Some(chunk)) } else { (Arc::new(chunk), None) };
    Ok(Value::from_object(MadeList { head, tail, shape }))
}

/// The items of the list `items`, `times` times.
pub(in crate::expr) fn repeated(items: &Value, times: usize) -> Result<Value, Error> {
    let length = items.len().unwrap_or(0).saturating_mul(times);
    budget::afford(length.saturating_mul(ITEM))?;
    let once: Vec<Value> = items.try_iter()?.take(length).collect();
    let shape = shape_of(&once)?;
    Shape { bytes: shape.bytes.saturating_mul(times), ..shape }.checked()?;
    list_like(items, once.iter().cycle().take(length).cloned().collect())
}

/// Charges the result of an operation, and replaces a list or map of the engine, which may be lazy, with a bounded one.
#[inline]
pub(in crate::expr) fn admit(value: Value) -> Result<Value, Error> {
    if value.as_object().is_some() {
        return admit_object(value);
    }
    let length = byte_length(&value);
    if length >= LARGE_TEXT {
        budget::spend(length / COPIED_PER_STEP)?;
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
    let is_made =
        value.downcast_object_ref::<MadeList>().is_some() || value.downcast_object_ref::<MadeMap>().is_some();
    if is_made || is_view(&value) || is_mutable(&value) || value.downcast_object_ref::<Group>().is_some() {
        return Ok(value);
    }
    match value.kind() {
        _ if value.is_tuple() => Shape::of_contents(&value)?.checked().map(|_| value),
        ValueKind::Seq | ValueKind::Iterable => list(value.try_iter()?.checked().collect::<Result<_, _>>()?),
        ValueKind::Map => {
            let (mut entries, mut shape) = (IndexMap::new(), Shape::default());
            for (key, part) in value.as_object().and_then(|map| map.try_iter_pairs()).into_iter().flatten() {
                budget::spend(4)?;
                super::walk(&key)?;
                shape.add(Shape::of(&key)?);
                shape.add(Shape::of(&part)?);
                entries.insert(key, part);
            }
            let charge = Charge::new(shape.checked()?.uncharged + ITEM * entries.len())?;
            Ok(Value::from_object(MadeMap { entries, shape, _charge: charge }))
        }
        _ => Ok(value),
    }
}
