//! Conversion between Kailash and minijinja values, with zero-copy views of lists and maps.

use std::sync::Arc;

use minijinja::value::{Enumerator, Object, ObjectRepr, Value as Jinja, ValueKind};

use super::{
    budget, guard,
    misses::{self, FailedLookup},
};
use crate::{Array, List, Map, Text, Value, columns::Cell};

/// Converts a value for minijinja. Lists and maps are wrapped in views, not copied.
#[must_use]
pub fn to_jinja(value: &Value) -> Jinja {
    match value {
        Value::Null => Jinja::from(()),
        Value::Bool(b) => Jinja::from(*b),
        Value::Int(n) => Jinja::from(*n),
        Value::UInt(n) => Jinja::from(*n),
        Value::Float(x) => Jinja::from(*x),
        Value::Str(text) if text.len() < budget::LARGE_TEXT_BYTES => Jinja::from(text.as_str()),
        Value::Str(text) => charged_copy(text.len(), || Jinja::from(text.as_str())),
        Value::Bytes(bytes) => charged_copy(bytes.len(), || Jinja::from_bytes(bytes.to_vec())),
        Value::Array(array) => Jinja::from_object(ArrayView(Arc::clone(array))),
        Value::List(items) => Jinja::from_object(ListView(items.clone())),
        Value::Map(map) => Jinja::from_object(MapView(map.clone())),
    }
}

/// Copies a string or buffer for the engine. If that exceeds the budget, the copy is empty and the evaluation fails.
fn charged_copy(length: usize, copy: impl FnOnce() -> Jinja) -> Jinja {
    if !budget::is_active() {
        return copy();
    }
    let charged = !budget::is_exceeded() && budget::ensure_capacity(length).is_ok();
    charged.then(copy).and_then(|copy| guard::admit(copy).ok()).unwrap_or_else(|| Jinja::from(""))
}

/// Whether `value` is a view of an input list, map or array.
#[inline]
pub(super) fn is_view(value: &Jinja) -> bool {
    value.downcast_object_ref::<MapView>().is_some()
        || value.downcast_object_ref::<ListView>().is_some()
        || value.downcast_object_ref::<ArrayView>().is_some()
}

/// Returns the input list or map that `value` is a view of.
pub(super) fn unwrap_view(value: &Jinja) -> Option<Value> {
    let map = value.downcast_object_ref::<MapView>().map(|view| Value::Map(Arc::clone(&view.0)));
    map.or_else(|| value.downcast_object_ref::<ListView>().map(|view| Value::List(Arc::clone(&view.0))))
}

/// Converts a minijinja value. Returns `None` if it is undefined or not data.
#[must_use]
pub fn from_jinja(value: &Jinja) -> Option<Value> {
    if let Some(data) = unwrap_view(value) {
        return Some(data);
    }
    // A string or list that the engine shares is copied here once per occurrence.
    let items = value.as_object().and_then(|object| object.enumerator_len()).unwrap_or(0);
    let bytes = value.as_bytes().map_or(0, <[u8]>::len) + items * size_of::<Value>();
    if bytes > 0 && budget::is_active() {
        budget::spend(items).and_then(|()| budget::hold(bytes)).ok()?;
    }
    Some(match value.kind() {
        ValueKind::None => Value::Null,
        ValueKind::Bool => Value::Bool(value.is_true()),
        ValueKind::Number => match (i64::try_from(value.clone()), u64::try_from(value.clone())) {
            _ if !value.is_integer() => Value::Float(f64::try_from(value.clone()).ok()?),
            (Ok(n), _) => Value::Int(n),
            (_, Ok(n)) => Value::UInt(n),
            _ => Value::Float(f64::try_from(value.clone()).ok()?),
        },
        ValueKind::String => Value::from(value.as_str()?),
        ValueKind::Bytes => Value::bytes(value.as_bytes()?.to_vec()),
        ValueKind::Seq | ValueKind::Iterable => {
            value.try_iter().ok()?.map(|item| from_jinja(&item)).collect::<Option<Vec<_>>>()?.into()
        }
        ValueKind::Map => value
            .try_iter()
            .ok()?
            .map(|key| Some((key_text(&key)?, from_jinja(&value.get_item(&key).ok()?)?)))
            .collect::<Option<Map>>()?
            .into(),
        _ => return None,
    })
}

fn key_text(key: &Jinja) -> Option<Text> {
    let text = match key.as_str() {
        Some(text) => Text::from(text),
        None => guard::to_bounded_string(key).ok()?.into(),
    };
    if text.len() >= budget::LARGE_TEXT_BYTES {
        budget::hold(text.len()).ok()?;
    }
    Some(text)
}

#[derive(Debug)]
struct ArrayView(Arc<Array>);

impl Object for ArrayView {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Seq
    }

    fn get_value(self: &Arc<Self>, key: &Jinja) -> Option<Jinja> {
        self.0.numbers().get(key.as_usize()?).as_ref().map(to_jinja)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Seq(self.0.len())
    }
}

#[derive(Debug)]
struct ListView(List);

impl Object for ListView {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Seq
    }

    fn get_value(self: &Arc<Self>, key: &Jinja) -> Option<Jinja> {
        let item = key.as_usize().and_then(|index| self.0.get(index));
        if item.is_none() && (key.is_number() || key.as_str().is_some()) {
            misses::record(|| FailedLookup::new(&key.to_string(), Some(Value::List(Arc::clone(&self.0)))));
        }
        item.map(to_jinja)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Seq(self.0.len())
    }
}

/// Returns the value under `key`. Cloning it first avoids converting the whole column if the map is a row of a batch.
fn entry(map: &Map, key: &str) -> Option<Jinja> {
    map.get_cloned(key).as_ref().map(to_jinja)
}

#[derive(Debug)]
struct MapView(Arc<Map>);

impl Object for MapView {
    fn get_value(self: &Arc<Self>, key: &Jinja) -> Option<Jinja> {
        self.get_value_by_str(key.as_str()?)
    }

    fn get_value_by_str(self: &Arc<Self>, key: &str) -> Option<Jinja> {
        let value = entry(&self.0, key);
        if value.is_none() {
            misses::record(|| FailedLookup::new(key, Some(Value::Map(Arc::clone(&self.0)))));
        }
        value
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let map = Arc::clone(&self.0);
        let key = move |index| {
            map.entry_at(index).map(|(key, _)| to_jinja(&key.clone().into())).unwrap_or_default()
        };
        Enumerator::Iter(Box::new((0..self.0.len()).map(key)))
    }

    fn enumerator_len(self: &Arc<Self>) -> Option<usize> {
        Some(self.0.len())
    }
}

/// Exposes the entries of a value by key, and the value itself under `name`.
#[derive(Debug)]
struct EntryView {
    name: &'static str,
    value: Value,
}

impl Object for EntryView {
    fn get_value(self: &Arc<Self>, key: &Jinja) -> Option<Jinja> {
        self.get_value_by_str(key.as_str()?)
    }

    fn get_value_by_str(self: &Arc<Self>, key: &str) -> Option<Jinja> {
        if key == self.name {
            return Some(to_jinja(&self.value));
        }
        let value = self.value.as_map().and_then(|map| entry(map, key));
        if value.is_none() {
            misses::record(|| FailedLookup::new(key, None));
        }
        value
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let entries = self.value.as_map().into_iter().flat_map(Map::keys).filter(|key| **key != self.name);
        let item_name = Jinja::from(self.name);
        Enumerator::Values(entries.map(|key| Jinja::from(key.as_str())).chain([item_name]).collect())
    }
}

/// The variables of one evaluation.
#[derive(Clone, Copy)]
pub(super) enum Bindings<'b> {
    Variables(&'b Arc<Map>),
    /// The entries of an item, and the item itself under a name.
    Item(&'static str, &'b Value),
}

impl<'b> Bindings<'b> {
    /// Returns the variable `name`, without converting the whole column of a shared row.
    pub(super) fn get(self, name: &str) -> Option<Value> {
        match self {
            Self::Variables(variables) => variables.get_cloned(name),
            Self::Item(item_name, item) if name == item_name => Some(item.clone()),
            Self::Item(_, item) => item.as_map()?.get_cloned(name),
        }
    }

    /// Returns the variable `name` without a copy.
    pub(super) fn cell(self, name: &str) -> Option<Cell<'b>> {
        match self {
            Self::Variables(variables) => variables.cell(name),
            Self::Item(item_name, item) if name == item_name => Some(item.into()),
            Self::Item(_, item) => item.as_map()?.cell(name),
        }
    }

    pub(super) fn names(self) -> Vec<&'b str> {
        match self {
            Self::Variables(variables) => variables.keys().map(Text::as_str).collect(),
            Self::Item(name, item) => {
                let fields = item.as_map().into_iter().flat_map(Map::keys).map(Text::as_str);
                fields.filter(|field| *field != name).chain([name]).collect()
            }
        }
    }

    /// Returns the engine's view of the variables.
    pub(super) fn to_jinja(self) -> Jinja {
        match self {
            Self::Variables(variables) => Jinja::from_object(MapView(Arc::clone(variables))),
            Self::Item(name, item) => Jinja::from_object(EntryView { name, value: item.clone() }),
        }
    }

    /// Returns the data whose size raises the budget.
    pub(super) fn to_value(self) -> Value {
        match self {
            Self::Variables(variables) => Value::Map(Arc::clone(variables)),
            Self::Item(_, item) => item.clone(),
        }
    }
}
