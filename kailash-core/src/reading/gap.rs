//! Gaps: what a sensor or its connector sends in place of a value that it does not have.

use super::Quality;
use crate::Value;

/// What devices, loggers and spreadsheets write in place of a value.
#[rustfmt::skip]
const MISSING_MARKERS: [&str; 22] = [
    "", "-", "--", "---", "?", "na", "n/a", "n.a.", "nan", "-nan", "null", "none", "nil", "missing",
    "offline", "unavailable", "unknown", "#n/a", "#div/0!", "#num!", "#ref!", "#value!",
];

/// Returns whether `value` is null, blank text, NaN, or a reading of bad quality.
#[must_use]
pub fn is_gap(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Str(text) => text.trim().is_empty(),
        Value::Float(number) => number.is_nan(),
        other => Quality::of(other) == Quality::Bad,
    }
}

/// Returns whether `text` stands for a missing value, such as `n/a` or `unavailable`. It is a gap where
/// a number is expected, and a value among other words.
#[must_use]
pub fn is_missing_marker(text: &str) -> bool {
    let text = text.trim();
    MISSING_MARKERS.iter().any(|marker| marker.eq_ignore_ascii_case(text))
}
