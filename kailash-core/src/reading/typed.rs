//! Reads a number that a person has typed, in a language that is not known.

use super::parse_number;
use crate::{Error, Result, Value, comparison::display_value};

/// Parses `text` as [`parse_number`] does, so that `21,5` is 21.5. A whole number is an integer. Returns `None` if the
/// text is no number.
///
/// A file keeps one notation in all its rows, but a person may use either, so `1.200` is as ambiguous as `1,200`.
///
/// # Errors
/// Code `number.ambiguous` for such a text, and `number.digits` if the number would lose digits.
pub fn typed_number(text: &str) -> Result<Option<Value>> {
    let text = text.trim();
    if let Some([thousands, fraction]) = two_readings(text) {
        let message = format!("`{text}` has two readings: write `{thousands}` or `{fraction}`");
        return Err(Error::invalid("number.ambiguous", message));
    }

    let Some(number) = parse_number(text) else { return Ok(None) };
    if let Value::Float(float) = number
        && significant_digits(text) != significant_digits(&format!("{float:e}"))
    {
        let message = format!("{} has more digits than a number can hold", display_value(&text.into()));
        return Err(Error::invalid("number.digits", message));
    }
    Ok(Some(number.as_i64().map_or(number, Value::Int)))
}

/// If the only separator of `text` may group thousands or start a fraction, returns a clear spelling of each reading.
fn two_readings(text: &str) -> Option<[String; 2]> {
    let (start, end) = text.split_once(['.', ','])?;
    let unsigned = start.strip_prefix(['+', '-']).unwrap_or(start);
    let is_first_group = (1..=3).contains(&unsigned.len()) && !unsigned.starts_with('0');
    if !is_first_group || end.len() != 3 || !unsigned.bytes().chain(end.bytes()).all(|b| b.is_ascii_digit()) {
        return None;
    }

    let fraction = if end.ends_with('0') {
        text.trim_end_matches('0').trim_end_matches(['.', ',']).to_owned()
    } else {
        format!("{text}0")
    };
    Some([format!("{start}{end}"), fraction])
}

/// Returns the digits before the exponent, without the zeros at both ends.
fn significant_digits(number: &str) -> String {
    let mantissa = number.chars().take_while(|c| !matches!(c, 'e' | 'E'));
    let digits: String = mantissa.filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_number_has_a_decimal_point_or_comma() {
        for (text, json) in [
            ("21,5", "21.5"),
            (" 21.5 ", "21.5"),
            ("0,3", "0.3"),
            ("-0,125", "-0.125"),
            ("1234,567", "1234.567"),
            ("1.250,5", "1250.5"),
            ("1,250,000", "1250000"),
            ("180,0", "180"),
            ("2.5e3", "2500"),
            ("9007199254740993", "9007199254740993"),
            ("18446744073709551615", "18446744073709551615"),
        ] {
            assert_eq!(typed_number(text).unwrap().unwrap().to_string(), json, "{text}");
        }
    }

    #[test]
    fn other_typed_text_is_no_number() {
        for text in ["", "-", "21 °C", "2,1,5", "0x10", "NaN", "ä.äx"] {
            assert_eq!(typed_number(text).unwrap(), None, "{text}");
        }
    }

    #[test]
    fn ambiguous_number_is_refused_with_two_spellings_that_are_accepted() {
        for (text, thousands, fraction) in [
            ("1,250", "1250", "1,25"),
            ("1.200", "1200", "1.2"),
            ("-12.125", "-12125", "-12.1250"),
            ("100,000", "100000", "100"),
        ] {
            let error = typed_number(text).unwrap_err();

            assert_eq!(error.code(), "number.ambiguous");
            assert!(error.message().ends_with(&format!("write `{thousands}` or `{fraction}`")), "{error}");
            assert!(typed_number(thousands).unwrap().is_some(), "{thousands}");
            assert!(typed_number(fraction).unwrap().is_some(), "{fraction}");
        }
    }

    #[test]
    fn typed_number_that_would_lose_digits_is_refused() {
        for text in ["9007199254740993,0", "9.007199254740993e15", "18446744073709551617", "1e-999"] {
            assert_eq!(typed_number(text).unwrap_err().code(), "number.digits", "{text}");
        }
    }
}
