//! Exact numeric values, parsed from numbers or from numeric text.

use std::cmp::Ordering;

use crate::{
    Value,
    columns::{Cell, Decimal},
    data_warnings,
};

/// Returns `value` as a number, parsing it if it is text. Integers beyond 64 bits become doubles.
#[must_use]
pub fn as_number(value: &Value) -> Option<Value> {
    match value {
        Value::Str(text) => parse_number(text),
        Value::Int(_) | Value::UInt(_) | Value::Float(_) => Some(value.clone()),
        _ => None,
    }
}

/// Parses `text` as a number, as [`as_number`] does.
#[must_use]
pub fn parse_number(text: &str) -> Option<Value> {
    Number::parse(text).map(Number::into_value)
}

/// The significant decimal digits that every double preserves.
const MAX_DIGITS: usize = f64::DIGITS as usize;

/// Returns the number that a result or a store holds in place of `text`, in any notation. Returns `None` for a
/// [code](is_code), and for more digits than a number can hold: such a text stays as it is.
#[must_use]
pub fn stored_number(text: &str) -> Option<Value> {
    if is_code(text.trim()) {
        return None;
    }
    match parse_number(text)? {
        Value::Float(_) if mantissa(text).filter(u8::is_ascii_digit).count() > MAX_DIGITS => None,
        number => Some(number),
    }
}

/// Returns whether `text` is written as a code and not as an amount: `01067`, `+4179` or `519302E4`. Exponents as programs
/// write them, such as `1e6`, `1.5E3` and `2E-4`, make no code.
#[must_use]
pub fn is_code(text: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    match text.strip_prefix('-').unwrap_or(text).as_bytes() {
        [b'0', b'0'..=b'9', ..] => true,
        [b'+', ..] => text.strip_prefix('+').is_some_and(is_digits),
        [_, b'e', ..] => false,
        _ => text.split_once(['e', 'E']).is_some_and(|(before, after)| is_digits(before) && is_digits(after)),
    }
}

/// Returns whether two different texts spell one number, such as `10` and `10.0`.
#[inline]
pub(crate) fn is_respelled(a: &str, b: &str) -> bool {
    /// Bounds the cost of a comparison, which is charged only for its shorter operand.
    const MAX_BYTES: usize = 64;
    if a.starts_with(|first: char| first.is_ascii_alphabetic()) || a.len().max(b.len()) > MAX_BYTES {
        return false;
    }

    // Nearly all pairs differ in these, so they need no parsing. So do long ids that would round to one double.
    let nonzero_digits = |text| mantissa(text).filter(|byte| matches!(byte, b'1'..=b'9'));
    nonzero_digits(a).eq(nonzero_digits(b))
        && a != b
        && Number::parse(a).zip(Number::parse(b)).and_then(|(a, b)| a.order(b)) == Some(Ordering::Equal)
}

fn mantissa(text: &str) -> impl Iterator<Item = u8> {
    text.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'))
}

/// Parses `text` as a number if that loses no character. Returns `None` for zip codes, phone numbers, codes such as
/// `1E5`, and ids with more digits than a number can hold.
#[must_use]
pub fn plain_number(text: &str) -> Option<Value> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let leading_zero = digits.len() > 1 && digits.starts_with('0') && !digits.starts_with("0.");
    let simple = digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.ends_with(|c: char| c.is_ascii_digit())
        && digits.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    if leading_zero || !simple {
        return None;
    }
    match Number::parse(text)?.into_value() {
        Value::Float(_) if digits.len() > MAX_DIGITS + 1 || !digits.contains('.') => None,
        number => Some(number),
    }
}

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

    /// Parses digits with an optional sign, point and exponent, and optional surrounding whitespace. Also parses
    /// the regional notations that have only one reading.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match Decimal::parse(text) {
            Some(Decimal { number: Cell::Int(n), .. }) => Some(Self::Int(n.into())),
            Some(Decimal { number: Cell::Float(x), point: Some(b'.'), .. }) => {
                if matches!(text.as_bytes(), [.., b'.', _, _, _]) && (1.0..1000.0).contains(&x.abs()) {
                    data_warnings::note_ambiguous_point(text);
                }
                Some(Self::Float(x))
            }
            _ => Self::parse_general(text).or_else(|| Self::parse_regional(text.trim())),
        }
    }

    /// Parses `180,5`, `1,250.50`, `1.250,50` and `1'250`, but not `1,250`, whose comma has two readings.
    #[cold]
    fn parse_regional(text: &str) -> Option<Self> {
        const MAX_BYTES: usize = 40;
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        if text.len() > MAX_BYTES || !unsigned.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        let mut points = ['.', ','].into_iter().filter(|point| has_notation(unsigned, *point));
        let point = points.next().filter(|_| points.next().is_none())?;
        if point == ',' {
            data_warnings::note_decimal_comma(text);
        }
        let significant = text.chars().filter(|c| c.is_ascii_digit() || *c == '-' || *c == point);
        Self::parse_general(&significant.map(|c| if c == point { '.' } else { c }).collect::<String>())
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

/// Returns whether `text` is an unsigned number with the decimal separator `point`, and perhaps groups of thousands.
fn has_notation(text: &str, point: char) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, separators) = match text.split_once(point) {
        Some((whole, fraction)) if is_digits(fraction) => (whole, ",'’\u{a0}\u{202f}. "),
        // Without a fraction, points and spaces also group the digits of addresses and phone numbers.
        None if point == '.' => (text, ",'’\u{a0}\u{202f}"),
        _ => return false,
    };
    let Some(separator) = whole.chars().find(|c| separators.contains(*c)) else { return is_digits(whole) };
    let mut groups = whole.split(separator);
    groups.next().is_some_and(|first| is_digits(first) && first.len() <= 3 && !first.starts_with('0'))
        && groups.all(|group| is_digits(group) && group.len() == 3)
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
