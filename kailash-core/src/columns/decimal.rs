//! The spelling that nearly all numbers in files have, read in one pass.

use super::Cell;

/// The most digits before the decimal sign: any such integer fits `i64`.
const MAX_DIGITS: usize = 18;
/// Doubles hold these powers, and integers up to 2^53, exactly. One division then rounds correctly (W. D. Clinger,
/// "How to read floating point numbers accurately", 1990).
const POWERS_OF_TEN: [f64; MAX_DIGITS] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17];

/// A number of an optional minus, digits, and optionally a point or comma with more digits.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Decimal {
    /// An integer without a decimal sign, else the nearest double.
    pub number: Cell<'static>,
    /// The decimal sign, if there is one.
    pub point: Option<u8>,
    /// The number of digits before it.
    pub whole_digits: u8,
}

impl Decimal {
    /// The number that `text` is. `None` for other spellings and for very long numbers, which may still be numbers.
    #[inline]
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (is_negative, unsigned) = match text.as_bytes() {
            [b'-', rest @ ..] => (true, rest),
            all => (false, all),
        };
        let (whole, count) = digits(0, unsigned);
        if !(1..=MAX_DIGITS).contains(&count) {
            return None;
        }
        let whole_digits = count as u8;
        let Some((&point, fraction)) = unsigned[count..].split_first() else {
            let number = Cell::Int(if is_negative { -whole.cast_signed() } else { whole.cast_signed() });
            return Some(Self { number, point: None, whole_digits });
        };
        let (all, decimals) = digits(whole, fraction);
        if !matches!(point, b'.' | b',') || decimals == 0 || decimals < fraction.len() {
            return None;
        }
        let number = if count + decimals <= MAX_DIGITS && all <= 1 << 53 {
            let size = all.cast_signed() as f64 / POWERS_OF_TEN[decimals];
            if is_negative { -size } else { size }
        } else {
            text.parse().ok()?
        };
        Some(Self { number: Cell::Float(number), point: Some(point), whole_digits })
    }
}

/// `number` with the leading digits of `text` appended, and their count. Too many digits wrap around.
#[inline]
fn digits(mut number: u64, text: &[u8]) -> (u64, usize) {
    let mut count = 0;
    while let Some(digit @ b'0'..=b'9') = text.get(count) {
        number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
        count += 1;
    }
    (number, count)
}
