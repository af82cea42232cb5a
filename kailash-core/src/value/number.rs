//! Numbers by their exact value, whether data holds them as numbers or as text.

use std::cmp::Ordering;

use super::Value;
use crate::columns::{Cell, Decimal};

/// A number. Integers are exact up to 38 digits, so that long ids in text do not become equal.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Int(i128),
    Float(f64),
}

impl Number {
    /// The number that `value` is or holds as text.
    #[inline]
    pub(crate) fn of(value: &Value) -> Option<Self> {
        match value {
            Value::Str(text) => Self::parse(text),
            _ => Self::typed(value),
        }
    }

    /// The number that `value` is; text is none.
    #[inline]
    pub(crate) fn typed(value: &Value) -> Option<Self> {
        match value {
            Value::Int(n) => Some(Self::Int((*n).into())),
            Value::UInt(n) => Some(Self::Int((*n).into())),
            Value::Float(x) => Some(Self::Float(*x)),
            _ => None,
        }
    }

    /// The number that `text` holds: digits with an optional sign, point and exponent, and white space around them.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match Decimal::parse(text) {
            Some(Decimal { number: Cell::Int(n), .. }) => Some(Self::Int(n.into())),
            Some(Decimal { number: Cell::Float(x), point: Some(b'.'), .. }) => Some(Self::Float(x)),
            _ => Self::parse_any_spelling(text),
        }
    }

    fn parse_any_spelling(text: &str) -> Option<Self> {
        let text = text.trim();
        // `inf`, `nan` and the like are words, not data.
        let starts =
            text.bytes().next().is_some_and(|b| b.is_ascii_digit() || matches!(b, b'+' | b'-' | b'.'));
        if !starts {
            return None;
        }
        if let Ok(integer) = text.parse::<i64>() {
            return Some(Self::Int(integer.into()));
        }
        if text.bytes().any(|b| !(b.is_ascii_digit() || matches!(b, b'+' | b'-' | b'.' | b'e' | b'E'))) {
            return None;
        }
        if let Ok(integer) = text.parse::<i128>() {
            return Some(Self::Int(integer));
        }
        text.parse::<f64>().ok().filter(|number| number.is_finite()).map(Self::Float)
    }

    /// The value; an integer beyond 64 bits becomes a double.
    pub(crate) fn into_value(self) -> Value {
        match self {
            Self::Int(n) => match (i64::try_from(n), u64::try_from(n)) {
                (Ok(n), _) => Value::Int(n),
                (_, Ok(n)) => Value::UInt(n),
                _ => Value::Float(to_f64(n)),
            },
            Self::Float(x) => Value::Float(x),
        }
    }

    /// The order by exact value; none with NaN.
    #[inline]
    pub(crate) fn order(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => Some(a.cmp(&b)),
            (Self::Float(a), Self::Float(b)) => a.partial_cmp(&b),
            (Self::Float(a), Self::Int(b)) => float_to_integer(a, b),
            (Self::Int(a), Self::Float(b)) => float_to_integer(b, a).map(Ordering::reverse),
        }
    }

    /// As [`Number::order`], with NaN behind every number.
    pub(crate) fn total_order(self, other: Self) -> Ordering {
        let is_nan = |number| matches!(number, Self::Float(x) if x.is_nan());
        self.order(other).unwrap_or_else(|| is_nan(self).cmp(&is_nan(other)))
    }
}

#[expect(clippy::cast_precision_loss, reason = "a double is what is wanted")]
fn to_f64(n: i128) -> f64 {
    n as f64
}

/// Compared exactly: by way of doubles, neighbours above 2^53 would be equal to one and unequal to each other.
fn float_to_integer(x: f64, n: i128) -> Option<Ordering> {
    /// 2^127, the first integer that is too large for 128 bits.
    const END: f64 = 170_141_183_460_469_231_731_687_303_715_884_105_728.0;
    // Up to 2^53 a double holds the integer exactly.
    if n.unsigned_abs() <= 1 << 53 {
        return x.partial_cmp(&(n as i64 as f64));
    }
    if x.is_nan() {
        return None;
    }
    if x >= END {
        return Some(Ordering::Greater);
    }
    if x < -END {
        return Some(Ordering::Less);
    }
    #[expect(clippy::cast_possible_truncation, reason = "the range is checked before the cast")]
    let whole = x.trunc() as i128;
    Some(whole.cmp(&n).then_with(|| x.fract().partial_cmp(&0.0).unwrap_or(Ordering::Equal)))
}
