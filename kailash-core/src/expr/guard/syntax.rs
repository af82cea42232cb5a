//! The filters that replace `~`, indexing, slices, literals and assignments, and the formatter for `{{ .. }}`.

use minijinja::{
    AutoEscape, Environment, Error, ErrorKind, Output, State, Value, escape_formatter, filters,
    value::ValueKind,
};

use super::{
    byte_length,
    collections::{ITEM_BYTES, ValueFootprint, admit, list_like},
    scan, to_bounded_string, walk,
};
use crate::expr::{
    budget,
    library::{formats, time},
    operators::invalid_operation,
};

/// Registers the filters and the formatter in `environment`.
pub(super) fn install(environment: &mut Environment<'_>) {
    environment.add_filter("_concat", concat);
    environment.add_filter("_item", item);
    environment.add_filter("_field", time::field);
    environment.add_filter("_percent", formats::percent);
    environment.add_filter("_slice", slice);
    environment.add_filter("_made", admit);
    environment.add_filter("_key", |key: Value| walk(&key).map(|()| key));
    environment.add_filter("_stored", |value: Value| ValueFootprint::of(&value).map(|_| value));
    environment.add_filter("_spread", spread);
    environment.add_filter("_cycled", |items: Value| match items.len() {
        Some(0) | None => Err(invalid_operation("`loop.cycle` needs at least one item".to_owned())),
        Some(_) => Ok(items),
    });
    environment.add_filter("_wrote", |bytes: usize| budget::write(bytes).map(|()| ""));
    environment.set_formatter(emit);
}

/// `a ~ b ~ c`.
fn concat(state: &State<'_, '_>, parts: &[Value]) -> Result<Value, Error> {
    let length: usize = parts.iter().map(byte_length).sum();
    // The engine copies the text once more.
    if length >= budget::LARGE_TEXT_BYTES {
        budget::ensure_capacity(2 * length)?;
    }
    let mut joined = String::with_capacity(length);
    for part in parts {
        match part.as_str() {
            Some(text) => joined.push_str(text),
            // Defer to the engine: `'a' if false` is empty text, and an undefined name is an error.
            None if part.is_undefined() => drop(filters::string(state, part)?),
            None => {
                joined.push_str(&to_bounded_string(part)?);
                budget::ensure_capacity(2 * joined.len())?;
            }
        }
    }
    admit(joined.into())
}

/// `container[key]`. An index into text counts characters, and a key is hashed.
pub(super) fn item(container: &Value, key: &Value) -> Result<Value, Error> {
    scan(container)?;
    walk(key)?;
    container.get_item(key)
}

/// `container[start:stop:step]`, as in Python.
fn slice(container: &Value, start: &Value, stop: &Value, step: &Value) -> Result<Value, Error> {
    let bound = |bound: &Value| (!bound.is_none()).then(|| i64::try_from(bound.clone())).transpose();
    let start = bound(start)?;
    let stop = bound(stop)?;
    let step = bound(step)?.unwrap_or(1);
    if step == 0 {
        return Err(invalid_operation("cannot slice by step size of 0".to_owned()));
    }
    let length = container.len().unwrap_or(0);
    let (first, count) = span(length, start, stop, step);
    let stride = usize::try_from(step.unsigned_abs()).unwrap_or(usize::MAX);
    let positions =
        (0..count).map(|index| if step > 0 { first + index * stride } else { first - index * stride });
    match container.kind() {
        ValueKind::Undefined => Err(ErrorKind::UndefinedError.into()),
        ValueKind::None => Ok(Vec::<Value>::new().into()),
        ValueKind::String => {
            scan(container)?;
            budget::spend(count.saturating_mul(stride).min(length) / 8)?;
            budget::ensure_capacity(count.saturating_mul(2))?;
            let chars = container.as_str().unwrap_or_default().chars();
            let text: String = if step > 0 {
                chars.skip(first).step_by(stride).take(count).collect()
            } else {
                budget::spend(length / 8)?;
                chars.rev().skip(length.saturating_sub(first + 1)).step_by(stride).take(count).collect()
            };
            admit(text.into())
        }
        ValueKind::Bytes => {
            budget::spend(count / 8)?;
            let bytes = container.as_bytes().unwrap_or_default();
            admit(Value::from_bytes(positions.filter_map(|index| bytes.get(index).copied()).collect()))
        }
        ValueKind::Seq => {
            budget::ensure_capacity(count.saturating_mul(ITEM_BYTES))?;
            list_like(
                container,
                positions.map(|index| container.get_item_by_index(index)).collect::<Result<_, _>>()?,
            )
        }
        kind => Err(invalid_operation(format!("value of type {kind} cannot be sliced"))),
    }
}

/// Returns the first position and the length of a slice of `length` items. `step` is not 0.
fn span(length: usize, start: Option<i64>, stop: Option<i64>, step: i64) -> (usize, usize) {
    let length = i128::try_from(length).unwrap_or(0);
    let step = i128::from(step);
    let (low, high) = if step > 0 { (0, length) } else { (-1, length - 1) };
    let clamp_index = |index: i64| (i128::from(index) + if index < 0 { length } else { 0 }).clamp(low, high);
    let (from, to) = if step > 0 { (low, high) } else { (high, low) };
    let first = start.map_or(from, clamp_index);
    let end = stop.map_or(to, clamp_index);
    let count = ((end - first) * step.signum() + step.abs() - 1) / step.abs();
    (usize::try_from(first).unwrap_or(0), usize::try_from(count).unwrap_or(0))
}

/// Charges the operand of `*` or `**` in a call, whose items the engine copies to its stack.
fn spread(arguments: Value) -> Result<Value, Error> {
    walk(&arguments)?;
    let count = arguments.len().unwrap_or(0);
    budget::spend(count)?;
    // The engine does not report when the call returns. The fuel bounds short lists.
    budget::hold(count.saturating_sub(8).saturating_mul(4 * ITEM_BYTES))?;
    Ok(arguments)
}

/// Writes `{{ value }}`. The output may be captured by a `set` block, which is otherwise unbounded.
fn emit(out: &mut Output<'_>, state: &mut State<'_, '_>, value: &Value) -> Result<(), Error> {
    if value.as_object().is_some() {
        return emit(out, state, &to_bounded_string(value)?.into());
    }
    let mut length = byte_length(value).max(8);
    if !matches!(state.auto_escape(), AutoEscape::None) && !value.is_safe() {
        let bytes = value.as_bytes().unwrap_or_default().iter();
        length += 5 * bytes.filter(|byte| b"<>&\"'/".contains(byte)).count();
    }
    budget::write(length)?;
    escape_formatter(out, state, value)
}
