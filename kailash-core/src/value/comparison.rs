//! The comparison rule for text and numbers, which every node, expression and threshold follows.
//!
//! Files and databases often deliver numbers as text. Such text counts as a number when it is combined with one, and is
//! never rewritten.
//!
//! | | |
//! |---|---|
//! | numeric text | digits with an optional sign, point and exponent, and optional surrounding whitespace; also `180,5` and `1,250.50`, but not the ambiguous `1,250` |
//! | a number and text | compare by value: `"21.5" > 20`, `"10.0" == 10`; non-numeric text is unequal to and unordered with any number |
//! | a boolean and text | are equal if the text spells that boolean: `"TRUE" == true`, `"0" == false` |
//! | two strings | are equal if they are identical or the same ISO 8601 time; `<` and `>` compare by value if both are numeric or both are times, otherwise by code points |
//! | sorting | booleans, numbers and numeric text by value, times, other text by code points, bytes, lists, maps, null |
//! | arithmetic | accepts numbers and numeric text, and fails for anything else |
//!
//! Integers compare exactly, regardless of their number of digits. So do a double and an integer.

use std::cmp::Ordering;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use super::order_check::{is_total_label, may_be_total_label};
use super::{
    Value,
    order_check::{OrderClass, check_classes, number_to_match, record_unordered},
};
use crate::{
    Error,
    reading::{Number, TimeKey, compare_by_day, parse_boolean, starts_with_date, text_equal},
};

/// How text is compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Comparison {
    /// Numeric text compares by value with numbers and with other numeric text, and times compare as instants.
    #[default]
    Number,
    /// Text compares only with text, by code points, as in Python.
    Text,
}

impl Comparison {
    /// Whether `a` and `b` are equal.
    #[must_use]
    pub fn equal(self, a: &Value, b: &Value) -> bool {
        match (a, b) {
            (Value::Str(a), Value::Str(b)) if self == Self::Number => text_equal(a, b),
            (Value::Str(a), Value::Str(b)) => a == b,
            (Value::Str(text), Value::Bool(truth)) | (Value::Bool(truth), Value::Str(text)) => {
                self == Self::Number && parse_boolean(text) == Some(*truth)
            }
            (Value::Str(text), number) | (number, Value::Str(text)) => {
                self == Self::Number
                    && Number::from_value(number).is_some_and(|number| {
                        number_to_match(text).and_then(|parsed| parsed.order(number)) == Some(Ordering::Equal)
                    })
            }
            _ => a == b,
        }
    }

    /// Returns the order of `a` and `b`, or `None` if they are not comparable, such as `"n/a"` and 10, or null and
    /// anything.
    #[must_use]
    pub fn order(self, a: &Value, b: &Value) -> Option<Ordering> {
        if a.is_null() || b.is_null() {
            return None;
        }
        match (a, b) {
            (Value::Str(a), Value::Str(b)) if self == Self::Number => Some(text_order(a, b)),
            (Value::List(a), Value::List(b)) => self.list_order(a, b),
            _ => {
                let order = match (self.number(a), self.number(b)) {
                    (Some(a), Some(b)) => a.order(b),
                    (None, None) => a.partial_cmp(b),
                    _ => None,
                };
                if order.is_none() {
                    record_unordered(a, b);
                }
                order
            }
        }
    }

    fn list_order(self, a: &[Value], b: &[Value]) -> Option<Ordering> {
        for (a, b) in a.iter().zip(b) {
            match self.order(a, b) {
                Some(Ordering::Equal) => {}
                None if a.is_null() && b.is_null() => {}
                order => return order,
            }
        }
        Some(a.len().cmp(&b.len()))
    }

    #[inline]
    fn number(self, value: &Value) -> Option<Number> {
        match self {
            Self::Number => Number::coerce(value),
            Self::Text => Number::from_value(value),
        }
    }
}

/// Orders two strings by value if both are numeric or both are times, otherwise by code points, so that
/// `"2022-03-01" < "2024"`.
///
/// This order is not transitive, so sorting cannot use it: `"10" < "1a" < "9"`, but `"9" < "10"`.
pub(crate) fn text_order(a: &str, b: &str) -> Ordering {
    if is_word(a) && is_word(b) {
        return a.cmp(b);
    }

    let is_period = |text: &str| matches!(text.as_bytes(), [b'1' | b'2', _, _, _] | [_, _, _, _, b'-', _, _]);
    if compare_by_day(a, b) || (starts_with_date(a) && is_period(b)) || (is_period(a) && starts_with_date(b))
    {
        return a.cmp(b);
    }
    let numbers = [a, b].map(Number::parse);
    if let [Some(a), Some(b)] = numbers {
        return a.total_order(b);
    }
    let classes = [(a, numbers[0]), (b, numbers[1])]
        .map(|(text, number)| OrderClass::new(number, TimeKey::parse(text), Some(text)));
    check_classes(classes.into_iter());
    match classes {
        [OrderClass::Time(a, _), OrderClass::Time(b, _)] => a.instant.cmp(&b.instant),
        _ => a.cmp(b),
    }
}

/// Returns whether `text` is plainly neither a number nor a time, which would need the four digits of a year.
fn is_word(text: &str) -> bool {
    const MAX_SEARCHED_BYTES: usize = 64;
    text.len() <= MAX_SEARCHED_BYTES
        && text.starts_with(|first: char| first.is_ascii_alphabetic())
        && text.bytes().filter(u8::is_ascii_digit).count() < 4
}

/// A sort key for a value. The order is total for all values.
///
/// `booleans < numbers < times < text < bytes < lists < maps and arrays < null`. It agrees with [`Comparison::order`]
/// wherever that is defined, except that numeric text and times precede other text, and that a date is its midnight.
#[derive(Clone, Debug)]
pub struct SortKey<'a> {
    comparison: Comparison,
    rank: u8,
    number: Option<Number>,
    time: Option<TimeKey>,
    value: &'a Value,
}

impl<'a> SortKey<'a> {
    /// The key of `value`.
    #[must_use]
    pub fn new(comparison: Comparison, value: &'a Value) -> Self {
        let number = comparison.number(value);
        let text = value.as_str().filter(|_| comparison == Comparison::Number && number.is_none());
        let time = text.and_then(TimeKey::parse);
        let rank = match value {
            Value::Bool(_) => 0,
            _ if number.is_some() => 1,
            Value::Int(_) | Value::UInt(_) | Value::Float(_) => 1,
            Value::Str(_) if time.is_some() => 2,
            Value::Str(_) => 3,
            Value::Bytes(_) => 4,
            Value::List(_) => 5,
            Value::Map(_) | Value::Array(_) => 6,
            Value::Null => 7,
        };
        Self { comparison, rank, number, time, value }
    }

    /// Whether the value is a number or a time. In a maximum or a descending sort, no other value precedes these.
    #[inline]
    #[must_use]
    pub fn is_measure(&self) -> bool {
        self.class().is_measure()
    }

    /// Records a warning for each of `keys` whose position among the others is in doubt.
    #[doc(hidden)]
    pub fn check_all(keys: impl Iterator<Item = &'a Self> + Clone) {
        check_classes(keys.map(Self::class));
    }

    #[inline]
    fn class(&self) -> OrderClass<'a> {
        OrderClass::new(
            self.number,
            self.time,
            self.value.as_str().filter(|_| self.comparison == Comparison::Number),
        )
    }
}

impl Ord for SortKey<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        if let (Some(a), Some(b)) = (self.time, other.time) {
            return a.instant.cmp(&b.instant);
        }
        let same_rank_order = || match (self.number, other.number, self.value, other.value) {
            (Some(a), Some(b), ..) => a.total_order(b),
            (_, _, Value::List(a), Value::List(b)) => {
                let key = |value| SortKey::new(self.comparison, value);
                let orders = a.iter().zip(b.iter()).map(|(a, b)| key(a).cmp(&key(b)));
                orders.into_iter().find(|order| order.is_ne()).unwrap_or_else(|| a.len().cmp(&b.len()))
            }
            (_, _, a, b) => a.partial_cmp(b).unwrap_or(Ordering::Equal),
        };
        self.rank.cmp(&other.rank).then_with(same_rank_order)
    }
}

impl PartialOrd for SortKey<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SortKey<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for SortKey<'_> {}

/// Returns the error for a non-numeric operand, with the value in its message.
#[must_use]
pub fn not_a_number(code: &'static str, value: &Value) -> Error {
    Error::invalid(code, format!("{} is not a number", display_value(value)))
}

/// Formats a value for a message: text and numbers verbatim, truncated after 40 characters, and other values by their
/// kind.
#[must_use]
pub fn display_value(value: &Value) -> String {
    const MAX_CHARS: usize = 40;
    let text = match value {
        Value::Null => return "null".to_owned(),
        Value::Str(text) => text.to_string(),
        Value::Bool(_) | Value::Int(_) | Value::UInt(_) | Value::Float(_) => {
            value.to_json().unwrap_or_else(|_| "nan".to_owned())
        }
        other => return format!("a value of kind {}", other.kind()),
    };
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("`{}…`", &text[..end]),
        None => format!("`{text}`"),
    }
}

#[cfg(test)]
mod tests;
