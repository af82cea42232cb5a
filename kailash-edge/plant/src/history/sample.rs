//! A value of a series at one time.

use std::{ops::Range, sync::Arc};

pub use kailash_core::calendar::Micros;
use kailash_core::{Error, Result, Text, Value, comparison::display_value, reading::Quality};

pub(crate) const SECOND: Micros = 1_000_000;
pub(crate) const HOUR: Micros = 3600 * SECOND;
pub(crate) const DAY: Micros = 24 * HOUR;

/// The maximum length of a name or of a text value, in bytes.
pub const MAX_TEXT_BYTES: usize = 256;

/// Up to this magnitude, a float holds every whole number.
const MAX_EXACT_INTEGER: i64 = 1 << 53;

/// A value of a series at one time.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The time, which is not before 1970.
    pub time: Micros,
    /// The value.
    pub value: SampleValue,
    /// Whether its source doubts the value.
    pub is_uncertain: bool,
}

/// What a sample holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum SampleValue {
    /// No value: the reading was bad.
    #[default]
    Gap,
    /// A truth value.
    Bool(bool),
    /// A finite number. Whole numbers are stored like this too, so that 21 and 21.5 compress as one column.
    Number(f64),
    /// A whole number that a float would round.
    LargeInteger(i64),
    /// A short text, or a decimal that [may be a version](may_be_version). The pointer keeps samples small, and lets equal texts share their memory.
    Text(Arc<Text>),
}

impl Sample {
    /// Returns the quality.
    #[must_use]
    pub fn quality(&self) -> Quality {
        match self.value {
            SampleValue::Gap => Quality::Bad,
            _ if self.is_uncertain => Quality::Uncertain,
            _ => Quality::Good,
        }
    }

    /// Estimates the memory of the sample.
    pub(crate) fn bytes(&self) -> usize {
        match &self.value {
            SampleValue::Text(text) => 2 * size_of::<Self>() + text.len(),
            _ => size_of::<Self>(),
        }
    }
}

impl SampleValue {
    /// Converts a value of an item. Null and numbers that are not finite are gaps.
    ///
    /// # Errors
    /// Code `history.value` for a long text, and for what is no number, truth value or text.
    pub fn of(value: &Value) -> Result<Self> {
        match value {
            Value::Null => Ok(Self::Gap),
            Value::Bool(flag) => Ok(Self::Bool(*flag)),
            Value::Int(number) if number.unsigned_abs() > MAX_EXACT_INTEGER.unsigned_abs() => {
                Ok(Self::LargeInteger(*number))
            }
            Value::Int(number) => Ok(Self::Number(*number as f64)),
            Value::Float(number) if number.is_finite() => Ok(Self::Number(*number)),
            Value::Float(_) => Ok(Self::Gap),
            Value::Str(text) if text.len() <= MAX_TEXT_BYTES => Ok(Self::Text(Arc::new(text.clone()))),
            other => {
                let message = format!(
                    "the history stores numbers, truth values and texts of up to {MAX_TEXT_BYTES} bytes, not {}",
                    display_value(other)
                );
                Err(Error::invalid("history.value", message)
                    .with_hint("choose a part with `value` or `fields`"))
            }
        }
    }

    /// Returns the value for an item.
    #[must_use]
    pub fn to_value(&self) -> Value {
        match self {
            Self::Gap => Value::Null,
            Self::Bool(flag) => (*flag).into(),
            Self::Number(number) => number_value(*number),
            Self::LargeInteger(number) => (*number).into(),
            Self::Text(text) => Text::clone(text).into(),
        }
    }

    /// Returns the number for statistics. Truth values count as 0 and 1, so their mean is a share of the time.
    pub(crate) fn number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Bool(flag) => Some(f64::from(u8::from(*flag))),
            Self::LargeInteger(number) => Some(*number as f64),
            Self::Text(text) if may_be_version(text) => text.parse().ok(),
            Self::Gap | Self::Text(_) => None,
        }
    }

    /// Returns whether the value counts in statistics.
    #[must_use]
    pub fn is_number(&self) -> bool {
        self.number().is_some()
    }
}

/// Returns whether `text` is a decimal such as `1.10`, which as a number would be another version. Nothing tells it from
/// a measurement such as `21.50`, so a sample keeps this text, and statistics count its number.
#[must_use]
pub fn may_be_version(text: &str) -> bool {
    let is_part = |part: &str| part.parse::<u32>().is_ok() && (part == "0" || !part.starts_with(['0', '+']));
    text.ends_with('0')
        && text.split_once('.').is_some_and(|(major, minor)| minor != "0" && is_part(major) && is_part(minor))
}

/// Returns `number` as an integer if it is whole, so that a counter reads as it was stored.
pub(crate) fn number_value(number: f64) -> Value {
    match to_decimal(number, 0) {
        Some(whole) => whole.into(),
        None => number.into(),
    }
}

/// The powers of ten by which a number may become whole.
const POWERS_OF_TEN: [f64; 16] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];

/// The most decimal places with which a number is stored as its digits.
pub(crate) const MAX_PLACES: u8 = 15;

/// Returns the digits of `number` with that many decimal `places`, if [`from_decimal`] gives back the same bits.
pub(crate) fn to_decimal(number: f64, places: u8) -> Option<i64> {
    let scaled = number * POWERS_OF_TEN[usize::from(places)];
    if scaled.abs() > MAX_EXACT_INTEGER as f64 {
        return None;
    }

    let digits = (scaled + 0.5_f64.copysign(scaled)) as i64;
    (from_decimal(digits, places).to_bits() == number.to_bits()).then_some(digits)
}

/// Returns the number that has these `digits`, of which `places` follow the point.
pub(crate) fn from_decimal(digits: i64, places: u8) -> f64 {
    digits as f64 / POWERS_OF_TEN[usize::from(places)]
}

/// Sorts `samples` by time. Of those with one time, only the last stays.
pub(crate) fn sort_and_replace(samples: &mut Vec<Sample>) {
    if samples.is_sorted_by(|earlier, later| earlier.time < later.time) {
        return;
    }

    samples.reverse();
    samples.sort_by_key(|sample| sample.time);
    samples.dedup_by_key(|sample| sample.time);
}

/// Returns those of the sorted `samples` that lie in `range`.
pub(crate) fn within<'s>(samples: &'s [Sample], range: &Range<Micros>) -> &'s [Sample] {
    let start = samples.partition_point(|sample| sample.time < range.start);
    let end = samples.partition_point(|sample| sample.time < range.end);
    &samples[start..end]
}
