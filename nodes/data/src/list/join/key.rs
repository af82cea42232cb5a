//! The keys of the rows of a join, and the check that their columns exist.

use kailash_core::{Error, Result, Text, Value, reading::push_key_text};

use super::super::field::Field;

/// Writes the key of `row` into `buffer`, and returns it. Returns `None` if one of its values is missing.
pub(super) fn join_key<'b>(fields: &[Field], row: &Value, buffer: &'b mut String) -> Option<&'b str> {
    buffer.clear();
    for field in fields {
        let value = field.get(row).filter(|value| !is_missing(value))?;
        push_key_text(buffer, (&value).into()).ok()?;
    }
    Some(buffer)
}

/// Returns whether a key value counts as missing. An empty CSV cell is empty text.
fn is_missing(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Str(text) => text.trim().is_empty(),
        Value::Float(number) => !number.is_finite(),
        _ => false,
    }
}

/// Builds the error for a key column that no row has. `columns` are the columns that the rows do have.
pub(super) fn unknown_key_error(field: &Field, side: &str, columns: &[Text]) -> Error {
    let error =
        Error::invalid("join.key", format!("no row of `{side}` has the key column `{}`", field.name()));
    match kailash_core::nearest(field.name(), columns.iter().map(Text::as_str)) {
        Some(suggestion) => error.with_hint(format!("did you mean `{suggestion}`?")),
        None => error.with_hint(format!("the columns are: {}", format_columns(columns))),
    }
}

/// Formats the first names of `columns` for a message.
fn format_columns(columns: &[Text]) -> String {
    const MAX_LISTED: usize = 12;
    let shown: Vec<&str> = columns.iter().take(MAX_LISTED).map(Text::as_str).collect();
    let more = if columns.len() > MAX_LISTED { " ..." } else { "" };
    format!("{}{more}", shown.join(", "))
}

/// Tracks which key columns have appeared in any row.
pub(super) struct KeyCheck {
    is_seen: Vec<bool>,
}

impl KeyCheck {
    pub(super) fn new(fields: &[Field]) -> Self {
        Self { is_seen: vec![false; fields.len()] }
    }

    pub(super) fn add(&mut self, fields: &[Field], row: &Value) {
        for (is_seen, field) in self.is_seen.iter_mut().zip(fields) {
            *is_seen = *is_seen || field.get(row).is_some();
        }
    }

    /// Returns the first key column that no row had.
    pub(super) fn unseen<'f>(&self, fields: &'f [Field]) -> Option<&'f Field> {
        self.is_seen.iter().zip(fields).find(|(is_seen, _)| !**is_seen).map(|(_, field)| field)
    }

    /// # Errors
    /// Kind `Invalid`, code `join.key`, if there were rows and none of them had one of the key columns.
    pub(super) fn finish(&self, fields: &[Field], side: &str, columns: &[Text]) -> Result<()> {
        match self.unseen(fields) {
            Some(field) if !columns.is_empty() => Err(unknown_key_error(field, side, columns)),
            _ => Ok(()),
        }
    }
}
