//! Which values are one key.

use super::{canonical_time, plain_number};
use crate::{Map, Result, Value, data_warnings::DataWarnings};

/// Returns the form in which `key` is matched, or `None` if it has that form. `1.0` and `"1"` become `1`, also in lists
/// and maps, and `"01"` stays. The partitions of stored flows depend on this rule.
#[must_use]
pub fn matching_form(key: &Value) -> Option<Value> {
    match key {
        Value::Float(_) => key.as_i64().map(Value::Int),
        Value::Str(text) => key_number(text),
        Value::List(parts) => {
            let mut matched = None;
            for (index, part) in parts.iter().enumerate() {
                if let Some(part) = matching_form(part) {
                    matched.get_or_insert_with(|| parts.to_vec())[index] = part;
                }
            }
            matched.map(Value::list)
        }
        Value::Map(parts) => {
            let mut matched = None;
            for (name, part) in parts.iter() {
                if let Some(part) = matching_form(part) {
                    matched.get_or_insert_with(|| Map::clone(parts)).insert(name.clone(), part);
                }
            }
            matched.map(Value::from)
        }
        _ => None,
    }
}

/// Returns the number that `text` stands for in a key. A whole number is an integer.
#[must_use]
pub fn key_number(text: &str) -> Option<Value> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || c == '-') {
        return None;
    }

    let number = match text.bytes().filter(|byte| *byte == b'.').count() {
        0 => plain_number(text)?,
        // A key such as `1.250` is not calculated with, so its point puts no result in doubt.
        1 => DataWarnings::default().collect(|| plain_number(text))?,
        // Such as the version `10.100.200`, whose points separate no thousands.
        _ => return None,
    };
    Some(number.as_i64().map_or(number, Value::Int))
}

/// Returns the key by which rows with this value are looked up. Numbers use their shortest text, so `7`, `7.0` and
/// `"7"` are the same key, and `"007"` is a different one. Equal times are the same key.
///
/// # Errors
/// Kind `Invalid` for a value that JSON cannot represent.
pub fn key_text(value: &Value) -> Result<String> {
    match (matching_form(value), value.as_str().and_then(canonical_time)) {
        (Some(matched), _) => matched.to_json(),
        (None, Some(time)) => Value::from(time).to_json(),
        (None, None) => value.to_json(),
    }
}
