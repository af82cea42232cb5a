//! Everything that the engine may call, each with its charge to the [budget](super::budget).
//!
//! Three rules bound an evaluation:
//! 1. The environment starts empty, and `builtins` lists what is added. A new filter of the engine is not available.
//! 2. [`rewrite`](super::rewrite) replaces each operator whose cost depends on its operands with a filter of `syntax`.
//! 3. Each list or map that an evaluation makes passes `made`, which bounds its size and depth. None is lazy.

mod builtins;
mod made;
mod syntax;

use std::fmt::{self, Write};

use minijinja::{Environment, Error, Value, value::ValueKind};

pub(super) use self::made::{admit, concatenated, list, repeated};
use super::{
    MAX_TEXT,
    budget::{self, Limit},
    convert::viewed,
};
use crate::MAX_DEPTH;

/// The bytes of text that are searched, compared or hashed in one step.
const SCANNED_PER_STEP: usize = 32;

/// Adds the allowed filters, tests and functions to `environment`.
pub(super) fn install(environment: &mut Environment<'_>) {
    builtins::install(environment);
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
    match byte_length(value) / SCANNED_PER_STEP {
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
    if let Some(data) = viewed(value) {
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
    let inner = || levels.checked_sub(1).ok_or_else(|| budget::exceed(Limit::Depth));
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

/// Charges `a == b`, which visits no more than the smaller of the two holds.
#[inline]
pub(super) fn compare(a: &Value, b: &Value) -> Result<(), Error> {
    match (a.as_object(), b.as_object()) {
        (Some(one), Some(other)) => walk(if one.enumerator_len() <= other.enumerator_len() { a } else { b }),
        _ => scan(if byte_length(a) <= byte_length(b) { a } else { b }),
    }
}

/// Refuses a text of more than [`MAX_TEXT`] bytes.
pub(super) fn within(length: usize) -> Result<(), Error> {
    if length <= MAX_TEXT { Ok(()) } else { Err(budget::exceed(Limit::Text(MAX_TEXT as u64))) }
}

/// `value` as the engine prints it, in [`MAX_TEXT`] bytes at most.
pub(super) fn printed(value: &Value) -> Result<String, Error> {
    struct Bounded(String);
    impl Write for Bounded {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            within(self.0.len() + text.len()).map_err(|_| fmt::Error)?;
            budget::spend(1 + text.len() / SCANNED_PER_STEP).map_err(|_| fmt::Error)?;
            self.0.push_str(text);
            Ok(())
        }
    }
    let mut text = Bounded(String::new());
    write!(text, "{value}").map_err(|_| budget::exceed(Limit::Text(MAX_TEXT as u64)))?;
    Ok(text.0)
}

/// The texts `parts` as one.
pub(super) fn joined_text(parts: &[&str]) -> Result<Value, Error> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    if length >= budget::LARGE_TEXT {
        // The engine copies the text once more.
        budget::afford(2 * length)?;
    }
    admit(parts.concat().into())
}
