//! Exact numeric values, parsed from numbers or from numeric text.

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
    /// Returns `value` as a number, parsing it if it is text.
    #[inline]
    pub(crate) fn coerce(value: &Value) -> Option<Self> {
        match value {
            Value::Str(text) => Self::parse(text),
            _ => Self::from_value(value),
        }
    }

    /// Returns `value` as a number, without parsing text.
    #[inline]
    pub(crate) fn from_value(value: &Value) -> Option<Self> {
        match value {
            Value::Int(n) => Some(Self::Int((*n).into())),
            Value::UInt(n) => Some(Self::Int((*n).into())),
            Value::Float(x) => Some(Self::Float(*x)),
            _ => None,
        }
    }

    /// Parses digits with an optional sign, point and exponent, and optional surrounding whitespace.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match Decimal::parse(text) {
            Some(Decimal { number: Cell::Int(n), .. }) => Some(Self::Int(n.into())),
            Some(Decimal { number: Cell::Float(x), point: Some(b'.'), .. }) => Some(Self::Float(x)),
            _ => Self::parse_general(text),
        }
    }

    fn parse_general(text: &str) -> Option<Self> {
        let text = text.trim();
        // `inf`, `nan` and similar words do not count as numbers.
        let starts_like_number =
            text.bytes().next().is_some_and(|b| b.is_ascii_digit() || matches!(b, b'+' | b'-' | b'.'));
        if !starts_like_number {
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

    /// Converts the number to a value. An integer beyond 64 bits becomes a double.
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

    /// Orders by exact value. Returns `None` if either number is NaN.
    #[inline]
    pub(crate) fn order(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => Some(a.cmp(&b)),
            (Self::Float(a), Self::Float(b)) => a.partial_cmp(&b),
            (Self::Float(a), Self::Int(b)) => compare_float_to_int(a, b),
            (Self::Int(a), Self::Float(b)) => compare_float_to_int(b, a).map(Ordering::reverse),
        }
    }

    /// As [`Number::order`], with NaN after every number.
    pub(crate) fn total_order(self, other: Self) -> Ordering {
        let is_nan = |number| matches!(number, Self::Float(x) if x.is_nan());
        self.order(other).unwrap_or_else(|| is_nan(self).cmp(&is_nan(other)))
    }
}

#[expect(clippy::cast_precision_loss, reason = "the caller requests a double")]
fn to_f64(n: i128) -> f64 {
    n as f64
}

/// Compares exactly. Converted to doubles, distinct integers above 2^53 could both equal the same double.
fn compare_float_to_int(x: f64, n: i128) -> Option<Ordering> {
    /// 2^127, the first integer that is too large for 128 bits.
    const I128_LIMIT: f64 = 170_141_183_460_469_231_731_687_303_715_884_105_728.0;
    // Up to 2^53 a double holds the integer exactly.
    if n.unsigned_abs() <= 1 << 53 {
        return x.partial_cmp(&(n as i64 as f64));
    }
    if x.is_nan() {
        return None;
    }
    if x >= I128_LIMIT {
        return Some(Ordering::Greater);
    }
    if x < -I128_LIMIT {
        return Some(Ordering::Less);
    }
    #[expect(clippy::cast_possible_truncation, reason = "the range is checked before the cast")]
    let whole = x.trunc() as i128;
    Some(whole.cmp(&n).then_with(|| x.fract().partial_cmp(&0.0).unwrap_or(Ordering::Equal)))
}
