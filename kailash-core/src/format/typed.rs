//! Reads individual typed fields and reports their issues.

use serde::de::DeserializeOwned;

use super::issue_collector::{DocumentLocation, IssueCollector};
use crate::{Map, Text, Value, from_value, nearest, validate::Issue};

/// Reads a string, and reports any other value.
pub(super) fn text(
    value: Value,
    at: DocumentLocation<'_>,
    field: &str,
    issues: &mut IssueCollector,
) -> Option<Text> {
    match value {
        Value::Str(text) => Some(text),
        other => {
            issues.wrong_shape(at, field, "text", &other);
            None
        }
    }
}

/// Reads a non-negative integer, and reports any other value.
pub(super) fn unsigned(
    value: &Value,
    at: DocumentLocation<'_>,
    field: &str,
    issues: &mut IssueCollector,
) -> Option<u64> {
    let number = value.as_u64();
    if number.is_none() {
        issues.wrong_shape(at, field, "a whole number from 0", value);
    }
    number
}

/// Reads a map, treating null as empty, and reports any other value.
pub(super) fn map(value: Value, at: DocumentLocation<'_>, field: &str, issues: &mut IssueCollector) -> Map {
    match value.into_map() {
        Ok(map) => map,
        Err(Value::Null) => Map::new(),
        Err(other) => {
            issues.wrong_shape(at, field, "a map", &other);
            Map::new()
        }
    }
}

/// Deserializes a typed value, and reports a mismatch.
pub(super) fn deserialize<T: DeserializeOwned>(
    value: &Value,
    at: DocumentLocation<'_>,
    field: &str,
    issues: &mut IssueCollector,
) -> Option<T> {
    if matches!(value, Value::List(_)) {
        issues.wrong_shape(at, field, "a map", value);
        return None;
    }
    let error = match from_value(value) {
        Ok(data) => return Some(data),
        Err(error) => error,
    };
    let message = error.message();
    let mut quoted = message.split('`').skip(1).step_by(2);
    let issue = match (message.starts_with("unknown field"), quoted.next()) {
        (true, Some(unknown)) => {
            let issue = Issue::error("document.field.unknown", format!("unknown field `{unknown}`"));
            match nearest(unknown, quoted) {
                Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
                None => issue,
            }
        }
        _ if message.starts_with("missing field") => Issue::error("document.field.missing", message),
        _ => Issue::error("document.shape", message),
    };
    issues.push(
        at,
        field,
        match error.place() {
            Some(location) => issue.at(location),
            None => issue,
        },
    );
    None
}

/// Decodes an optional struct. Returns `None` if `value` is invalid.
pub(super) fn decode<T: DeserializeOwned>(value: &Value) -> Option<Option<T>> {
    if value.as_list().is_some() { None } else { from_value(value).ok() }
}

/// Whether `value` is null or an empty map.
pub(super) fn is_empty(value: &Value) -> bool {
    value.is_null() || value.as_map().is_some_and(Map::is_empty)
}

/// Whether `value` is a position on a canvas: `[x, y]`.
pub(super) fn is_position(value: &Value) -> bool {
    value.as_list().is_some_and(|items| items.len() == 2 && items.iter().all(|item| item.as_f64().is_some()))
}
