//! Numbers as files spell them: `1234.5`, `1234,5`, `1,234.5`, `1.234,5`, `1 234,5`, `1'234.5`.
//!
//! A single cell can often be read in several ways (`1.234`), a column rarely: [`Spellings`] is the set of those ways
//! that fit all cells so far.

use kailash_core::{
    Error, Result,
    columns::{Cell, Decimal},
};
use serde::{Deserialize, Serialize};

/// How numbers are spelled: the decimal sign, and what groups digits by thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberFormat {
    /// `.` or `,`.
    pub decimal: char,
    /// `,`, `.`, a space or `'`; none if digits are not grouped.
    pub thousands: Option<char>,
}

impl Default for NumberFormat {
    fn default() -> Self {
        Self { decimal: '.', thousands: None }
    }
}

/// A number that was read.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Number {
    Int(i64),
    Float(f64),
}

impl Number {
    #[inline]
    pub(super) fn of(decimal: Decimal) -> Option<Self> {
        match decimal.number {
            Cell::Int(number) => Some(Self::Int(number)),
            Cell::Float(number) => Some(Self::Float(number)),
            _ => None,
        }
    }

    pub(super) fn value(self) -> f64 {
        match self {
            Self::Int(number) => number as f64,
            Self::Float(number) => number,
        }
    }
}

const FORMATS: [(char, Option<char>); 8] = [
    ('.', None),
    (',', None),
    ('.', Some(',')),
    (',', Some('.')),
    ('.', Some(' ')),
    (',', Some(' ')),
    ('.', Some('\'')),
    (',', Some('\'')),
];

/// Signs that group digits as a space does: no-break and thin ones, as programs write them.
const SPACES: [char; 4] = [' ', '\u{a0}', '\u{202f}', '\u{2009}'];
/// Signs that group digits as an apostrophe does.
const APOSTROPHES: [char; 2] = ['\'', '\u{2019}'];

/// A set of formats, one bit for each of [`FORMATS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Spellings(u8);

impl Spellings {
    pub(super) const ALL: Self = Self(0xff);
    /// The decimal point, with any groups but commas and none.
    const POINT: Self = Self(0b0101_0101);

    /// The formats in which digits with this decimal sign are a number. If `could_group`, as in `1.234`, that includes the
    /// one in which the sign groups thousands.
    pub(super) fn of_decimal(point: u8, could_group: bool) -> Self {
        match point {
            b'.' => Self(Self::POINT.0 | u8::from(could_group) << 3),
            _ => Self(!Self::POINT.0 | u8::from(could_group) << 2),
        }
    }

    /// The formats that `settings` leave open.
    pub(super) fn allowed(decimal: Option<char>, thousands: Option<char>) -> Self {
        let fits = |(point, group): (char, Option<char>)| {
            decimal.is_none_or(|wanted| wanted == point) && (thousands.is_none() || group == thousands)
        };
        Self(FORMATS.iter().enumerate().map(|(bit, format)| u8::from(fits(*format)) << bit).sum())
    }

    /// The formats in which `text` is a number.
    pub(super) fn of(text: &str) -> Self {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        if !digits.bytes().any(|byte| matches!(byte, b',' | b'.' | b' ' | b'\'')) && digits.is_ascii() {
            return if NumberFormat::default().read(text).is_some() { Self::ALL } else { Self(0) };
        }
        // Most numbers: a decimal point that can mean nothing else.
        if let Some((whole, part)) = digits.split_once('.')
            && (part.len() != 3 || whole.is_empty() || whole.len() > 3 || whole.starts_with('0'))
            && whole.bytes().chain(part.bytes()).all(|byte| byte.is_ascii_digit())
            && whole.len() + part.len() > 0
        {
            return Self::POINT;
        }
        let fits = |format: &(char, Option<char>)| {
            let format = NumberFormat { decimal: format.0, thousands: format.1 };
            u8::from(format.read(text).is_some())
        };
        Self(FORMATS.iter().enumerate().map(|(bit, format)| fits(format) << bit).sum())
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The simplest format of the set, and another one that reads the decimal sign of the first otherwise, if there is one.
    pub(super) fn best(self) -> Option<(NumberFormat, Option<NumberFormat>)> {
        let formats = FORMATS.iter().enumerate().filter(|(bit, _)| self.0 >> bit & 1 == 1);
        let mut formats = formats
            .map(|(_, (decimal, thousands))| NumberFormat { decimal: *decimal, thousands: *thousands });
        let first = formats.next()?;
        if self == Self::ALL {
            // Whole numbers, which all formats read the same.
            return Some((first, None));
        }
        Some((first, formats.find(|other| other.thousands == Some(first.decimal))))
    }
}

impl NumberFormat {
    /// A format by its two signs.
    ///
    /// # Errors
    /// Code `table.number` for signs that cannot stand there, or are the same.
    pub(super) fn check(decimal: Option<char>, thousands: Option<char>) -> Result<()> {
        let wrong = |message: String| Err(Error::invalid("table.number", message));
        match (decimal, thousands) {
            (Some(sign), _) if !matches!(sign, '.' | ',') => {
                wrong(format!("`{sign}` is no decimal sign: give `.` or `,`"))
            }
            (_, Some(sign)) if !matches!(sign, '.' | ',' | ' ' | '\'') => {
                wrong(format!("`{sign}` does not group digits: give `,`, `.`, a space or `'`"))
            }
            (decimal, thousands) if decimal.is_some() && decimal == thousands => {
                wrong("`decimal` and `thousands` are the same sign".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// The number that `text` is.
    pub(super) fn read(self, text: &str) -> Option<Number> {
        self.read_decimal(text).or_else(|| self.read_any_spelling(text))
    }

    /// The number that `text` is, if it is a [`Decimal`] with the sign of this format.
    #[inline]
    pub(super) fn read_decimal(self, text: &str) -> Option<Number> {
        let decimal = Decimal::parse(text)?;
        if decimal.point.is_none_or(|point| char::from(point) == self.decimal) {
            Number::of(decimal)
        } else {
            None
        }
    }

    fn read_any_spelling(self, text: &str) -> Option<Number> {
        let Self { decimal, thousands } = self;
        let first = text.as_bytes().first()?;
        if !first.is_ascii_digit() && !matches!(first, b'-' | b'+' | b'.' | b',') {
            return None;
        }
        if decimal == '.'
            && text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'.' | b'-' | b'+'))
        {
            return plain(text);
        }
        let is_plain = |c: char| c.is_ascii_digit() || matches!(c, 'e' | 'E' | '+' | '-');
        let (mut normal, mut group, mut is_grouped) = (String::with_capacity(text.len()), 0, false);
        for sign in text.chars() {
            if thousands.is_some_and(|wanted| wanted == sign || is_same_group(wanted, sign)) {
                // Behind one to three digits, and before three and no more.
                let right = if is_grouped { group == 3 } else { (1..=3).contains(&group) };
                if !right || normal.contains(['.', 'e', 'E']) {
                    return None;
                }
                (group, is_grouped) = (0, true);
            } else if sign == decimal {
                if (is_grouped && group != 3) || normal.contains('.') {
                    return None;
                }
                (group, is_grouped) = (0, false);
                normal.push('.');
            } else if is_plain(sign) {
                group += usize::from(sign.is_ascii_digit());
                normal.push(sign);
            } else {
                return None;
            }
        }
        if is_grouped && (group != 3 || normal.trim_start_matches(['-', '+']).starts_with('0')) {
            return None;
        }
        plain(&normal)
    }
}

fn is_same_group(wanted: char, sign: char) -> bool {
    (wanted == ' ' && SPACES.contains(&sign)) || (wanted == '\'' && APOSTROPHES.contains(&sign))
}

/// A number in the form that programs use.
fn plain(text: &str) -> Option<Number> {
    if let Ok(whole) = text.parse::<i64>() {
        return Some(Number::Int(whole));
    }
    // Neither `inf` nor a long number of a parcel is a quantity.
    let number: f64 = text.parse().ok().filter(|number: &f64| number.is_finite())?;
    let is_whole = text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'-' | b'+'));
    (!is_whole).then_some(Number::Float(number))
}

/// Whether the start of `text` shows that it is a number in no format: words, dates, and codes such as `12-B`.
#[inline]
pub(super) fn starts_as_no_number(text: &str) -> bool {
    let bytes = text.as_bytes();
    let digits = bytes.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match bytes.get(digits) {
        Some(b'.' | b',' | b'\'') | None => false,
        Some(b'-' | b'+') => digits > 0,
        Some(b'e' | b'E') => digits == 0,
        Some(byte) => byte.is_ascii_graphic(),
    }
}

/// Whether `text` looks like a number but is a code: with zeros before it, a plus, or spaces around.
pub(super) fn is_code(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
    match digits {
        [b'0', next, ..] => next.is_ascii_digit(),
        [b'+' | b' ', ..] | [.., b' '] => true,
        _ => false,
    }
}

/// Digits in groups of three without decimals, such as `12 345 678`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DigitGroups {
    /// Digits before the first separator.
    pub(super) first: usize,
    pub(super) separators: usize,
}

impl DigitGroups {
    /// The groups of `text`, if it has at least two.
    pub(super) fn of(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        let separator = digits.chars().find(|sign| !sign.is_ascii_digit())?;
        let mut groups = digits.split(separator);
        // 0.125 has decimals.
        let first = groups.next().filter(|group| !group.starts_with('0'))?.len();
        let is_group = |group: &str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
        let separators = groups.clone().count();
        ((1..=3).contains(&first) && groups.all(is_group)).then_some(Self { first, separators })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(decimal: char, thousands: Option<char>, text: &str) -> Option<f64> {
        NumberFormat { decimal, thousands }.read(text).map(Number::value)
    }

    #[test]
    fn numbers_are_read_in_the_format_of_their_column() {
        assert_eq!(read('.', None, "-1234.5e2"), Some(-123_450.0));
        assert_eq!(read(',', None, "1250,50"), Some(1250.5));
        assert_eq!(read('.', Some(','), "1,234,567.5"), Some(1_234_567.5));
        assert_eq!(read(',', Some('.'), "1.234"), Some(1234.0));
        assert_eq!(read(',', Some(' '), "1\u{202f}234,5"), Some(1234.5));
        assert_eq!(read('.', Some('\''), "1’234"), Some(1234.0));
        for text in ["1,23.5", "1234,567", "12,34,567", "0,123", "1,2345", "", "-", "1.2.3", "5 €", ",", "1,"]
        {
            assert_eq!(read('.', Some(','), text), None, "{text}");
        }
        for text in ["inf", "nan", "1e999", "9400111899223197428490", "0x10", "1_000"] {
            assert_eq!(read('.', None, text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn decimals_are_read_as_any_other_spelling(text in "-?[0-9]{1,20}([.,][0-9]{1,5})?") {
            for (decimal, thousands) in FORMATS {
                let format = NumberFormat { decimal, thousands };
                proptest::prop_assert_eq!(format.read(&text), format.read_any_spelling(&text));
            }
        }
    }

    #[test]
    fn a_column_shows_how_its_numbers_are_spelled() {
        let column = |cells: &[&str]| {
            cells.iter().fold(Spellings::ALL, |all, cell| all.and(Spellings::of(cell))).best()
        };
        let format = |decimal, thousands| NumberFormat { decimal, thousands };
        assert_eq!(column(&["5", "-7"]).unwrap().0, format('.', None));
        assert_eq!(column(&["1.5", "1.234"]), Some((format('.', None), None)));
        assert_eq!(column(&["21,5", "9"]), Some((format(',', None), None)));
        assert_eq!(column(&["1,234", "1,396.9"]), Some((format('.', Some(',')), None)));
        assert_eq!(column(&["1.234", "2.345"]), Some((format('.', None), Some(format(',', Some('.'))))));
        assert_eq!(column(&["1,234"]), Some((format(',', None), Some(format('.', Some(','))))));
        assert_eq!(column(&["1.5", "1,5"]), None);
    }
}
