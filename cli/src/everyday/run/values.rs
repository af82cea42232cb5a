//! Abbreviates values for display: the first few items, within the available width.

use kailash_core::Value;

use crate::terminal::term::one_line;

/// The maximum number of items to show of a list or map.
const MAX_ITEMS: usize = 3;
/// The maximum number of lines to show of a text.
const MAX_LINES: usize = 12;
/// The maximum nesting depth to show.
const MAX_DEPTH: usize = 3;

/// Formats `value` in lines of at most `width` characters. A text keeps its line breaks; any other value uses one line.
pub(super) fn lines(value: &Value, width: usize) -> Vec<String> {
    let Value::Str(text) = value else { return vec![shorten(value, width)] };
    let mut shown: Vec<String> = text.lines().take(MAX_LINES).map(|line| one_line(line, width)).collect();
    if text.lines().count() > MAX_LINES {
        shown.push(format!("… {} more lines", group_digits(text.lines().count() - MAX_LINES)));
    }
    shown
}

/// Formats `value` in one line of at most `width` characters.
fn shorten(value: &Value, width: usize) -> String {
    let mut text = String::new();
    match value {
        Value::List(items) if items.len() > MAX_ITEMS => {
            text.push_str(&format!("{} items: ", group_digits(items.len())));
            write_value(value, 0, width, &mut text);
        }
        Value::Str(string) => text.push_str(string),
        other => write_value(other, 0, width, &mut text),
    }
    one_line(&text, width)
}

fn write_value(value: &Value, depth: usize, width: usize, text: &mut String) {
    if text.len() > 4 * width {
        return;
    }
    match value {
        Value::List(items) if depth < MAX_DEPTH => {
            text.push('[');
            for (index, item) in items.iter().take(MAX_ITEMS).enumerate() {
                text.push_str(if index > 0 { ", " } else { "" });
                write_value(item, depth + 1, width, text);
            }
            write_omitted(items.len().saturating_sub(MAX_ITEMS), text);
            text.push(']');
        }
        Value::Map(map) if depth < MAX_DEPTH => {
            // A map is usually a row and most useful in full, so its limit is high and the width bounds it.
            text.push('{');
            for (index, (key, item)) in map.iter().take(8 * MAX_ITEMS).enumerate() {
                text.push_str(if index > 0 { ", " } else { "" });
                text.push_str(key);
                text.push_str(": ");
                write_value(item, depth + 1, width, text);
            }
            write_omitted(map.len().saturating_sub(8 * MAX_ITEMS), text);
            text.push('}');
        }
        Value::List(items) => text.push_str(&format!("[{} items]", group_digits(items.len()))),
        Value::Map(map) => text.push_str(&format!("{{{} keys}}", group_digits(map.len()))),
        Value::Bytes(bytes) => text.push_str(&format!("<{} bytes>", group_digits(bytes.len()))),
        Value::Array(array) => {
            let shape: Vec<String> = array.shape().iter().map(ToString::to_string).collect();
            text.push_str(&format!("<{} {}>", shape.join("x"), array.numbers().dtype()));
        }
        Value::Str(string) => {
            let quoted: String = string.chars().take(width).collect();
            text.push_str(&format!("{quoted:?}"));
        }
        Value::Float(number) => text.push_str(&format!("{number:?}")),
        other => text.push_str(&other.to_json().unwrap_or_default()),
    }
}

fn write_omitted(count: usize, text: &mut String) {
    if count > 0 {
        text.push_str(&format!(", … {} more", group_digits(count)));
    }
}

/// Formats a number with thousands separators.
fn group_digits(number: usize) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[test]
    fn long_list_shows_its_length_and_first_items() {
        let rows: Value = (0..1200).map(|i| value!({"i": (i as i64), "t": "x"})).collect();
        let text = shorten(&rows, 100);
        let expected = r#"1,200 items: [{i: 0, t: "x"}, {i: 1, t: "x"}, {i: 2, t: "x"}, … 1,197 more]"#;
        assert_eq!(text, expected);
    }

    #[test]
    fn a_text_keeps_its_lines() {
        assert_eq!(lines(&value!("a\n  b"), 80), ["a", "  b"]);
        let long = Value::from("x\n".repeat(20));
        assert_eq!(lines(&long, 80).last().map(String::as_str), Some("… 8 more lines"));
        assert_eq!(lines(&value!(""), 80), [] as [&str; 0]);
    }

    #[test]
    fn everything_fits_its_width() {
        let long = value!({"text": ("é".repeat(500)), "list": [[[[1]]]], "nan": (f64::NAN)});
        assert_eq!(shorten(&long, 30).chars().count(), 30);
        assert_eq!(shorten(&value!([[[[1, 2]]]]), 80), "[[[[2 items]]]]");
        assert_eq!(shorten(&value!("a\nb"), 80), "a b");
    }
}
