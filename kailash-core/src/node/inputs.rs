//! The input values of a node body.

use std::sync::Arc;

use smallvec::SmallVec;

use super::Woken;
use crate::{Error, Map, Result, Text, Value, reading::as_number};

/// The input values of a node, indexed in the order of its declared inputs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Inputs {
    values: SmallVec<[Option<Value>; 3]>,
    extra: Option<Arc<[(Text, Value)]>>,
    woken: Option<Box<Woken>>,
}

impl Inputs {
    /// Creates an empty list of inputs.
    #[inline]
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends the value of the next input.
    #[inline]
    pub fn push(&mut self, value: Option<Value>) {
        self.values.push(value);
    }

    /// Replaces the value of input `index`. Panics if `index` is out of range.
    pub fn set(&mut self, index: usize, value: Value) {
        self.values[index] = Some(value);
    }

    /// Drops the inputs after the first `count`.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.values.truncate(count);
    }

    /// Sets the run parameters that a node with open inputs receives by name.
    pub fn set_extra(&mut self, extra: Arc<[(Text, Value)]>) {
        self.extra = Some(extra);
    }

    /// Returns the run parameters that are not declared inputs.
    pub fn extra(&self) -> impl Iterator<Item = (&Text, &Value)> {
        self.extra.iter().flat_map(|extra| extra.iter()).map(|(name, value)| (name, value))
    }

    /// Returns why the node was woken, if it is resuming from a suspension.
    #[must_use]
    pub fn woken(&self) -> Option<&Woken> {
        self.woken.as_deref()
    }

    /// Removes the wake reason, so that the next attempt starts from the beginning. For runtime implementations.
    pub fn take_woken(&mut self) -> Option<Woken> {
        self.woken.take().map(|woken| *woken)
    }

    /// Sets the wake reason. For runtime implementations.
    pub fn set_woken(&mut self, woken: Woken) {
        self.woken = Some(Box::new(woken));
    }

    /// Returns the number of inputs, including absent ones.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns whether there are no inputs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the value of input `index`, if it is present.
    #[inline]
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&Value> {
        self.values.get(index).and_then(Option::as_ref)
    }

    /// Moves the value out of input `index`, so that an unshared list can be modified in place.
    #[inline]
    pub fn take(&mut self, index: usize) -> Option<Value> {
        self.values.get_mut(index).and_then(Option::take)
    }

    /// Takes the value of input `index`, which must be declared as required or with a default.
    ///
    /// # Errors
    /// Kind `Missing` if the input is nevertheless absent.
    #[inline]
    pub fn value(&mut self, index: usize) -> Result<Value> {
        self.take(index).ok_or_else(|| Error::missing("input.absent", format!("input {index} is absent")))
    }

    /// Takes input `index` as text.
    ///
    /// # Errors
    /// Kind `Missing` if the input is absent, kind `Invalid` if it is not text.
    pub fn text(&mut self, index: usize) -> Result<Text> {
        match self.value(index)? {
            Value::Str(text) => Ok(text),
            other => Err(mismatch(index, "text", &other)),
        }
    }

    /// Returns input `index` as a boolean, or `None` if it is absent or null.
    ///
    /// # Errors
    /// Kind `Invalid` if the input is not a boolean.
    pub fn bool(&self, index: usize) -> Result<Option<bool>> {
        match self.get(index) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::Bool(b)) => Ok(Some(*b)),
            Some(other) => Err(mismatch(index, "bool", other)),
        }
    }

    /// Returns input `index` as an integer, or `None` if it is absent or null.
    ///
    /// # Errors
    /// Kind `Invalid` if the input is not an integer.
    pub fn int(&self, index: usize) -> Result<Option<i64>> {
        match self.get(index) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => value.as_i64().map(Some).ok_or_else(|| mismatch(index, "int", value)),
        }
    }

    /// Returns input `index` as a number, or `None` if it is absent or null. Numeric text is parsed.
    ///
    /// # Errors
    /// Kind `Invalid` if the input is not a number.
    pub fn number(&self, index: usize) -> Result<Option<f64>> {
        match self.get(index) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => {
                let number = as_number(value).and_then(|number| number.as_f64());
                number.map(Some).ok_or_else(|| mismatch(index, "number", value))
            }
        }
    }

    /// Takes input `index` as a list. A numeric array is converted to one value per element.
    ///
    /// # Errors
    /// Kind `Missing` if the input is absent, kind `Invalid` if it is not a list.
    pub fn list(&mut self, index: usize) -> Result<Vec<Value>> {
        match self.value(index)? {
            Value::List(items) => Ok(Arc::unwrap_or_clone(items)),
            Value::Array(array) => Ok((0..array.len()).filter_map(|i| array.numbers().get(i)).collect()),
            other => Err(mismatch(index, "list", &other)),
        }
    }

    /// Takes input `index` as a map.
    ///
    /// # Errors
    /// Kind `Missing` if the input is absent, kind `Invalid` if it is not a map.
    pub fn map(&mut self, index: usize) -> Result<Map> {
        self.value(index)?.into_map().map_err(|other| mismatch(index, "map", &other))
    }
}

impl FromIterator<Option<Value>> for Inputs {
    fn from_iter<I: IntoIterator<Item = Option<Value>>>(values: I) -> Self {
        Self { values: values.into_iter().collect(), extra: None, woken: None }
    }
}

fn mismatch(index: usize, expected: &str, actual: &Value) -> Error {
    Error::invalid("input.kind", format!("input {index} expects {expected}, not {}", actual.kind()))
}
