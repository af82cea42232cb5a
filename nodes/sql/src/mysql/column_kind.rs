//! Fits a value to the type of its column, where the server would misread it without an error.
//!
//! Even in its strict mode, MySQL rounds 1.5 into an integer, stores the text `1` in a `BIT` as 49, reads `02.03.26` as a
//! day of 2002, and finds every word equal to 0. MariaDB compares times without their offsets.

use jiff::{Timestamp, tz::TimeZone};
use kailash_core::{Error, Result, Value, reading::parse_boolean};

use crate::{
    cell_reading::{CellReading, is_plain_number},
    value_text::to_text,
};

/// The most characters of a value that an error quotes.
const MAX_QUOTED_CHARS: usize = 40;

/// The length of `2026-03-02`.
const DATE_LENGTH: usize = 10;

/// From 2^52 on, a float has no room for a fraction, and soon none for the last digit.
const MIN_ROUNDED_FLOAT: f64 = 4_503_599_627_370_496.0;

/// The types of columns that treat values alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnKind {
    /// Integers, booleans, bits and years.
    Integer,
    /// Decimal and floating-point numbers.
    Number,
    Date,
    /// `DATETIME` and `TIMESTAMP`.
    DateTime,
    Time,
    /// The server parses it well, but it has no empty value.
    Uuid,
    /// Also `ENUM` and `SET`, in which a number would select a member by its position.
    Text,
    Json,
    Other,
}

impl ColumnKind {
    /// Parses a type as `SHOW COLUMNS` prints it, such as `int(10) unsigned`.
    pub(super) fn parse(declared: &str) -> Self {
        match declared.split(['(', ' ']).next().unwrap_or_default() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "bit" | "year" => Self::Integer,
            "decimal" | "float" | "double" => Self::Number,
            "date" => Self::Date,
            "datetime" | "timestamp" => Self::DateTime,
            "time" => Self::Time,
            "uuid" => Self::Uuid,
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" | "enum" | "set" => {
                Self::Text
            }
            "json" => Self::Json,
            _ => Self::Other,
        }
    }

    /// Returns the value to store in place of the text `cell`, if it needs another.
    pub(super) fn convert(self, cell: &Value) -> Option<Value> {
        let reading = match self {
            Self::Integer => CellReading::NumberOrBoolean,
            Self::Number => CellReading::Number,
            Self::Date | Self::DateTime | Self::Time | Self::Uuid => CellReading::Other,
            Self::Text | Self::Json | Self::Other => return None,
        };
        reading.convert(cell)
    }

    /// Returns `value` in the form in which it is stored. `zone` is that of the session.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.value`.
    pub(super) fn stored(self, value: &Value, zone: &TimeZone) -> Result<Value> {
        let converted = self.convert(value);
        let value = converted.as_ref().unwrap_or(value);
        match (self, value) {
            // As in PostgreSQL, the day of a time is the one that is written.
            (Self::Date, Value::Str(text)) if parse_instant(text).is_some() => {
                Ok(text.trim().get(..DATE_LENGTH).unwrap_or_default().into())
            }
            (Self::Json, _) => Self::Text.compared(value, zone),
            _ => match (self, self.compared(value, zone)?) {
                (Self::Integer, Value::Float(number)) if number.fract() != 0.0 => {
                    Err(mismatch(value, "a whole number", "round it, or use a column of the type DOUBLE"))
                }
                (_, fitted) => Ok(fitted),
            },
        }
    }

    /// Returns `value` in the form in which it is compared with a column. `zone` is that of the session.
    ///
    /// # Errors
    /// Kind `Invalid`, code `sql.value`.
    pub(super) fn compared(self, value: &Value, zone: &TimeZone) -> Result<Value> {
        let is_scalar = matches!(value, Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_));
        match (self, value) {
            (Self::Text, _) if is_scalar => Ok(to_text(value)?.into()),
            (Self::Integer, Value::Str(text)) => match parse_integer(text.trim()) {
                Some(Value::Float(number)) if number.abs() >= MIN_ROUNDED_FLOAT => {
                    Err(mismatch(value, "an exact whole number", "write it with digits only"))
                }
                Some(number) => Ok(number),
                None => Err(not_a_number(value)),
            },
            // It stays text, which keeps all digits of a decimal number.
            (Self::Number, Value::Str(text)) if !is_plain_number(text.trim()) => Err(not_a_number(value)),
            (Self::Date | Self::DateTime, Value::Str(text)) => match parse_instant(text) {
                Some(instant) => Ok(session_time(instant, zone).into()),
                None if starts_with_year(text.trim()) => Ok(value.clone()),
                None => Err(mismatch(value, "a date", "write it as 2026-03-02 or 2026-03-02T14:30:00Z")),
            },
            (Self::Date | Self::DateTime, _) if is_scalar => {
                Err(mismatch(value, "a date", "pass it as text, or write `FROM_UNIXTIME(?)` for seconds"))
            }
            // The server reads 3600 as 00:36:00.
            (Self::Time, Value::Str(text)) if !text.contains(':') => Err(not_a_time(value)),
            (Self::Time, _) if is_scalar => Err(not_a_time(value)),
            _ => Ok(value.clone()),
        }
    }
}

fn parse_integer(text: &str) -> Option<Value> {
    let whole = match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
        _ => text,
    };
    if let Ok(number) = whole.parse::<i64>() {
        return Some(number.into());
    }
    if let Ok(number) = whole.parse::<u64>() {
        return Some(number.into());
    }
    if is_plain_number(text) {
        return text.parse::<f64>().ok().map(Value::from);
    }
    parse_boolean(text).map(Value::Bool)
}

/// Parses a time that has an offset or `Z`, and the usual hyphens.
fn parse_instant(text: &str) -> Option<Timestamp> {
    let text = text.trim();
    if text.as_bytes().get(4) == Some(&b'-') { text.parse().ok() } else { None }
}

/// Accepts `2026-03-02`, `20260302` and `20260302143000`. The server takes two digits of any other number for the year.
fn starts_with_year(text: &str) -> bool {
    matches!(text.bytes().take_while(u8::is_ascii_digit).count(), 4 | 8 | 14)
}

/// Formats `instant` as a local time with microseconds, which both servers parse.
fn session_time(instant: Timestamp, zone: &TimeZone) -> String {
    let local = zone.to_datetime(instant);
    format!("{}.{:06}", local.strftime("%Y-%m-%d %H:%M:%S"), local.subsec_nanosecond() / 1000)
}

fn not_a_number(value: &Value) -> Error {
    mismatch(value, "a number", "convert it to a number or to null first")
}

fn not_a_time(value: &Value) -> Error {
    mismatch(value, "a time", "write it as 14:30:00, or write `SEC_TO_TIME(?)` for seconds")
}

fn mismatch(value: &Value, expected: &str, hint: &str) -> Error {
    let text: String = to_text(value).unwrap_or_default().chars().take(MAX_QUOTED_CHARS).collect();
    Error::invalid("sql.value", format!("`{text}` is not {expected}, which its column needs")).with_hint(hint)
}
