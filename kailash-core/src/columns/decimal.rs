//! A single-pass parser for plain decimal notation, which nearly all numbers in files use.

use super::Cell;

/// The maximum number of digits before the decimal separator: any such integer fits `i64`.
const MAX_DIGITS: usize = 18;
/// Doubles hold these powers, and integers up to 2^53, exactly. One division then rounds correctly (W. D. Clinger,
/// "How to read floating point numbers accurately", 1990).
const POWERS_OF_TEN: [f64; MAX_DIGITS] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17];

/// A decimal number: an optional minus, digits, and optionally a point or comma followed by more digits.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Decimal {
    /// An integer if there is no decimal separator, otherwise the nearest double.
    pub number: Cell<'static>,
    /// The decimal separator, if there is one.
    pub point: Option<u8>,
    /// The number of digits before the separator.
    pub whole_digits: u8,
}

impl Decimal {
    /// Parses `text`. Returns `None` for other notations and for very long numbers, both of which may still be valid
    /// numbers.
    #[inline]
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (is_negative, unsigned) = match text.as_bytes() {
            [b'-', rest @ ..] => (true, rest),
            all => (false, all),
        };
        let (whole, count) = append_digits(0, unsigned);
        if !(1..=MAX_DIGITS).contains(&count) {
            return None;
        }
        let whole_digits = count as u8;
        let Some((&point, fraction)) = unsigned[count..].split_first() else {
            let number = Cell::Int(if is_negative { -whole.cast_signed() } else { whole.cast_signed() });
            return Some(Self { number, point: None, whole_digits });
        };
        let (mantissa, decimals) = append_digits(whole, fraction);
        if !matches!(point, b'.' | b',') || decimals == 0 || decimals < fraction.len() {
            return None;
        }
        let number = if count + decimals <= MAX_DIGITS && mantissa <= 1 << 53 {
            let magnitude = mantissa.cast_signed() as f64 / POWERS_OF_TEN[decimals];
            if is_negative { -magnitude } else { magnitude }
        } else {
            text.parse().ok()?
        };
        Some(Self { number: Cell::Float(number), point: Some(point), whole_digits })
    }
}

/// Appends the leading digits of `text` to `number`, and returns the result and the digit count. Wraps on overflow.
#[inline]
fn append_digits(mut number: u64, text: &[u8]) -> (u64, usize) {
    let mut count = 0;
    while let Some(digit @ b'0'..=b'9') = text.get(count) {
        number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
        count += 1;
    }
    (number, count)
}
