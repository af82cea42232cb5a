//! Which column of a table has the time of its rows.

use crate::time_text::{DateOrder, ParsedTime};

/// Words in the names of time columns.
#[rustfmt::skip]
pub const TIME_WORDS: &[&str] = &[
    "time", "timestamp", "date", "datetime", "ts", "when", "epoch", "unix", "day",
    "datum", "zeit", "zeitpunkt", "zeitstempel", "uhrzeit",
];
/// Words in the names of columns whose `00:05:00` is not a time of day.
pub const DURATION_WORDS: &[&str] = &["duration", "elapsed", "length", "runtime", "uptime", "dauer"];

/// Chooses among the columns that hold `times`, by position: the only one, the only one that is named like a time, or
/// the first column of the table.
///
/// # Errors
/// Two columns of which either may be meant.
pub fn choose_time_column<'n>(
    times: &[usize],
    name_of: impl Fn(usize) -> &'n str,
) -> Result<Option<usize>, [usize; 2]> {
    let named: Vec<usize> =
        times.iter().copied().filter(|column| has_word(name_of(*column), TIME_WORDS)).collect();

    match (times, &named[..]) {
        ([], _) => Ok(None),
        ([chosen], _) | (_, [chosen]) | ([chosen @ 0, ..], _) => Ok(Some(*chosen)),
        ([first, second, ..], _) => Err([*first, *second]),
    }
}

/// Returns the words in the name of a column.
pub fn words_of(name: &str) -> impl Iterator<Item = &str> {
    name.split(|sign: char| !sign.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// Returns whether the name of a column has one of `words`, in any case.
#[must_use]
pub fn has_word(name: &str, words: &[&str]) -> bool {
    words_of(name).any(|part| words.iter().any(|word| word.eq_ignore_ascii_case(part)))
}

/// Returns whether `text` is a date, also one such as `01/02/2026` whose order is in doubt. `1.2.30` may be a version.
#[must_use]
pub fn is_date_text(text: &str) -> bool {
    let mut numbers = text.split(|sign: char| !sign.is_ascii_digit()).filter(|digits| !digits.is_empty());
    let has_shape =
        numbers.clone().count() >= 3 && (text.contains(':') || numbers.any(|digits| digits.len() == 4));

    let orders = [DateOrder::YearFirst, DateOrder::DayFirst, DateOrder::MonthFirst];
    has_shape && orders.into_iter().any(|order| ParsedTime::parse(text.trim(), order).is_some())
}
