//! Column profiles: statistics over the cells of a column, used to infer its type and format.

mod series;

use kailash_core::{Error, Result, columns::Decimal, reading::is_missing_marker};

use self::series::SeriesProfile;
use super::{
    ColumnType,
    number::{
        DigitGroups, NumberFormat, NumberFormatSet, ParsedNumber, has_non_numeric_prefix, is_identifier,
    },
};

/// Minimum count of numbers in a column to trust a thousands separator without decimals. One or two could be typos.
const MIN_GROUPED_NUMBERS: u64 = 3;

/// Statistics over the cells of a column.
#[derive(Clone, Debug)]
pub(super) struct ColumnProfile {
    /// The number of non-empty cells.
    cells: u64,
    /// The number of markers such as `n/a`. They are counted only until the first other word.
    missing: u64,
    has_words: bool,
    booleans: u64,
    numbers: u64,
    identifiers: u64,
    formats: NumberFormatSet,
    is_integer: bool,
    /// The number of integers with up to three digits.
    short_numbers: u64,
    grouped: GroupedNumbers,
    series: SeriesProfile,
    min: f64,
    max: f64,
    /// Whether the settings declare the column's type.
    is_declared: bool,
    /// An ambiguous cell, for messages.
    example: String,
}

/// Statistics over the numbers that have grouped digits and no decimals.
#[derive(Clone, Copy, Debug, Default)]
struct GroupedNumbers {
    count: u64,
    /// The groups of the first such number.
    first: Option<DigitGroups>,
    has_other_groups: bool,
    has_single_separators: bool,
}

impl GroupedNumbers {
    fn add(&mut self, groups: DigitGroups) {
        self.count += 1;
        self.has_other_groups |= *self.first.get_or_insert(groups) != groups;
        self.has_single_separators |= groups.separators == 1;
    }
}

impl Default for ColumnProfile {
    fn default() -> Self {
        Self {
            cells: 0,
            missing: 0,
            has_words: false,
            booleans: 0,
            numbers: 0,
            identifiers: 0,
            formats: NumberFormatSet::ALL,
            is_integer: true,
            short_numbers: 0,
            grouped: GroupedNumbers::default(),
            series: SeriesProfile::default(),
            min: f64::INFINITY,
            max: f64::NEG_INFINITY,
            is_declared: false,
            example: String::new(),
        }
    }
}

/// Returns whether `text` is a boolean as programs write it. Inference leaves words such as `NO` and `off` as they are,
/// because they are also countries and states.
fn is_written_boolean(text: &str) -> bool {
    // Match on bytes, which compiles to comparisons without a function call.
    matches!(text.as_bytes(), b"true" | b"True" | b"TRUE" | b"false" | b"False" | b"FALSE")
}

impl ColumnProfile {
    /// Adds a cell. Timestamps are detected only if `with_times` is set.
    pub(super) fn add(&mut self, text: &str, with_times: bool) {
        if text.is_empty() {
            return;
        }
        self.cells += 1;
        match Decimal::parse(text) {
            _ if with_times => self.add_any(text, true),
            Some(decimal) => self.add_decimal(text, decimal),
            None if has_non_numeric_prefix(text) => self.add_word(text),
            None => self.add_any(text, false),
        }
    }

    /// Fast path of [`ColumnProfile::add_any`] for the most common numbers. It does not try each format.
    #[inline]
    fn add_decimal(&mut self, text: &str, decimal: Decimal) {
        let ([b'-', unsigned @ ..] | unsigned) = text.as_bytes();
        let integer_digits = decimal.whole_digits;
        let has_leading_zero = matches!(unsigned, [b'0', ..]);
        self.numbers += 1;
        self.identifiers += u64::from(has_leading_zero && integer_digits > 1);
        if let Some(point) = decimal.point {
            let could_group =
                integer_digits <= 3 && unsigned.len() == usize::from(integer_digits) + 4 && !has_leading_zero;
            self.formats = self.formats.intersect(NumberFormatSet::for_decimal(point, could_group));
            self.is_integer = false;
            self.example.clear();
            self.example.push_str(text);
            if could_group {
                self.grouped.add(DigitGroups { first: integer_digits.into(), separators: 1 });
            }
        } else {
            self.short_numbers += u64::from(integer_digits <= 3);
        }
        let value = ParsedNumber::from_decimal(decimal).map_or(f64::NAN, ParsedNumber::value);
        self.min = self.min.min(value);
        self.max = self.max.max(value);
    }

    fn add_any(&mut self, text: &str, with_times: bool) {
        let trimmed = text.trim();
        let formats = NumberFormatSet::matching(trimmed);
        if !formats.is_empty() {
            self.numbers += 1;
            self.identifiers += u64::from(is_identifier(text));
            self.formats = self.formats.intersect(formats);
            if formats == NumberFormatSet::ALL {
                self.short_numbers += u64::from(trimmed.trim_start_matches('-').len() <= 3);
            } else {
                self.example.clear();
                self.example.push_str(trimmed);
                if let Some(groups) = DigitGroups::parse(trimmed) {
                    self.grouped.add(groups);
                }
            }
            let number = formats.best().and_then(|(format, _)| format.parse(trimmed));
            self.is_integer &= matches!(number, Some(ParsedNumber::Int(_)));
            let value = number.map_or(f64::NAN, ParsedNumber::value);
            self.min = self.min.min(value);
            self.max = self.max.max(value);
        } else {
            self.add_word(text);
        }
        if with_times {
            self.series.add(trimmed, formats == NumberFormatSet::ALL);
        }
    }

    #[inline]
    fn add_word(&mut self, text: &str) {
        if is_written_boolean(text) {
            self.booleans += 1;
        } else if !self.has_words && is_missing_marker(text) {
            self.missing += 1;
        } else {
            self.has_words = true;
        }
    }

    fn has_only_numbers(&self) -> bool {
        self.numbers > 0 && self.numbers + self.missing == self.cells
    }

    fn is_majority(&self, count: u64) -> bool {
        count * 2 > self.cells - self.missing
    }

    /// Marks the column's type as declared. A single number is then enough to determine the format.
    pub(super) fn declared(self) -> Self {
        Self { is_declared: true, ..self }
    }

    /// Returns the type that all cells share. Times count as text here.
    pub(super) fn common_type(&self, allowed: NumberFormatSet) -> ColumnType {
        let is_number = self.has_only_numbers() && self.identifiers == 0;
        if self.booleans == self.cells && self.cells > 0 {
            ColumnType::Boolean
        } else if is_number && self.number_format(allowed).is_some() {
            if self.is_integer { ColumnType::Integer } else { ColumnType::Number }
        } else {
            ColumnType::Text
        }
    }

    /// Returns whether the column `name` holds versions such as 3.10 or ids such as 12E3, which numbers would change.
    pub(super) fn has_codes(&self, name: &str) -> bool {
        !self.is_integer
            && match name.to_lowercase().rsplit([' ', '_', '-', '.']).next() {
                Some("version" | "ver" | "firmware" | "revision") => true,
                Some("id" | "code" | "sku" | "serial") => self.formats == NumberFormatSet::ALL,
                _ => false,
            }
    }

    /// Returns the type of more than half of the cells. The others may be typos, gaps or totals.
    pub(super) fn majority_type(&self) -> ColumnType {
        match () {
            () if self.has_dates() => ColumnType::Time,
            () if self.is_majority(self.numbers) => ColumnType::Number,
            () if self.is_majority(self.booleans) => ColumnType::Boolean,
            () => ColumnType::Text,
        }
    }

    /// Returns whether all numbers are grouped like identifiers: IP addresses, phone numbers or company numbers.
    /// Amounts would include short numbers or decimals.
    pub(super) fn has_grouped_identifiers(&self) -> bool {
        let GroupedNumbers { count, has_other_groups, has_single_separators, .. } = self.grouped;
        count > 0 && count == self.numbers && (!has_other_groups || !has_single_separators)
    }

    /// Returns whether some numbers have only one separator, such as 1,250.
    pub(super) fn has_single_separators(&self) -> bool {
        self.grouped.has_single_separators
    }

    /// Returns whether short numbers occur among grouped ones, as in 1,250 / 89 / 12,000. With three decimals, 89 would
    /// be written 89,000.
    fn has_amounts(&self) -> bool {
        let is_enough = self.numbers >= MIN_GROUPED_NUMBERS || self.is_declared;
        is_enough && self.short_numbers > 0 && self.short_numbers + self.grouped.count == self.numbers
    }

    /// Returns the best number format and a conflicting alternative, if any.
    fn number_format(&self, allowed: NumberFormatSet) -> Option<(NumberFormat, Option<NumberFormat>)> {
        let (format, other) = self.formats.intersect(allowed).best()?;
        let is_enough = format.thousands.is_none()
            || self.grouped.count == 0
            || self.numbers >= MIN_GROUPED_NUMBERS
            || allowed != NumberFormatSet::ALL
            || self.is_declared;
        is_enough.then_some((format, other))
    }

    /// Detects the number format of the column `name`. Ambiguity is resolved by the other columns (`others`), then by
    /// the delimiter: decimal commas are rare in comma-separated files.
    ///
    /// # Errors
    /// Code `table.ambiguous` if the ambiguity remains.
    pub(super) fn detect_number_format(
        &self,
        name: &str,
        allowed: NumberFormatSet,
        others: NumberFormatSet,
        is_comma_separated: bool,
    ) -> Result<NumberFormat> {
        let Some((format, other)) = self.number_format(allowed) else {
            // A cell that does not match is reported with its line when it is read.
            return Ok(allowed.best().map_or_else(NumberFormat::default, |(format, _)| format));
        };
        let Some(other) = other else { return Ok(format) };
        if let Some((format, None)) = self.formats.intersect(allowed).intersect(others).best() {
            return Ok(format);
        }
        match format.decimal {
            '.' if is_comma_separated => return Ok(format),
            ',' if is_comma_separated && self.has_amounts() => return Ok(other),
            _ => {}
        }
        let value = |format: NumberFormat| format.parse(&self.example).map_or(f64::NAN, ParsedNumber::value);
        let message = format!(
            "`{}` in column `{name}` is {} with `decimal: \"{}\"` and {} with `decimal: \"{}\"`",
            self.example,
            value(format),
            format.decimal,
            value(other),
            other.decimal,
        );
        Err(Error::invalid("table.ambiguous", message).with_hint("set `decimal` to the intended one"))
    }

    /// Returns the column's formats if its numbers are unambiguous, and otherwise all formats.
    pub(super) fn unambiguous_formats(&self) -> NumberFormatSet {
        let is_certain = self.has_only_numbers()
            && self.formats != NumberFormatSet::ALL
            && !self.has_grouped_identifiers()
            && matches!(self.formats.best(), Some((_, None)));
        if is_certain { self.formats } else { NumberFormatSet::ALL }
    }
}

#[cfg(test)]
mod tests;
