//! Keeps codes in YAML that look like numbers, such as the postal code 01067, as text.
//!
//! YAML 1.1 reads 01067 as 567 (octal), YAML 1.2 as 1067; an id with more digits than 64 bits hold loses the last ones.

use std::borrow::Cow;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};

/// Returns `text` with quotes around the plain numbers that would lose digits.
#[must_use]
pub fn keep_digits(text: &str) -> Cow<'_, str> {
    let mut runs = text.split(|c: char| !c.is_ascii_digit());
    if !runs.any(loses_digits) {
        return text.into();
    }
    let mut quoted = String::with_capacity(text.len() + 16);
    let mut copied = 0;
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let Event::Scalar(scalar, ScalarStyle::Plain, _, None) = &event else { continue };
        let digits = scalar.strip_prefix(['-', '+']).unwrap_or(scalar);
        let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        let Some(start) = span.start.byte_offset().filter(|_| is_number && loses_digits(digits)) else {
            continue;
        };
        let end = start + scalar.len();
        if start < copied || text.get(start..end) != Some(scalar) {
            continue;
        }
        for part in [&text[copied..start], "\"", scalar, "\""] {
            quoted.push_str(part);
        }
        copied = end;
    }
    quoted.push_str(&text[copied..]);
    quoted.into()
}

/// Whether `digits` would change if parsed as a number and printed again.
fn loses_digits(digits: &str) -> bool {
    digits.len() > 1 && digits.starts_with('0') || digits.len() > 18 && digits.parse::<u64>().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Value, value};

    #[test]
    fn codes_stay_text_and_numbers_stay_numbers() {
        let read = |text: &str| serde_saphyr::from_str::<Value>(&keep_digits(text)).unwrap();
        let codes = "plz: 01067\nids: [1234567890123456789012, -007, '08', \"09\"]\nn: 10 # 01\n";
        let expected =
            value!({"plz": "01067", "ids": ["1234567890123456789012", "-007", "08", "09"], "n": 10});
        assert_eq!(read(codes), expected);
        let numbers = "{a: 0, b: 0.50, c: 100, d: 2026-01-02, e: 0x10, f: 18446744073709551615, g: '007'}";
        assert_eq!(keep_digits("a: 10\nb: 0.5"), "a: 10\nb: 0.5");
        assert_eq!(keep_digits(numbers), numbers);
        assert_eq!(keep_digits("ä: 007"), "ä: \"007\"");
        assert_eq!(keep_digits("a: !!int 007"), "a: !!int 007");
    }
}
