//! Recognises the values that have no order among numbers and times, and records their warnings.

use super::{Value, comparison::display_value, data_warnings::record};
use crate::{
    Error,
    reading::{Number, TimeKey},
    time_text::{DateOrder, ParsedTime},
};

const VALUE: &str = "compare.value";
const TEXT: &str = "compare.text";
const ZONE: &str = "compare.zone";

/// The way out for a value that is not read as a number or a time.
pub const READING_HINT: &str =
    "give the column a type in the reader, convert the values with `Map`, or filter such items out first";

#[rustfmt::skip]
const TOTAL_LABELS: [&str; 15] = [
    "total", "totals", "grand total", "subtotal", "sum", "summe", "gesamt", "gesamtsumme", "gesamtergebnis",
    "zwischensumme", "insgesamt", "totale", "totaal", "total général", "total general",
];

/// Returns whether `text` labels a row of totals: `Total:`, or `North Total` as spreadsheets write it.
#[must_use]
pub fn is_total_label(text: &str) -> bool {
    let word = text.trim_matches([' ', ':']);
    word.ends_with(" Total") || TOTAL_LABELS.iter().any(|label| label.eq_ignore_ascii_case(word))
}

/// Returns whether `text` labels a row of totals, given other evidence: the row holds the sum, or the label stands in
/// place of its time. `Total 2024` and `All` also name ordinary rows.
#[must_use]
pub fn may_be_total_label(text: &str) -> bool {
    let first_word = text.split(' ').next().unwrap_or_default();
    is_total_label(text)
        || is_total_label(first_word)
        || matches!(text, "All" | "Alle" | "合计" | "总计" | "合計" | "Итого" | "Всего")
}

/// Returns whether a person takes `text` for a number or a time: `21 °C`, `$5`, `1,250`, `9:30` or `01/02/2024`.
#[must_use]
pub fn resembles_measure(text: &str) -> bool {
    const MAX_UNIT_BYTES: usize = 6;
    const MAX_BYTES: usize = 40;
    let number = text.trim_start_matches([' ', '+', '-', '−', '<', '>', '(', '$', '€', '£', '¥']);
    if text.len() > MAX_BYTES || !number.starts_with(|c: char| c.is_ascii_digit()) {
        return false;
    }
    let unit =
        number.trim_start_matches(|c: char| c.is_ascii_digit() || c.is_whitespace() || ".,'".contains(c));
    (unit.len() <= MAX_UNIT_BYTES && !unit.contains(|c: char| c.is_ascii_digit()))
        || text.find(':') == Some(1)
        || [DateOrder::DayFirst, DateOrder::MonthFirst]
            .into_iter()
            .any(|order| ParsedTime::parse(text, order).is_some())
}

/// What a value is to a sort or a maximum.
#[derive(Clone, Copy)]
pub(crate) enum OrderClass<'a> {
    Number,
    Time(TimeKey, &'a str),
    /// Other text, or NaN.
    Text(&'a str),
    Other,
}

impl<'a> OrderClass<'a> {
    /// Classifies a value by what it was read as.
    pub(crate) fn new(number: Option<Number>, time: Option<TimeKey>, text: Option<&'a str>) -> Self {
        match (number, time, text) {
            (Some(Number::Float(x)), ..) if x.is_nan() => Self::Text("NaN"),
            (Some(_), ..) => Self::Number,
            (_, Some(time), Some(text)) => Self::Time(time, text),
            (.., Some(text)) if !text.trim().is_empty() => Self::Text(text),
            _ => Self::Other,
        }
    }

    /// Returns whether the value is a number or a time.
    pub(crate) fn is_measure(self) -> bool {
        matches!(self, Self::Number | Self::Time(..))
    }
}

/// Records the values of one sort, maximum or comparison whose position is in doubt.
pub(crate) fn check_classes<'a>(classes: impl Iterator<Item = OrderClass<'a>> + Clone) {
    let has_measures = classes.clone().any(OrderClass::is_measure);
    let mut previous: Option<(TimeKey, &str)> = None;
    for class in classes {
        match class {
            OrderClass::Text(text) if has_measures => record_unreadable(&text.into(), None),
            OrderClass::Text(text) if resembles_measure(text) => record(TEXT, || {
                let value = display_value(&text.into());
                let message =
                    format!("{value} is ordered as text, because it is no unambiguous number or time");
                Error::invalid(TEXT, message).with_hint(READING_HINT)
            }),
            OrderClass::Time(time, text) => {
                if let Some((_, other)) = previous.filter(|(other, _)| time.needs_zone(*other)) {
                    record(ZONE, || {
                        let message =
                            format!("one of `{other}` and `{text}` has no offset, and counts as UTC");
                        Error::invalid(ZONE, message)
                            .with_hint("add the offset, or set `timezone` on the reader")
                    });
                }
                previous = Some((time, text));
            }
            _ => {}
        }
    }
}

/// Records a value that stands among numbers or times and is neither, with its `field` if that is known.
pub fn record_unreadable(value: &Value, field: Option<&str>) {
    record(VALUE, || {
        let place = field.map(|field| format!(" in field `{field}`")).unwrap_or_default();
        let message = format!("{}{place} is no unambiguous number or time", display_value(value));
        Error::invalid(VALUE, message).with_hint(READING_HINT)
    });
}

/// Records that `a` and `b` have no order. Null and blank text are ordinary gaps.
#[cold]
pub(crate) fn record_unordered(a: &Value, b: &Value) {
    let is_gap = |value: &Value| value.is_null() || value.as_str().is_some_and(|text| text.trim().is_empty());
    if !is_gap(a) && !is_gap(b) {
        record(VALUE, || {
            let message = format!("{} cannot be compared with {}", display_value(a), display_value(b));
            Error::invalid(VALUE, message).with_hint(READING_HINT)
        });
    }
}

/// Parses text that is tested for equality with a number. A word is plainly unequal, but `30 °C` is recorded.
pub(crate) fn number_to_match(text: &str) -> Option<Number> {
    let number = Number::parse(text);
    if number.is_none() && resembles_measure(text) {
        record_unreadable(&text.into(), None);
    }
    number
}
