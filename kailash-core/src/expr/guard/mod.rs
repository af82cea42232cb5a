//! The filters, tests and functions that the engine may call, each charged to the [budget](super::budget).
//!
//! Three rules bound an evaluation:
//! 1. The environment starts empty, and `builtins` and `calls` are the allowlist. A filter that a later engine version
//!    adds is not available.
//! 2. [`rewrite`](super::rewrite) replaces each operator whose cost depends on its operands with a filter of `syntax`.
//! 3. Each list or map that an evaluation creates passes through `collections`, which bounds its size and depth. None
//!    is lazy.

mod builtins;
mod calls;
mod collections;
mod cost;
mod syntax;

use std::fmt::{self, Write};

use minijinja::{Environment, Error, Value, value::ValueKind};

#[cfg(test)]
pub(super) use self::calls::method_names;
pub(super) use self::{
    collections::{admit, concatenated, list, repeated},
    cost::charge_visit,
};
use super::{
    MAX_TEXT,
    budget::{self, BudgetLimit},
    convert::unwrap_view,
};
use crate::MAX_DEPTH;

/// The bytes of text that are searched, compared or hashed in one step.
const SCAN_BYTES_PER_STEP: usize = 32;

/// Adds the allowed filters, tests and functions to `environment`.
pub(super) fn install(environment: &mut Environment<'_>) {
    builtins::install(environment);
    calls::install(environment);
    syntax::install(environment);
}

/// The bytes of a text or buffer; 0 for other values.
#[inline]
fn byte_length(value: &Value) -> usize {
    value.as_bytes().map_or(0, <[u8]>::len)
}

/// Charges reading `value` once, if it is text.
#[inline]
pub(super) fn scan(value: &Value) -> Result<(), Error> {
    match byte_length(value) / SCAN_BYTES_PER_STEP {
        0 => Ok(()),
        steps => budget::spend(steps),
    }
}

/// Charges visiting everything in `value`, before it is compared or hashed.
#[inline]
pub(super) fn walk(value: &Value) -> Result<(), Error> {
    if value.as_object().is_some() { walk_object(value) } else { scan(value) }
}

fn walk_object(value: &Value) -> Result<(), Error> {
    if let Some(data) = unwrap_view(value) {
        return walk_data(&data, MAX_DEPTH);
    }
    let is_map = value.kind() == ValueKind::Map;
    for (key, part) in value.as_object().and_then(|object| object.try_iter_pairs()).into_iter().flatten() {
        budget::spend(2)?;
        if is_map {
            // Comparing maps hashes each key and then compares it, at every level of keys that are maps.
            walk(&key).and_then(|()| walk(&key))?;
        }
        walk(&part)?;
    }
    Ok(())
}

/// Charges visiting everything in `data`, which may have `levels` of lists and maps.
pub(super) fn walk_data(data: &crate::Value, levels: usize) -> Result<(), Error> {
    let inner = || levels.checked_sub(1).ok_or_else(|| budget::exceed(BudgetLimit::Depth));
    match data {
        crate::Value::List(items) => {
            let levels = inner()?;
            budget::spend(items.len())?;
            items.iter().try_for_each(|item| walk_data(item, levels))
        }
        crate::Value::Map(map) => {
            let levels = inner()?;
            budget::spend(map.len())?;
            map.values().try_for_each(|item| walk_data(item, levels))
        }
        crate::Value::Array(array) => budget::spend(array.len() / 16),
        _ => Ok(()),
    }
}

/// Charges `a == b`, which visits at most the contents of the smaller operand.
#[inline]
pub(super) fn compare(a: &Value, b: &Value) -> Result<(), Error> {
    match (a.as_object(), b.as_object()) {
        (Some(left), Some(right)) => {
            walk(if left.enumerator_len() <= right.enumerator_len() { a } else { b })
        }
        _ => scan(if byte_length(a) <= byte_length(b) { a } else { b }),
    }
}

/// Rejects a string of more than [`MAX_TEXT`] bytes.
pub(super) fn check_text_len(length: usize) -> Result<(), Error> {
    if length <= MAX_TEXT { Ok(()) } else { Err(budget::exceed(BudgetLimit::Text(MAX_TEXT as u64))) }
}

/// Formats `value` as the engine does, in at most [`MAX_TEXT`] bytes.
pub(super) fn to_bounded_string(value: &Value) -> Result<String, Error> {
    struct BoundedString(String);
    impl Write for BoundedString {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            check_text_len(self.0.len() + text.len()).map_err(|_| fmt::Error)?;
            budget::spend(1 + text.len() / SCAN_BYTES_PER_STEP).map_err(|_| fmt::Error)?;
            self.0.push_str(text);
            Ok(())
        }
    }
    let mut text = BoundedString(String::new());
    write!(text, "{value}").map_err(|_| budget::exceed(BudgetLimit::Text(MAX_TEXT as u64)))?;
    Ok(text.0)
}

/// Concatenates `parts`.
pub(super) fn concat_texts(parts: &[&str]) -> Result<Value, Error> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    if length >= budget::LARGE_TEXT_BYTES {
        // The engine copies the text once more.
        budget::ensure_capacity(2 * length)?;
    }
    admit(parts.concat().into())
}
