//! Join keys and their normalized form for hash lookups.
//!
//! Two texts match if they are identical or the same time, and two numbers if they are equal. A text matches a number
//! if it parses as that number. The normalized form therefore depends on which key values are text on each side.

use kailash_core::{Error, Result, Text, Value, reading::canonical_time};
use kailash_nodes_kit::compare::parse_number;

use super::super::field::Field;

/// Maximum number of key columns. A [`TextMask`] has one bit for each.
pub(super) const MAX_KEYS: usize = 16;

/// A bit mask of the key values that are text. Bit 0 is the first value.
pub(super) type TextMask = u16;

/// The key values of one row. None of them is missing.
pub(super) struct JoinKey(Vec<Value>);

impl JoinKey {
    /// Returns the key of `row`, or `None` if one of its values is missing.
    pub(super) fn from_row(fields: &[Field], row: &Value) -> Option<Self> {
        let values = fields.iter().map(|field| field.get(row).filter(|value| !is_missing(value)));
        values.collect::<Option<Vec<_>>>().map(Self)
    }

    pub(super) fn text_mask(&self) -> TextMask {
        let texts = self.0.iter().enumerate().filter(|(_, value)| value.as_str().is_some());
        texts.fold(0, |bits, (index, _)| bits | 1 << index)
    }

    /// Normalizes the key for comparison with keys whose text mask is `other`. Returns `None` if it cannot match any of
    /// them.
    pub(super) fn parts(&self, other: TextMask) -> Option<Box<[KeyPart]>> {
        let part = |(index, value): (usize, &Value)| match value {
            Value::Str(text) if other & 1 << index == 0 => KeyPart::number(&parse_number(text)?),
            Value::Str(text) => {
                Some(KeyPart::Text(canonical_time(text).map_or_else(|| text.clone(), Text::from)))
            }
            number => KeyPart::number(number).or_else(|| KeyPart::other(number)),
        };
        self.0.iter().enumerate().map(part).collect()
    }
}

/// Returns whether a key value counts as missing. An empty CSV cell is empty text.
fn is_missing(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Str(text) => text.trim().is_empty(),
        Value::Float(number) => number.is_nan(),
        _ => false,
    }
}

/// One normalized key value. Equal numbers of different types have the same part.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum KeyPart {
    Integer(i128),
    /// The bits of a non-integer number.
    Float(u64),
    Text(Text),
    /// The JSON form of a boolean, list or map.
    Other(String),
}

impl KeyPart {
    fn number(value: &Value) -> Option<Self> {
        match value {
            Value::Int(number) => Some(Self::Integer((*number).into())),
            Value::UInt(number) => Some(Self::Integer((*number).into())),
            #[expect(clippy::cast_possible_truncation, reason = "the range is checked before the cast")]
            Value::Float(number) if number.fract() == 0.0 && number.abs() < 1e38 => {
                Some(Self::Integer(*number as i128))
            }
            Value::Float(number) => Some(Self::Float(number.to_bits())),
            _ => None,
        }
    }

    fn other(value: &Value) -> Option<Self> {
        value.to_json().ok().map(Self::Other)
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
