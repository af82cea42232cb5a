//! The part of an item that a node works on: a field by name or dot path, or the item itself.

use std::collections::BTreeSet;

use kailash_core::{
    Error, Map, Path, Result, Text, Value,
    columns::{Column, Columns},
    expr::Expr,
    nearest,
    node::{Context, Inputs, Item, StreamProgress},
};

/// How many items are worked on between two looks at whether to go on.
pub(crate) const CHECK_EVERY: usize = 16;

/// The name of the item as a whole in expressions.
pub(crate) const ITEM: &str = "item";

/// How many items are looked at for similar names.
const SAMPLE: usize = 100;

/// How many items of a stream may lack a field before that is reported.
pub(crate) const PATIENT_ITEMS: u64 = 1000;

/// A field of an item: `name`, or a dot path such as `address.city`. A field called just like the path goes first.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    name: String,
    path: Option<Path>,
}

impl Field {
    /// The field called `name`.
    pub(crate) fn new(name: &str) -> Self {
        let path = name.contains(['.', '[']).then(|| Path::parse(name));
        Self { name: name.to_owned(), path }
    }

    /// The field named by input `index`; `None` if that is absent or empty.
    pub(crate) fn of_input(inputs: &Inputs, index: usize) -> Option<Self> {
        inputs.get(index).and_then(Value::as_str).filter(|name| !name.is_empty()).map(Self::new)
    }

    /// The name as it was given.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The value of the field in `item`; `None` if it is missing or the item is no map.
    pub(crate) fn of(&self, item: &Value) -> Option<Value> {
        match (item.as_map()?.get_cloned(&self.name), &self.path) {
            (Some(value), _) => Some(value),
            (None, Some(path)) => path.resolve(item).ok(),
            (None, None) => None,
        }
    }

    /// The column of the field. Without one, a path may still lead to values: only [`Field::of`] finds those.
    pub(crate) fn column<'c>(&self, columns: &'c Columns) -> Option<&'c Column> {
        columns.column(&self.name).map(|column| &**column)
    }

    /// Refuses a field that no map in `items` has: a slip in its name must not pass as missing data. In a stream, which may
    /// have it later, it is a warning after [`PATIENT_ITEMS`] or at the end, whichever comes first.
    ///
    /// # Errors
    /// Kind `Missing`, code `data.field`, with the nearest field as hint.
    pub(crate) fn check_in(&self, items: &[Value], cx: &Context) -> Result<()> {
        if cx.stream().is_some_and(StreamProgress::is_settled) {
            return Ok(());
        }
        let has_maps = items.iter().any(|item| item.as_map().is_some());
        let is_there = items.iter().any(|item| self.of(item).is_some());
        match cx.stream() {
            Some(stream) if is_there => stream.settle(),
            Some(stream) if has_maps && stream.advance(0) + items.len() as u64 >= PATIENT_ITEMS => {
                stream.settle();
                self.warn(items, cx);
            }
            Some(stream) if has_maps => stream.warn_at_end(|| self.absent(items)),
            None if has_maps && !is_there => return Err(self.absent(items)),
            _ => {}
        }
        Ok(())
    }

    /// Reports that no item of a stream has had the field so far.
    pub(crate) fn warn(&self, items: &[Value], cx: &Context) {
        let error = self.absent(items);
        let (unit, hint) = (cx.unit(), error.hint().unwrap_or_default());
        tracing::warn!(target: "kailash::data", %unit, hint, "{} so far", error.message());
    }

    /// The error for a field that no item has, with what the first of `items` have.
    fn absent(&self, items: &[Value]) -> Error {
        let known = names(items);
        let error = Error::missing("data.field", format!("no item has a field `{}`", self.name));
        error.with_hint(match nearest(&self.name, known.iter().map(|name| name.as_str())) {
            Some(near) => format!("did you mean `{near}`?"),
            None => {
                let known: Vec<&str> = known.iter().map(|name| name.as_str()).take(12).collect();
                format!("their fields are: {}; nodes with `optional: true` accept others", known.join(", "))
            }
        })
    }
}

/// The names of the fields of the first items.
fn names(items: &[Value]) -> BTreeSet<&Text> {
    items.iter().filter_map(Value::as_map).take(SAMPLE).flat_map(Map::keys).collect()
}

/// The fields that no item of a stream had so far.
pub(crate) struct UnseenFields {
    fields: Vec<Field>,
    items: u64,
    /// The first items, for the names of their fields.
    sample: Vec<Value>,
}

impl UnseenFields {
    /// All of `fields`, before the first item.
    pub(crate) fn new(fields: impl Iterator<Item = Field>) -> Self {
        Self { fields: fields.collect(), items: 0, sample: Vec::new() }
    }

    /// Looks for them in the next `items`, and reports those that are still missing after [`PATIENT_ITEMS`].
    pub(crate) fn look(&mut self, items: &[Item], cx: &Context) {
        if self.fields.is_empty() {
            return;
        }
        self.fields.retain(|field| !items.iter().any(|item| field.of(&item.value).is_some()));
        let missing = SAMPLE.saturating_sub(self.sample.len());
        self.sample.extend(items.iter().take(missing).map(|item| item.value.clone()));
        self.items += items.len() as u64;
        if self.items >= PATIENT_ITEMS {
            self.report(cx);
        }
    }

    /// Notes that items had all of the fields.
    pub(crate) fn clear(&mut self) {
        self.fields.clear();
    }

    /// Reports those that are missing, once.
    pub(crate) fn report(&mut self, cx: &Context) {
        let fields = std::mem::take(&mut self.fields);
        if self.items > 0 {
            fields.iter().for_each(|field| field.warn(&self.sample, cx));
        }
    }
}

/// Notes that a body has worked on `columns` of its stream, and that they had the field that it needs.
pub(crate) fn note_columns(columns: &Columns, cx: &Context) {
    if let Some(stream) = cx.stream() {
        stream.advance(columns.len());
        stream.settle();
    }
}

/// Evaluates `expr` for an item: the names in it are the item's keys, and `item` is the item as a whole.
pub(crate) fn eval(expr: &Expr, item: &Value, index: usize) -> Result<Value> {
    expr.eval_item(ITEM, item).map_err(|error| at_item(error, index))
}

/// The error at the item at position `index`.
pub(crate) fn at_item(error: Error, index: usize) -> Error {
    error.at(format!("item {index}"))
}
