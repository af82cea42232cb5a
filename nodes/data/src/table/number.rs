//! Parses numbers in regional formats: `1234.5`, `1234,5`, `1,234.5`, `1.234,5`, `1 234,5`, `1'234.5`.
//!
//! A single cell such as `1.234` is often ambiguous, but a whole column rarely is. [`NumberFormatSet`] holds the
//! formats that match all cells so far.

use kailash_core::{
    Error, Result,
    columns::{Cell, Decimal},
    reading::is_code,
};
use serde::{Deserialize, Serialize};

/// A number format: the decimal separator and the thousands separator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberFormat {
    /// `.` or `,`.
    pub decimal: char,
    /// `,`, `.`, a space or `'`; `None` if digits are not grouped.
    pub thousands: Option<char>,
}

impl Default for NumberFormat {
    fn default() -> Self {
        Self { decimal: '.', thousands: None }
    }
}

/// A parsed number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ParsedNumber {
    Int(i64),
    Float(f64),
}

impl ParsedNumber {
    #[inline]
    pub(super) fn from_decimal(decimal: Decimal) -> Option<Self> {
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

/// Characters that group digits like a space, including the no-break and thin spaces that programs write.
const SPACES: [char; 4] = [' ', '\u{a0}', '\u{202f}', '\u{2009}'];
/// Characters that group digits like an apostrophe.
const APOSTROPHES: [char; 2] = ['\'', '\u{2019}'];

/// A set of formats, one bit for each of [`FORMATS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NumberFormatSet(u8);

impl NumberFormatSet {
    pub(super) const ALL: Self = Self(0xff);
    /// All formats with a decimal point, with or without digit grouping.
    const POINT: Self = Self(0b0101_0101);

    /// Returns the formats that match digits with the decimal separator `point`. If `could_group` is set, as for
    /// `1.234`, they include the format that uses it as the thousands separator.
    pub(super) fn for_decimal(point: u8, could_group: bool) -> Self {
        match point {
            b'.' => Self(Self::POINT.0 | u8::from(could_group) << 3),
            _ => Self(!Self::POINT.0 | u8::from(could_group) << 2),
        }
    }

    /// Returns the formats that the `decimal` and `thousands` settings allow.
    pub(super) fn allowed(decimal: Option<char>, thousands: Option<char>) -> Self {
        let fits = |(point, group): (char, Option<char>)| {
            decimal.is_none_or(|expected| expected == point) && (thousands.is_none() || group == thousands)
        };
        Self(FORMATS.iter().enumerate().map(|(bit, format)| u8::from(fits(*format)) << bit).sum())
    }

    /// Returns the formats in which `text` is a number.
    pub(super) fn matching(text: &str) -> Self {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        if !digits.bytes().any(|byte| matches!(byte, b',' | b'.' | b' ' | b'\'')) && digits.is_ascii() {
            return if NumberFormat::default().parse(text).is_some() { Self::ALL } else { Self(0) };
        }
        // Fast path for most numbers: an unambiguous decimal point.
        if let Some((integer, fraction)) = digits.split_once('.')
            && (fraction.len() != 3 || integer.is_empty() || integer.len() > 3 || integer.starts_with('0'))
            && integer.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit())
            && integer.len() + fraction.len() > 0
        {
            return Self::POINT;
        }
        let fits = |format: &(char, Option<char>)| {
            let format = NumberFormat { decimal: format.0, thousands: format.1 };
            u8::from(format.parse(text).is_some())
        };
        Self(FORMATS.iter().enumerate().map(|(bit, format)| fits(format) << bit).sum())
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn intersect(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns the simplest format of the set and, if present, a conflicting format that uses its decimal separator for
    /// thousands.
    pub(super) fn best(self) -> Option<(NumberFormat, Option<NumberFormat>)> {
        let formats = FORMATS.iter().enumerate().filter(|(bit, _)| self.0 >> bit & 1 == 1);
        let mut formats = formats
            .map(|(_, (decimal, thousands))| NumberFormat { decimal: *decimal, thousands: *thousands });
        let first = formats.next()?;
        if self == Self::ALL {
            // Plain integers, which all formats parse alike.
            return Some((first, None));
        }
        Some((first, formats.find(|other| other.thousands == Some(first.decimal))))
    }
}

impl NumberFormat {
    /// Validates a pair of separators.
    ///
    /// # Errors
    /// Code `table.number` if a separator is not supported or both are the same.
    pub(super) fn check(decimal: Option<char>, thousands: Option<char>) -> Result<()> {
        let invalid = |message: String| Err(Error::invalid("table.number", message));
        match (decimal, thousands) {
            (Some(symbol), _) if !matches!(symbol, '.' | ',') => {
                invalid(format!("`{symbol}` is not a decimal separator: use `.` or `,`"))
            }
            (_, Some(symbol)) if !matches!(symbol, '.' | ',' | ' ' | '\'') => {
                invalid(format!("`{symbol}` is not a thousands separator: use `,`, `.`, a space or `'`"))
            }
            (decimal, thousands) if decimal.is_some() && decimal == thousands => {
                invalid("`decimal` and `thousands` are the same character".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Parses `text` as a number.
    pub(super) fn parse(self, text: &str) -> Option<ParsedNumber> {
        self.parse_decimal(text).or_else(|| self.parse_general(text))
    }

    /// Parses `text` if it is a [`Decimal`] with this format's decimal separator.
    #[inline]
    pub(super) fn parse_decimal(self, text: &str) -> Option<ParsedNumber> {
        let decimal = Decimal::parse(text)?;
        if decimal.point.is_none_or(|point| char::from(point) == self.decimal) {
            ParsedNumber::from_decimal(decimal)
        } else {
            None
        }
    }

    fn parse_general(self, text: &str) -> Option<ParsedNumber> {
        let Self { decimal, thousands } = self;
        let first = text.as_bytes().first()?;
        if !first.is_ascii_digit() && !matches!(first, b'-' | b'+' | b'.' | b',') {
            return self.parse_general(&format!("-{}", text.strip_prefix('−')?));
        }
        if decimal == '.'
            && text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'.' | b'-' | b'+'))
        {
            return parse_plain(text);
        }
        let is_plain = |c: char| c.is_ascii_digit() || matches!(c, 'e' | 'E' | '+' | '-');
        let mut normalized = String::with_capacity(text.len());
        let mut group = 0;
        let mut is_grouped = false;
        for symbol in text.chars() {
            if thousands
                .is_some_and(|expected| expected == symbol || is_equivalent_separator(expected, symbol))
            {
                // A separator follows one to three digits and precedes exactly three.
                let is_valid = if is_grouped { group == 3 } else { (1..=3).contains(&group) };
                if !is_valid || normalized.contains(['.', 'e', 'E']) {
                    return None;
                }
                group = 0;
                is_grouped = true;
            } else if symbol == decimal {
                if (is_grouped && group != 3) || normalized.contains('.') {
                    return None;
                }
                group = 0;
                is_grouped = false;
                normalized.push('.');
            } else if is_plain(symbol) {
                group += usize::from(symbol.is_ascii_digit());
                normalized.push(symbol);
            } else {
                return None;
            }
        }
        if is_grouped && (group != 3 || normalized.trim_start_matches(['-', '+']).starts_with('0')) {
            return None;
        }
        parse_plain(&normalized)
    }
}

fn is_equivalent_separator(expected: char, symbol: char) -> bool {
    (expected == ' ' && SPACES.contains(&symbol)) || (expected == '\'' && APOSTROPHES.contains(&symbol))
}

/// Parses a number in plain programming notation.
fn parse_plain(text: &str) -> Option<ParsedNumber> {
    if let Ok(integer) = text.parse::<i64>() {
        return Some(ParsedNumber::Int(integer));
    }
    // Neither `inf` nor a long tracking number is a quantity.
    let number: f64 = text.parse().ok().filter(|number: &f64| number.is_finite())?;
    let is_integer = text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'-' | b'+'));
    (!is_integer).then_some(ParsedNumber::Float(number))
}

/// Returns whether the start of `text` rules out every number format, as for words, dates and identifiers such as
/// `12-B`.
#[inline]
pub(super) fn has_non_numeric_prefix(text: &str) -> bool {
    let bytes = text.as_bytes();
    let digits = bytes.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match bytes.get(digits) {
        Some(b'.' | b',' | b'\'') | None => false,
        Some(b'-' | b'+') => digits > 0,
        Some(b'e' | b'E') => digits == 0,
        Some(byte) => byte.is_ascii_graphic(),
    }
}

/// Returns whether numeric `text` is an identifier: it has leading zeros, a plus sign or surrounding spaces.
pub(super) fn is_identifier(text: &str) -> bool {
    is_code(text) || text.starts_with(['+', ' ']) || text.ends_with(' ')
}

/// Digits in groups of three without decimals, such as `12 345 678`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DigitGroups {
    /// The number of digits before the first separator.
    pub(super) first: usize,
    pub(super) separators: usize,
}

impl DigitGroups {
    /// Parses the groups of `text`, if it has at least two.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        let separator = digits.chars().find(|symbol| !symbol.is_ascii_digit())?;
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
        NumberFormat { decimal, thousands }.parse(text).map(ParsedNumber::value)
    }

    #[test]
    fn numbers_are_read_in_the_format_of_their_column() {
        assert_eq!(read('.', None, "-1234.5e2"), Some(-123_450.0));
        assert_eq!(read(',', None, "−3,5"), Some(-3.5));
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
        fn decimal_fast_path_matches_the_general_parser(text in "-?[0-9]{1,20}([.,][0-9]{1,5})?") {
            for (decimal, thousands) in FORMATS {
                let format = NumberFormat { decimal, thousands };
                proptest::prop_assert_eq!(format.parse(&text), format.parse_general(&text));
            }
        }
    }

    #[test]
    fn number_format_is_detected_from_a_column() {
        let column = |cells: &[&str]| {
            cells
                .iter()
                .fold(NumberFormatSet::ALL, |all, cell| all.intersect(NumberFormatSet::matching(cell)))
                .best()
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
