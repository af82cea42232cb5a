//! The values of a condition, and Python's rules for comparing, hashing and iterating them.

use std::{cmp::Ordering, sync::Arc};

use kailash_core::{
    Error, List, Map, Text, Value,
    comparison::{Comparison, SortKey, display_value},
    data_warnings::record,
    reading::as_number,
};

use super::budget::{EvalResult, WorkBudget, raise};
use crate::template::python::{self, type_name};

/// Starts the keys of sets and dicts that are not texts. JSON follows it.
const KEY_MARK: char = '\0';

/// The value of a term.
#[derive(Clone, Debug)]
pub(super) enum Operand {
    Data(Value),
    /// The members by their [`key`]. Inside a list or dict, a set becomes a list.
    Set(Map),
    /// A built-in function or type, as in `key=len` and `isinstance(x, str)`.
    Builtin(&'static str),
}

impl<T: Into<Value>> From<T> for Operand {
    fn from(value: T) -> Self {
        Self::Data(value.into())
    }
}

impl Operand {
    /// Creates the set of `items`.
    pub(super) fn set(items: &[Value], budget: &mut WorkBudget) -> EvalResult<Self> {
        budget.container(items.to_vec())?;
        items
            .iter()
            .map(|item| Ok((key(item, budget)?, item.clone())))
            .collect::<EvalResult<_>>()
            .map(Self::Set)
    }

    pub(super) fn into_value(self) -> Value {
        match self {
            Self::Data(value) => value,
            Self::Set(members) => members.values().cloned().collect(),
            Self::Builtin(name) => class(name),
        }
    }

    pub(super) fn is_truthy_in_python(&self) -> bool {
        match self {
            Self::Data(value) => value.is_truthy_in_python(),
            Self::Set(members) => !members.is_empty(),
            Self::Builtin(_) => true,
        }
    }
}

/// Returns the value that stands for the type `name`.
pub(super) fn class(name: &str) -> Value {
    format!("<class '{name}'>").into()
}

/// Returns an integer or a boolean as an integer.
pub(crate) fn as_integer(value: &Value) -> Option<i128> {
    match value {
        Value::Bool(flag) => Some(i128::from(*flag)),
        Value::Int(number) => Some(i128::from(*number)),
        Value::UInt(number) => Some(i128::from(*number)),
        _ => None,
    }
}

/// Returns a number or a boolean as a float.
pub(super) fn as_float(value: &Value) -> Option<f64> {
    value.as_bool().map(f64::from).or_else(|| value.as_f64())
}

/// Returns `value` as an index or a count.
pub(super) fn as_index(value: &Value) -> EvalResult<i64> {
    match as_integer(value) {
        Some(number) => Ok(i64::try_from(number).unwrap_or(i64::MAX)),
        None => raise(format!("'{}' object cannot be interpreted as an integer", type_name(value))),
    }
}

/// Returns the key of `value` in a set or a dict. Equal values have the same key.
pub(super) fn key(value: &Value, budget: &mut WorkBudget) -> EvalResult<Text> {
    let json = match value {
        Value::Str(text) => return Ok(budget.scan(text).map(|()| text.clone())?),
        Value::Map(_) => return raise("unhashable type: 'dict'"),
        Value::Bool(flag) => u8::from(*flag).to_string(),
        Value::Float(number) => number.to_string(),
        other => other.to_json()?,
    };
    budget.reserve_text(json.len())?;
    Ok(format!("{KEY_MARK}{json}").into())
}

/// Returns the value whose [`key`] is `key`.
pub(super) fn key_value(key: &Text) -> Value {
    key.strip_prefix(KEY_MARK).and_then(python::parse_json).unwrap_or_else(|| key.clone().into())
}

/// Returns the items that a `for` visits.
pub(super) fn items(value: &Value, budget: &mut WorkBudget) -> EvalResult<List> {
    match value {
        Value::List(items) => Ok(budget.spend(items.len()).map(|()| Arc::clone(items))?),
        Value::Map(map) => {
            budget.reserve_items(map.len())?;
            Ok(Arc::new(map.keys().map(key_value).collect()))
        }
        Value::Str(text) => {
            budget.reserve_items(text.len())?;
            Ok(Arc::new(text.chars().map(|c| Value::from(&*c.encode_utf8(&mut [0; 4]))).collect()))
        }
        other => raise(format!("'{}' object is not iterable", type_name(other))),
    }
}

/// Returns the dict of a list of pairs.
pub(super) fn dict(pairs: &[Value], budget: &mut WorkBudget) -> EvalResult<Map> {
    let entry = |pair: &Value| match pair.as_list() {
        Some([name, value]) => Ok((key(name, budget)?, value.clone())),
        _ => raise("cannot convert dictionary update sequence element to a sequence"),
    };
    pairs.iter().map(entry).collect()
}

/// Returns Python's `a == b`, in which `True` equals 1, and a text equals no number.
pub(crate) fn equal(a: &Value, b: &Value, budget: &mut WorkBudget) -> EvalResult<bool> {
    budget.scan(a.as_str().unwrap_or_default())?;
    match (a, b) {
        (Value::List(a), Value::List(b)) => {
            Ok(a.len() == b.len() && first_difference(a, b, budget)?.is_none())
        }
        (Value::Map(a), Value::Map(b)) if a.len() == b.len() => {
            for (name, a) in a.iter() {
                budget.scan(name)?;
                let Some(b) = b.get(name) else { return Ok(false) };
                if !equal(a, b, budget)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        (Value::Map(_), _) => Ok(false),
        (Value::Bool(_), _) | (_, Value::Bool(_)) => Ok(as_float(a) == as_float(b)),
        _ => Ok(a == b),
    }
}

fn first_difference(a: &[Value], b: &[Value], budget: &mut WorkBudget) -> EvalResult<Option<usize>> {
    for (index, (a, b)) in a.iter().zip(b).enumerate() {
        if !equal(a, b, budget)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Returns the position of the first item that equals `wanted`.
pub(crate) fn find(items: &[Value], wanted: &Value, budget: &mut WorkBudget) -> EvalResult<Option<usize>> {
    for (index, item) in items.iter().enumerate() {
        if equal(item, wanted, budget)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Orders two numbers, texts or lists for the operator `symbol`. NaN has no order. Unlike in Python, two
/// times compare as instants.
pub(crate) fn order(
    symbol: &str,
    a: &Value,
    b: &Value,
    budget: &mut WorkBudget,
) -> EvalResult<Option<Ordering>> {
    budget.scan(a.as_str().unwrap_or_default())?;
    match (a, b, as_float(a).zip(as_float(b))) {
        (Value::List(a), Value::List(b), _) => match first_difference(a, b, budget)? {
            Some(index) => order(symbol, &a[index], &b[index], budget),
            None => Ok(Some(a.len().cmp(&b.len()))),
        },
        (Value::Bool(_), _, Some((a, b))) | (_, Value::Bool(_), Some((a, b))) => Ok(a.partial_cmp(&b)),
        (Value::Str(_), Value::Str(other), _) => {
            budget.scan(other)?;
            Ok(text_order(a, b))
        }
        (_, _, Some(_)) => Ok(Comparison::Text.order(a, b)),
        _ => {
            if a.as_str().or(b.as_str()).is_some() && as_float(a).or(as_float(b)).is_some() {
                record_text_for_number(a, b);
            }
            let a = type_name(a);
            let b = type_name(b);
            raise(format!("'{symbol}' not supported between instances of '{a}' and '{b}'"))
        }
    }
}

/// Orders two texts. Numbers in quotes keep Python's order, with a warning where their values have another.
fn text_order(a: &Value, b: &Value) -> Option<Ordering> {
    let by_value = Comparison::Number.order(a, b);
    let by_code_points = a.partial_cmp(b);
    if by_value == by_code_points || as_number(a).is_none() {
        return by_value;
    }
    record_text_for_number(a, b);
    by_code_points
}

fn record_text_for_number(a: &Value, b: &Value) {
    const CODE: &str = "compare.text";
    record(CODE, || {
        let [a, b] = [a, b].map(display_value);
        Error::invalid(CODE, format!("{a} and {b} are not compared as numbers, because a pipeline keeps text as text"))
            .with_hint("send numbers without quotes; in the Studio dialect, `float(..)` and `to_number(..)` convert them")
    });
}

/// Sorts pairs of a key and an item by their keys, and returns the items. Equal keys keep their order.
///
/// This is a merge sort, because a comparison can fail, and the standard sort may panic without a total order.
pub(crate) fn sort_by_keys(pairs: &[(Value, Value)], budget: &mut WorkBudget) -> EvalResult<Vec<Value>> {
    let mut sorted: Vec<&(Value, Value)> = pairs.iter().collect();
    let mut width = 1;
    while width < sorted.len() {
        let mut merged = Vec::with_capacity(sorted.len());
        for run in sorted.chunks(2 * width) {
            let (mut left, mut right) = run.split_at(width.min(run.len()));
            while let ([first, left_rest @ ..], [second, right_rest @ ..]) = (left, right) {
                if order("<", &second.0, &first.0, budget)? == Some(Ordering::Less) {
                    merged.push(*second);
                    right = right_rest;
                } else {
                    merged.push(*first);
                    left = left_rest;
                }
            }
            merged.extend(left.iter().chain(right).copied());
        }
        sorted = merged;
        width *= 2;
    }
    Ok(sorted.into_iter().map(|(_, item)| item.clone()).collect())
}

/// Returns the first item whose key is the greatest, or with `Ordering::Less` the least. A word never beats a
/// number or a time.
pub(crate) fn extreme(
    pairs: &[(Value, Value)],
    wanted: Ordering,
    budget: &mut WorkBudget,
) -> EvalResult<Option<Value>> {
    let is_word =
        |key: &Value| key.as_bool().is_none() && !SortKey::new(Comparison::Number, key).is_measure();
    let Some((mut best, rest)) = pairs.split_first() else { return Ok(None) };
    for pair in rest {
        let is_better =
            order(if wanted.is_lt() { "<" } else { ">" }, &pair.0, &best.0, budget)? == Some(wanted);
        let [key_is_word, best_is_word] = [&pair.0, &best.0].map(is_word);
        if (best_is_word && !key_is_word) || (is_better && key_is_word == best_is_word) {
            best = pair;
        }
    }
    Ok(Some(best.1.clone()))
}
