//! The types of fields: their values, and their form in SQLite and PostgreSQL.

use std::fmt;

use jiff::Timestamp;
use kailash_core::{Result, Value};
use kailash_nodes_sql::SqlDialect;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum size of text, bytes and JSON.
const MAX_VALUE_BYTES: usize = 1 << 20;
/// A float holds every integer up to this one.
pub(super) const MAX_EXACT_INTEGER: i64 = 1 << 53;
/// The start of the year 1 in seconds since 1970. The databases disagree about earlier years.
const FIRST_SECOND: i64 = -62_135_596_800;

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FieldType {
    /// Text without NUL characters. It is compared and sorted by code point.
    Text,
    /// A signed integer of 64 bits.
    Integer,
    /// A finite floating-point number of 64 bits.
    Float,
    /// `true` or `false`.
    Boolean,
    /// A point in time, as RFC 3339 text. It is stored in UTC, to the microsecond.
    Timestamp,
    /// Bytes.
    Bytes,
    /// Any JSON value. A filter can only test it for null.
    Json,
}

impl fmt::Display for FieldType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text => "text",
            Self::Integer => "integer",
            Self::Float => "float",
            Self::Boolean => "boolean",
            Self::Timestamp => "timestamp",
            Self::Bytes => "bytes",
            Self::Json => "json",
        })
    }
}

impl FieldType {
    /// Returns whether a field of this type can become one of the type `wider`.
    pub(super) fn widens_to(self, wider: Self) -> bool {
        self == wider
            || matches!(
                (self, wider),
                (Self::Integer, Self::Float)
                    | (Self::Text | Self::Integer | Self::Float | Self::Boolean, Self::Json)
            )
    }

    pub(super) fn can_be_indexed(self) -> bool {
        !matches!(self, Self::Bytes | Self::Json)
    }

    /// Returns the canonical form of `value`, which both databases store unchanged. The error continues "the field".
    pub(super) fn normalize(self, value: &Value) -> Result<Value, String> {
        let within_limit = |bytes: usize| match bytes {
            0..=MAX_VALUE_BYTES => Ok(value.clone()),
            _ => Err(format!("has {bytes} bytes, and the fixed limit is {MAX_VALUE_BYTES}")),
        };
        let mismatch = || format!("must have the type {self}, not the value {}", describe(value));
        match (self, value) {
            (Self::Text, Value::Str(text)) if text.contains('\0') => {
                Err("contains a NUL character, which needs the type bytes".into())
            }
            (Self::Text, Value::Str(text)) => within_limit(text.len()),
            (Self::Bytes, Value::Bytes(bytes)) => within_limit(bytes.len()),
            (Self::Boolean, Value::Bool(_)) => Ok(value.clone()),
            (Self::Integer, _) => value.as_i64().map(Value::Int).ok_or_else(mismatch),
            (Self::Float, Value::Float(number)) if number.is_finite() => Ok(value.clone()),
            (Self::Float, Value::Int(number))
                if (-MAX_EXACT_INTEGER..=MAX_EXACT_INTEGER).contains(number) =>
            {
                Ok(Value::Float(*number as f64))
            }
            (Self::Timestamp, Value::Str(text)) => {
                parse_timestamp(text).map(|time| time.to_string().into()).ok_or_else(|| {
                    format!("must be a time such as 2026-01-31T12:00:00Z, not {}", describe(value))
                })
            }
            (Self::Json, _) => {
                // JSON can be written deeper than it can be read.
                let json = value.to_json().and_then(|json| Value::from_json(&json).map(|_| json));
                let json = json.map_err(|error| format!("is not valid JSON: {}", error.message()))?;
                value
                    .check_no_json_tags()
                    .map_err(|error| format!("cannot be stored: {}", error.message()))?;
                within_limit(json.len())
            }
            _ => Err(mismatch()),
        }
    }

    pub(super) fn column_type(self, dialect: SqlDialect) -> &'static str {
        match (self, dialect) {
            (Self::Text | Self::Timestamp | Self::Json, SqlDialect::Sqlite) => "TEXT",
            // The order of SQLite, whatever the locale of the server is.
            (Self::Text, SqlDialect::Postgres) => "TEXT COLLATE \"C\"",
            (Self::Timestamp, SqlDialect::Postgres) => "TIMESTAMPTZ",
            // JSONB rewrites numbers, and rejects `\u0000`.
            (Self::Json, SqlDialect::Postgres) => "JSON",
            (Self::Integer, _) => "BIGINT",
            (Self::Float, _) => "DOUBLE PRECISION",
            (Self::Boolean, _) => "BOOLEAN",
            (Self::Bytes, SqlDialect::Sqlite) => "BLOB",
            (Self::Bytes, SqlDialect::Postgres) => "BYTEA",
        }
    }

    pub(super) fn placeholder(self, dialect: SqlDialect) -> &'static str {
        match (self, dialect) {
            (Self::Json, SqlDialect::Postgres) => "CAST(CAST(? AS TEXT) AS JSON)",
            _ => "?",
        }
    }

    /// Converts a canonical value to the parameter for its [placeholder](Self::placeholder).
    pub(super) fn to_sql(self, value: &Value) -> Result<Value> {
        Ok(match (self, value) {
            (_, Value::Null) => Value::Null,
            (Self::Json, _) => value.to_json()?.into(),
            // With a fixed width, the order of the text is the order in time.
            (Self::Timestamp, Value::Str(text)) => {
                parse_timestamp(text).map(|time| format!("{time:.6}")).into()
            }
            _ => value.clone(),
        })
    }

    /// Converts a cell, with JSON selected as text. What another SQL tool has written may still be of another type.
    pub(super) fn read_cell(self, cell: Value) -> Value {
        match (self, &cell) {
            (Self::Json, Value::Str(json)) => Value::from_json(json).unwrap_or(cell),
            (Self::Boolean, Value::Int(number @ (0 | 1))) => Value::Bool(*number == 1),
            _ => cell,
        }
    }
}

fn parse_timestamp(text: &str) -> Option<Timestamp> {
    let time = text.parse::<Timestamp>().ok().filter(|time| time.as_second() >= FIRST_SECOND)?;
    Timestamp::from_microsecond(time.as_microsecond()).ok()
}

/// Shows a value in a message.
pub(super) fn describe(value: &Value) -> String {
    match value {
        Value::Str(text) => format!("\"{}\"", excerpt(text)),
        Value::Null => "null".into(),
        Value::Bool(flag) => flag.to_string(),
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) => format!("{number:?}"),
        other => format!("of the kind {}", other.kind()),
    }
}

/// Returns the start of a user's text, without control characters.
pub(super) fn excerpt(text: &str) -> String {
    let mut chars = text.chars();
    let start: String = chars.by_ref().take(64).flat_map(char::escape_debug).collect();
    if chars.next().is_some() { start + "..." } else { start }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn json_field_refuses_exactly_the_maps_that_would_change() {
        for item in [
            value!({"$bytes": "AA=="}),
            value!({"$array": {"dtype": "u8", "data": "AA=="}}),
            value!({"$bytes": "AA==", "id": 1}),
            value!({"$bytes": 5}),
            Value::bytes(vec![0_u8]),
        ] {
            let value = value!({"items": [item]});
            let stored = FieldType::Json.read_cell(FieldType::Json.to_sql(&value).unwrap());
            assert_eq!(FieldType::Json.normalize(&value).is_ok(), stored == value, "{value:?}");
        }
    }
}
