//! A borrowed value of a column.

use serde::{Serialize, Serializer};

use crate::{Result, Value, reading::text_holds};

/// A value that is read in place, without a copy.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum Cell<'a> {
    /// Null.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer that fits `i64`.
    Int(i64),
    /// A double.
    Float(f64),
    /// Text.
    Text(&'a str),
    /// A value of any other kind.
    Other(&'a Value),
}

impl<'a> From<&'a Value> for Cell<'a> {
    #[inline]
    fn from(value: &'a Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(b) => Self::Bool(*b),
            Value::Int(n) => Self::Int(*n),
            Value::Float(x) => Self::Float(*x),
            Value::Str(text) => Self::Text(text),
            other => Self::Other(other),
        }
    }
}

impl Cell<'_> {
    /// Converts the cell to a value, copying text.
    #[inline]
    #[must_use]
    pub fn to_value(self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Bool(b) => Value::Bool(b),
            Self::Int(n) => Value::Int(n),
            Self::Float(x) => Value::Float(x),
            Self::Text(text) => Value::from(text),
            Self::Other(value) => value.clone(),
        }
    }

    /// As [`Value::is_truthy`].
    #[inline]
    #[must_use]
    pub fn is_truthy(self) -> bool {
        match self {
            Self::Null => false,
            Self::Bool(b) => b,
            Self::Int(n) => n != 0,
            Self::Float(x) => x != 0.0,
            Self::Text(text) => text_holds(text),
            Self::Other(value) => value.is_truthy(),
        }
    }

    /// Appends the output of [`Value::to_json`] to `out`. Numbers and most strings need no allocation.
    ///
    /// # Errors
    /// As [`Value::to_json`].
    pub fn push_json(self, out: &mut String) -> Result<()> {
        if let Self::Text(text) = self
            && !text.bytes().any(|byte| byte < b' ' || byte == b'"' || byte == b'\\')
        {
            out.push('"');
            out.push_str(text);
            out.push('"');
            return Ok(());
        }
        let mut buffer = [0; 32];
        let mut rest = &mut buffer[..];
        let unused = serde_json::to_writer(&mut rest, &self).ok().map(|()| rest.len());
        match unused.and_then(|unused| std::str::from_utf8(&buffer[..buffer.len() - unused]).ok()) {
            Some(json) => out.push_str(json),
            None => out.push_str(&self.to_value().to_json()?),
        }
        Ok(())
    }
}

impl Serialize for Cell<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Text(text) => serializer.serialize_str(text),
            other => other.to_value().serialize(serializer),
        }
    }
}
