//! Which values are true or false.

use std::cmp::Ordering;

use super::Number;
use crate::Value;

const WORDS: [(&str, bool); 6] =
    [("true", true), ("false", false), ("yes", true), ("no", false), ("on", true), ("off", false)];

/// Returns whether `value` is true or false: a boolean, a number, which is false if it is zero, or a text that spells
/// one of these. Returns `None` for anything else, such as `STOPPED`.
#[must_use]
pub fn truth(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(truth) => Some(*truth),
        Value::Str(text) => text_truth(text),
        number => is_nonzero(Number::from_value(number)?),
    }
}

/// Returns the [`truth`] of a text.
#[must_use]
pub fn text_truth(text: &str) -> Option<bool> {
    word_truth(text).or_else(|| is_nonzero(Number::parse(text)?))
}

/// Returns the boolean that `text` spells: a word such as `off`, or the number 0 or 1. Unlike in [`text_truth`], another
/// number is none, because it would be lost as a boolean.
#[must_use]
pub fn parse_boolean(text: &str) -> Option<bool> {
    if let Some(truth) = word_truth(text) {
        return Some(truth);
    }

    let number = Number::parse(text)?;
    [false, true]
        .into_iter()
        .find(|truth| number.order(Number::Int((*truth).into())) == Some(Ordering::Equal))
}

/// Returns whether `text` passes a condition: it is neither empty nor false.
#[inline]
pub(crate) fn text_holds(text: &str) -> bool {
    match text.as_bytes().first() {
        None => false,
        // Most numbers need no parsing.
        Some(b'1'..=b'9') => true,
        Some(_) => text_truth(text) != Some(false),
    }
}

fn word_truth(text: &str) -> Option<bool> {
    let text = text.trim();
    WORDS.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)).map(|(_, truth)| *truth)
}

fn is_nonzero(number: Number) -> Option<bool> {
    number.order(Number::Int(0)).map(Ordering::is_ne)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    #[test]
    fn only_booleans_numbers_and_their_words_are_true_or_false() {
        for (expected, values) in [
            (Some(true), value!([true, "TRUE", " on ", "Yes", 1, "1", "-2,5"])),
            (Some(false), value!([false, "false", "OFF", "no", 0, "0", "0.0"])),
            (None, value!([null, "", "STOPPED", "offline", (f64::NAN), [1]])),
        ] {
            for value in values.as_list().unwrap() {
                assert_eq!(truth(value), expected, "{value:?}");
            }
        }
    }

    #[test]
    fn only_zero_and_one_spell_a_boolean_among_numbers() {
        for (text, expected) in [(" Yes", Some(true)), ("1.0", Some(true)), ("0", Some(false)), ("2", None)] {
            assert_eq!(parse_boolean(text), expected, "{text}");
        }
    }
}
