//! Reads the text of a cell for the type of its column, so that every database stores the same value for it.

use kailash_core::{
    Value,
    reading::{is_missing_marker, parse_boolean, stored_number},
};

/// What a text stands for in a column whose type is not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CellReading {
    Number,
    Boolean,
    /// The integers of SQLite and MySQL, which also hold their booleans.
    NumberOrBoolean,
    /// The database parses it, as for a date, but has no empty value.
    Other,
}

impl CellReading {
    /// Returns the value to store in place of `cell`, or `None` if the database gets it as it is.
    pub(crate) fn convert(self, cell: &Value) -> Option<Value> {
        let text = cell.as_str()?;
        if is_missing_marker(text) {
            return Some(Value::Null);
        }

        match self {
            Self::Number | Self::NumberOrBoolean => match stored_number(text) {
                // In this notation the database reads it itself, with all digits and decimal places.
                Some(_) if is_plain_number(text) => None,
                None if self == Self::NumberOrBoolean && !is_plain_number(text) => {
                    parse_boolean(text).map(Value::Bool)
                }
                number => number,
            },
            Self::Boolean => parse_boolean(text).map(Value::Bool),
            Self::Other => None,
        }
    }
}

/// Returns whether `text` is a number in the notation of SQL.
pub(crate) fn is_plain_number(text: &str) -> bool {
    text.trim_ascii().parse::<f64>().is_ok_and(f64::is_finite)
}
