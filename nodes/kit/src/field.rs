//! Access to the fields of an item by name or dot path, and detection of missing fields.

use std::collections::BTreeSet;

use kailash_core::{
    Error, Map, Path, Result, Text, Value,
    columns::{Column, Columns},
    data_warnings::DataWarnings,
    expr::{EvaluationDeadline, Expr},
    nearest,
    node::{Context, Inputs, Item, StreamProgress},
};

/// Number of items processed between two cancellation checks.
pub const CANCEL_CHECK_ITEMS: usize = 16;

/// The name that refers to the whole item in expressions.
pub const ITEM: &str = "item";

/// Number of items sampled to suggest a similar field name.
const SAMPLE_ITEMS: usize = 100;

/// Number of stream items that may lack a field before a warning is logged.
pub(crate) const MISSING_FIELD_WARN_ITEMS: u64 = 1000;

/// A field of an item: a name, or a dot path such as `address.city`. A key that equals the whole path takes precedence.
#[derive(Clone, Debug)]
pub struct Field {
    name: String,
    path: Option<Path>,
}

impl Field {
    /// Creates a field from a name or dot path.
    pub fn new(name: &str) -> Self {
        let path = name.contains(['.', '[']).then(|| Path::parse(name));
        Self { name: name.to_owned(), path }
    }

    /// Returns the field named by input `index`, or `None` if the input is absent or empty.
    pub fn from_input(inputs: &Inputs, index: usize) -> Option<Self> {
        inputs.get(index).and_then(Value::as_str).filter(|name| !name.is_empty()).map(Self::new)
    }

    /// Returns the name as configured.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the value of the field in `item`, or `None` if it is missing or the item is not a map.
    pub fn get(&self, item: &Value) -> Option<Value> {
        match (item.as_map()?.get_cloned(&self.name), &self.path) {
            (Some(value), _) => Some(value),
            (None, Some(path)) => path.resolve(item).ok(),
            (None, None) => None,
        }
    }

    /// Returns the column of the field. If there is none, a path may still resolve to values, which only [`Field::get`]
    /// finds.
    pub fn column<'c>(&self, columns: &'c Columns) -> Option<&'c Column> {
        columns.column(&self.name).map(|column| &**column)
    }

    /// Rejects a field that no map in `items` has, so that a typo is not mistaken for missing data.
    ///
    /// A stream may provide the field later. Until then the node of a flow is failing, and it warns after
    /// `MISSING_FIELD_WARN_ITEMS` items or at the end, whichever comes first.
    ///
    /// # Errors
    /// Kind `Missing`, code `data.field`, with the most similar field name as the hint.
    pub fn check_present(&self, items: &[Value], cx: &Context) -> Result<()> {
        if cx.stream().is_some_and(StreamProgress::is_settled) {
            return Ok(());
        }
        let has_maps = items.iter().any(|item| item.as_map().is_some());
        let is_present = items.iter().any(|item| self.get(item).is_some());
        match cx.stream() {
            Some(stream) if is_present => settle(stream, cx),
            Some(stream) if has_maps => {
                stream.warn_at_end(|| {
                    let error = self.missing_error(items);
                    cx.report_field(Err(&error));
                    error
                });
                let is_due = stream.advance(0) + items.len() as u64 >= MISSING_FIELD_WARN_ITEMS;
                if is_due && stream.take_warning().is_some() {
                    self.warn(items, cx);
                }
            }
            None if has_maps && !is_present => return Err(self.missing_error(items)),
            _ => {}
        }
        Ok(())
    }

    /// Warns that no item of the stream has had the field so far. Each field of a node has a warning of its own.
    pub fn warn(&self, items: &[Value], cx: &Context) {
        cx.warn(&format!("data.field {}", self.name), 1, || self.missing_error(items));
    }

    /// Builds the error for a field that no item has. The hint names fields of the first `items`.
    fn missing_error(&self, items: &[Value]) -> Error {
        let available = field_names(items);
        let error = Error::missing("data.field", format!("no item has a field `{}`", self.name));
        error.with_hint(match nearest(&self.name, available.iter().map(|name| name.as_str())) {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => {
                let available: Vec<&str> = available.iter().map(|name| name.as_str()).take(12).collect();
                format!(
                    "available fields: {}; nodes with `optional: true` accept missing fields",
                    available.join(", ")
                )
            }
        })
    }
}

/// Returns the field names of the first items.
fn field_names(items: &[Value]) -> BTreeSet<&Text> {
    items.iter().filter_map(Value::as_map).take(SAMPLE_ITEMS).flat_map(Map::keys).collect()
}

/// Tracks the fields that no item of a stream has had so far.
pub struct UnseenFields {
    fields: Vec<Field>,
    items: u64,
    /// The first items, used to suggest field names.
    sample: Vec<Value>,
}

impl UnseenFields {
    /// Starts with all `fields` unseen.
    pub fn new(fields: impl Iterator<Item = Field>) -> Self {
        Self { fields: fields.collect(), items: 0, sample: Vec::new() }
    }

    /// Marks the fields of `items` as seen. Reports those still missing after `MISSING_FIELD_WARN_ITEMS` items.
    pub fn observe(&mut self, items: &[Item], cx: &Context) {
        if self.fields.is_empty() {
            return;
        }
        self.fields.retain(|field| !items.iter().any(|item| field.get(&item.value).is_some()));
        let remaining = SAMPLE_ITEMS.saturating_sub(self.sample.len());
        self.sample.extend(items.iter().take(remaining).map(|item| item.value.clone()));
        self.items += items.len() as u64;
        if self.items >= MISSING_FIELD_WARN_ITEMS {
            self.report(cx);
        }
    }

    /// Marks all fields as seen.
    pub fn clear(&mut self) {
        self.fields.clear();
    }

    /// Reports one warning for each missing field.
    pub fn report(&mut self, cx: &Context) {
        let fields = std::mem::take(&mut self.fields);
        if self.items > 0 {
            fields.iter().for_each(|field| field.warn(&self.sample, cx));
        }
    }
}

/// Records that a node has processed `columns` of its stream, and that they contained the required field.
pub fn record_columns(columns: &Columns, cx: &Context) {
    if let Some(stream) = cx.stream() {
        stream.advance(columns.len());
        settle(stream, cx);
    }
}

fn settle(stream: &StreamProgress, cx: &Context) {
    if !stream.is_settled() {
        stream.settle();
        cx.report_field(Ok(()));
    }
}

/// Runs `work`, and reports the warnings of its comparisons as those of `field`. Its expressions end at the timeout of the run.
pub fn comparing<T>(field: Option<&Field>, cx: &Context, work: impl FnOnce() -> T) -> T {
    let _deadline = EvaluationDeadline::of(cx);
    let mut warnings = DataWarnings::default();
    let result = warnings.collect(work);
    warnings.report(cx, |example| match field {
        Some(field) => example.at(format!("field `{}`", field.name)),
        None => example,
    });
    result
}

/// Evaluates `expr` for an item. Names refer to the item's keys, and `item` refers to the whole item.
pub fn eval(expr: &Expr, item: &Value, index: usize) -> Result<Value> {
    expr.eval_item(ITEM, item).map_err(|error| at_item(error, index))
}

/// Adds `item` to the error of a stage. The runtime finds the item of a list by its index, but retains no batch.
pub fn with_streamed_item(error: Error, item: &Value, cx: &Context) -> Error {
    if cx.stream().is_some() { error.with_item(item) } else { error }
}

/// Adds the item index to the location of `error`.
pub fn at_item(error: Error, index: usize) -> Error {
    error.at(format!("item {index}"))
}

/// Returns the first step of an expression's `lookup` that `item` lacks, with the value in which it is missing.
#[must_use]
pub fn missing_step<'l>(item: &Value, lookup: &'l [Text]) -> Option<(&'l Text, Value)> {
    let steps = match lookup {
        [first, rest @ ..] if first == ITEM => rest,
        all => all,
    };

    let mut value = item.clone();
    for step in steps {
        let next = match &value {
            Value::Map(fields) => fields.get_cloned(step),
            Value::List(values) => values.get(step.parse::<usize>().ok()?).cloned(),
            Value::Null => None,
            _ => return None,
        };
        match next {
            Some(next) => value = next,
            None => return Some((step, value)),
        }
    }
    None
}
