//! What the cells of a column have in common, and the type that follows from it.

use kailash_core::{Error, Result, columns::Decimal};

use super::{
    ColumnType,
    number::{DigitGroups, Number, NumberFormat, Spellings, is_code, starts_as_no_number},
    time::{DateFormat, DateOrders},
};

/// A thousands separator is believed in a column of at least so many numbers: one or two may as well be slips.
const ENOUGH: u64 = 3;

/// What is known of the cells of a column.
#[derive(Clone, Debug)]
pub(super) struct Profile {
    /// Cells with text in them.
    cells: u64,
    booleans: u64,
    numbers: u64,
    codes: u64,
    spellings: Spellings,
    is_whole: bool,
    /// Whole numbers of up to three digits.
    short_numbers: u64,
    grouped: GroupedNumbers,
    /// Numbers such as 20240131.
    compact_dates: u64,
    times: u64,
    orders: DateOrders,
    least: f64,
    greatest: f64,
    /// Whether the settings say that these are numbers.
    is_declared: bool,
    /// A cell that can be read in several ways, for messages.
    example: String,
}

/// The numbers of a column whose digits are grouped and that have no decimals.
#[derive(Clone, Copy, Debug, Default)]
struct GroupedNumbers {
    count: u64,
    /// The groups of the first one.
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

impl Default for Profile {
    fn default() -> Self {
        Self {
            cells: 0,
            booleans: 0,
            numbers: 0,
            codes: 0,
            spellings: Spellings::ALL,
            is_whole: true,
            short_numbers: 0,
            grouped: GroupedNumbers::default(),
            compact_dates: 0,
            times: 0,
            orders: DateOrders::ALL,
            least: f64::INFINITY,
            greatest: f64::NEG_INFINITY,
            is_declared: false,
            example: String::new(),
        }
    }
}

/// The truth value that a cell is.
pub(super) fn boolean(text: &str) -> Option<bool> {
    // As bytes, which are compared without a call.
    match text.as_bytes() {
        b"true" | b"True" | b"TRUE" => Some(true),
        b"false" | b"False" | b"FALSE" => Some(false),
        _ => None,
    }
}

/// Whether `text` is a day such as 20240131, of the last century or this one.
fn is_compact_date(text: &str) -> bool {
    text.len() == 8
        && (text.starts_with("19") || text.starts_with("20"))
        && DateFormat::YearFirst.read(text).is_some()
}

impl Profile {
    /// Takes in a cell. Points in time are looked for only `with_times`.
    pub(super) fn add(&mut self, text: &str, with_times: bool) {
        if text.is_empty() {
            return;
        }
        self.cells += 1;
        match Decimal::parse(text) {
            _ if with_times => self.add_any(text, true),
            Some(decimal) => self.add_decimal(text, decimal),
            None if starts_as_no_number(text) => self.booleans += u64::from(boolean(text).is_some()),
            None => self.add_any(text, false),
        }
    }

    /// What [`Profile::add_any`] does for the most common numbers, without trying each format.
    #[inline]
    fn add_decimal(&mut self, text: &str, decimal: Decimal) {
        let ([b'-', unsigned @ ..] | unsigned) = text.as_bytes();
        let (whole, has_leading_zero) = (decimal.whole_digits, matches!(unsigned, [b'0', ..]));
        self.numbers += 1;
        self.codes += u64::from(has_leading_zero && whole > 1);
        if let Some(point) = decimal.point {
            let could_group = whole <= 3 && unsigned.len() == usize::from(whole) + 4 && !has_leading_zero;
            self.spellings = self.spellings.and(Spellings::of_decimal(point, could_group));
            self.is_whole = false;
            self.example.clear();
            self.example.push_str(text);
            if could_group {
                self.grouped.add(DigitGroups { first: whole.into(), separators: 1 });
            }
        } else {
            self.short_numbers += u64::from(whole <= 3);
        }
        let value = Number::of(decimal).map_or(f64::NAN, Number::value);
        (self.least, self.greatest) = (self.least.min(value), self.greatest.max(value));
    }

    fn add_any(&mut self, text: &str, with_times: bool) {
        let trimmed = text.trim();
        let spellings = Spellings::of(trimmed);
        if !spellings.is_empty() {
            self.numbers += 1;
            self.codes += u64::from(is_code(text));
            self.spellings = self.spellings.and(spellings);
            if spellings == Spellings::ALL {
                self.short_numbers += u64::from(trimmed.trim_start_matches('-').len() <= 3);
                self.compact_dates += u64::from(with_times && is_compact_date(trimmed));
            } else {
                self.example.clear();
                self.example.push_str(trimmed);
                if let Some(groups) = DigitGroups::of(trimmed) {
                    self.grouped.add(groups);
                }
            }
            let number = spellings.best().and_then(|(format, _)| format.read(trimmed));
            self.is_whole &= matches!(number, Some(Number::Int(_)));
            let value = number.map_or(f64::NAN, Number::value);
            (self.least, self.greatest) = (self.least.min(value), self.greatest.max(value));
        } else if boolean(text).is_some() {
            self.booleans += 1;
        }
        if with_times && spellings != Spellings::ALL {
            let orders = DateOrders::of(trimmed);
            if !orders.is_empty() {
                self.times += 1;
                self.orders = self.orders.and(orders);
                if spellings.is_empty() {
                    self.example.clear();
                    self.example.push_str(trimmed);
                }
            }
        }
    }

    /// The same of a column whose type was set: then a single number shows how it is spelled.
    pub(super) fn declared(self) -> Self {
        Self { is_declared: true, ..self }
    }

    /// The type that all cells have, if it is neither text nor time.
    pub(super) fn common_type(&self, allowed: Spellings) -> ColumnType {
        let is_number = self.numbers == self.cells && self.codes == 0 && self.cells > 0;
        if self.booleans == self.cells && self.cells > 0 {
            ColumnType::Boolean
        } else if is_number && self.number_format(allowed).is_some() {
            if self.is_whole { ColumnType::Integer } else { ColumnType::Number }
        } else {
            ColumnType::Text
        }
    }

    /// The type of more than half of the cells; the others may be slips, gaps and totals.
    pub(super) fn usual_type(&self) -> ColumnType {
        let is_most = |count: u64| count * 2 > self.cells;
        match () {
            () if is_most(self.times) || (is_most(self.numbers) && self.has_compact_dates()) => {
                ColumnType::Time
            }
            () if is_most(self.numbers) => ColumnType::Number,
            () if is_most(self.booleans) => ColumnType::Boolean,
            () => ColumnType::Text,
        }
    }

    /// Whether all numbers have their digits grouped as codes have: IP addresses, phone numbers, numbers of companies.
    /// Among amounts some are short, or have decimals.
    pub(super) fn has_grouped_codes(&self) -> bool {
        let GroupedNumbers { count, has_other_groups, has_single_separators, .. } = self.grouped;
        count > 0 && count == self.numbers && (!has_other_groups || !has_single_separators)
    }

    /// Whether some numbers have one separator only, such as 1,250.
    pub(super) fn has_single_separators(&self) -> bool {
        self.grouped.has_single_separators
    }

    /// Whether short numbers stand among grouped ones, as in 1,250 / 89 / 12,000. With three decimals it would be 89,000.
    fn has_amounts(&self) -> bool {
        let is_enough = self.numbers >= ENOUGH || self.is_declared;
        is_enough && self.short_numbers > 0 && self.short_numbers + self.grouped.count == self.numbers
    }

    fn has_compact_dates(&self) -> bool {
        self.numbers > 0 && self.compact_dates == self.numbers
    }

    /// How numbers are spelled, and what else they could be.
    fn number_format(&self, allowed: Spellings) -> Option<(NumberFormat, Option<NumberFormat>)> {
        let (format, other) = self.spellings.and(allowed).best()?;
        let is_enough = format.thousands.is_none()
            || self.numbers >= ENOUGH
            || allowed != Spellings::ALL
            || self.is_declared;
        is_enough.then_some((format, other))
    }

    /// How the numbers of the column `name` are spelled. What it leaves open, the other columns decide, in `others`, or
    /// the delimiter: where commas part cells, decimal commas are rare.
    ///
    /// # Errors
    /// Code `table.ambiguous` if nothing decides.
    pub(super) fn numbers(
        &self,
        name: &str,
        allowed: Spellings,
        others: Spellings,
        is_comma_separated: bool,
    ) -> Result<NumberFormat> {
        let Some((format, other)) = self.number_format(allowed) else {
            // Whatever does not fit is named with its line when it is read.
            return Ok(allowed.best().map_or_else(NumberFormat::default, |(format, _)| format));
        };
        let Some(other) = other else { return Ok(format) };
        if let Some((format, None)) = self.spellings.and(allowed).and(others).best() {
            return Ok(format);
        }
        match format.decimal {
            '.' if is_comma_separated => return Ok(format),
            ',' if is_comma_separated && self.has_amounts() => return Ok(other),
            _ => {}
        }
        let value = |format: NumberFormat| format.read(&self.example).map_or(f64::NAN, Number::value);
        let message = format!(
            "`{}` in column `{name}` is {} with `decimal: \"{}\"` and {} with `decimal: \"{}\"`",
            self.example,
            value(format),
            format.decimal,
            value(other),
            other.decimal,
        );
        Err(Error::invalid("table.ambiguous", message).with_hint("set `decimal` to the one that is meant"))
    }

    /// The spellings of a column whose numbers leave nothing open; all of any other one.
    pub(super) fn certain_spellings(&self) -> Spellings {
        let is_certain = self.numbers == self.cells
            && self.spellings != Spellings::ALL
            && !self.has_grouped_codes()
            && matches!(self.spellings.best(), Some((_, None)));
        if is_certain { self.spellings } else { Spellings::ALL }
    }

    /// How the points in time of the column `name` are spelled.
    ///
    /// # Errors
    /// Code `table.ambiguous` if several readings fit all of them.
    pub(super) fn dates(&self, name: &str) -> Result<DateFormat> {
        let ambiguous = |one: DateFormat, other: DateFormat| {
            let example = if self.example.is_empty() { self.least.to_string() } else { self.example.clone() };
            let message = format!(
                "`{example}` in column `{name}` fits `dates: {}` and `dates: {}`, and so do all others",
                one.name(),
                other.name(),
            );
            Err(Error::invalid("table.ambiguous", message).with_hint("set `dates` to the one that is meant"))
        };
        if self.times * 2 > self.cells {
            let mut formats = self.orders.formats();
            return match (formats.next(), formats.next()) {
                (Some(first), Some(other)) if self.orders != DateOrders::ALL => ambiguous(first, other),
                (first, _) => Ok(first.unwrap_or(DateFormat::YearFirst)),
            };
        }
        if self.has_compact_dates() {
            return Ok(DateFormat::YearFirst);
        }
        // The days of spreadsheets from 1970 to 2100 are seconds of the first of January 1970 as well.
        let are_days = self.numbers > 0 && self.least >= 25_569.0 && self.greatest <= 73_050.0;
        match are_days {
            true if self.is_whole => ambiguous(DateFormat::Spreadsheet, DateFormat::Seconds),
            true => Ok(DateFormat::Spreadsheet),
            false => Ok(if self.numbers > 0 { DateFormat::Seconds } else { DateFormat::YearFirst }),
        }
    }
}

#[cfg(test)]
mod tests;
