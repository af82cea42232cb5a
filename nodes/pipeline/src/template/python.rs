//! Writes and reads values as Python does, because FlowMason's results contain such texts.

use kailash_core::{Result, Value, expr::MAX_TEXT};

/// Returns Python's `str(value)`.
///
/// # Errors
/// Kind `Limit`, code `pipeline.template.limit`, beyond [`MAX_TEXT`].
pub(crate) fn to_text(value: &Value) -> Result<String> {
    let mut text = String::new();
    write_text(&mut text, value).map(|()| text)
}

/// Returns Python's `repr(value)`.
///
/// # Errors
/// As [`to_text`].
pub(crate) fn repr(value: &Value) -> Result<String> {
    let mut text = String::new();
    write_repr(&mut text, value).map(|()| text)
}

/// Appends Python's `str(value)`.
pub(super) fn write_text(out: &mut String, value: &Value) -> Result<()> {
    let Value::Str(text) = value else { return write_repr(out, value) };
    check_length(out.len() + text.len())?;
    out.push_str(text);
    Ok(())
}

fn write_repr(out: &mut String, value: &Value) -> Result<()> {
    match value {
        Value::Null => out.push_str("None"),
        Value::Bool(true) => out.push_str("True"),
        Value::Bool(false) => out.push_str("False"),
        Value::Int(number) => out.push_str(&number.to_string()),
        Value::UInt(number) => out.push_str(&number.to_string()),
        Value::Float(number) => out.push_str(&float_text(*number)),
        Value::Str(text) => out.push_str(&quote(text)),
        Value::List(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { ", " });
                write_repr(out, item)?;
            }
            out.push(']');
        }
        Value::Map(map) => {
            out.push('{');
            for (index, (key, item)) in map.iter().enumerate() {
                out.extend([if index == 0 { "" } else { ", " }, quote(key).as_str(), ": "]);
                write_repr(out, item)?;
            }
            out.push('}');
        }
        Value::Bytes(_) | Value::Array(_) => out.push_str(&value.to_json()?),
    }
    check_length(out.len())
}

pub(super) fn check_length(bytes: usize) -> Result<()> {
    if bytes <= MAX_TEXT {
        return Ok(());
    }
    Err(super::limit(format!("a text would be longer than {} MiB", MAX_TEXT >> 20)))
}

/// Returns Python's `repr` of a text.
pub(crate) fn quote(text: &str) -> String {
    let delimiter = if text.contains('\'') && !text.contains('"') { '"' } else { '\'' };
    let mut out = String::with_capacity(text.len() + 2);
    out.push(delimiter);
    for c in text.chars() {
        match c {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            _ if c == '\\' || c == delimiter => out.extend(['\\', c]),
            _ if is_printable(c) => out.push(c),
            '\0'..='\u{ff}' => out.push_str(&format!("\\x{:02x}", u32::from(c))),
            _ => out.push_str(&format!("\\u{:04x}", u32::from(c))),
        }
    }
    out.push(delimiter);
    out
}

/// Returns false for control characters, for spaces other than the plain one, and for the common format characters.
fn is_printable(c: char) -> bool {
    let is_format = matches!(
        c,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
    );
    c == ' ' || !(c.is_control() || c.is_whitespace() || is_format)
}

/// Returns Python's `repr` of a float.
pub(crate) fn float_text(number: f64) -> String {
    if number.is_nan() {
        return "nan".to_owned();
    }
    // Rust changes to an exponent at the same magnitudes as Python.
    with_python_exponent(format!("{number:?}"))
}

/// Gives the exponent of a formatted number a sign and two digits.
pub(crate) fn with_python_exponent(text: String) -> String {
    match text.split_once('e').map(|(digits, exponent)| (digits, exponent.parse::<i32>())) {
        Some((digits, Ok(exponent))) => format!("{digits}e{exponent:+03}"),
        _ => text,
    }
}

/// Returns the name of the Python type that `value` has after `json.loads`.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "NoneType",
        Value::Bool(_) => "bool",
        Value::Int(_) | Value::UInt(_) => "int",
        Value::Float(_) => "float",
        Value::Str(_) => "str",
        Value::Bytes(_) => "bytes",
        Value::Array(_) => "array",
        Value::List(_) => "list",
        Value::Map(_) => "dict",
    }
}

/// Returns Python's `int(text)`, if it fits 64 bits.
pub(crate) fn parse_int(text: &str) -> Option<Value> {
    integer(without_separators(text)?.parse().ok()?)
}

/// Returns Python's `float(text)`.
pub(crate) fn parse_float(text: &str) -> Option<f64> {
    without_separators(text)?.parse().ok()
}

/// Returns `number` as a value, if it fits 64 bits.
pub(crate) fn integer(number: i128) -> Option<Value> {
    i64::try_from(number).map(Value::Int).or_else(|_| u64::try_from(number).map(Value::UInt)).ok()
}

/// Trims `text` and removes each `_` between two digits. Returns `None` if there is another `_`.
fn without_separators(text: &str) -> Option<String> {
    let groups: Vec<_> = text.trim().split('_').collect();
    let is_digit = |c: char| c.is_ascii_digit();
    let is_valid = groups.windows(2).all(|pair| pair[0].ends_with(is_digit) && pair[1].starts_with(is_digit));
    is_valid.then(|| groups.concat())
}

/// Returns Python's `json.loads(text)`.
pub(crate) fn parse_json(text: &str) -> Option<Value> {
    Value::detect_json(text.as_bytes())
}

/// Returns the positions that `[start:stop:step]` selects among `length` items. `step` must not be 0.
pub(crate) fn slice_positions(
    length: usize,
    start: Option<i64>,
    stop: Option<i64>,
    step: i64,
) -> impl Iterator<Item = usize> {
    let length = i64::try_from(length).unwrap_or(i64::MAX);
    let (low, high) = if step > 0 { (0, length) } else { (-1, length - 1) };
    let clamp = |bound: i64| if bound < 0 { bound + length } else { bound }.clamp(low, high);
    let (first, end) = if step > 0 { (low, high) } else { (high, low) };
    let first = start.map_or(first, clamp);
    let end = stop.map_or(end, clamp);
    std::iter::successors(Some(first), move |position| position.checked_add(step))
        .take_while(move |&position| if step > 0 { position < end } else { position > end })
        .filter_map(|position| usize::try_from(position).ok())
}

/// Returns the position of `index` among `length` items. A negative index counts from the end.
pub(crate) fn position(length: usize, index: i64) -> Option<usize> {
    let distance = usize::try_from(index.unsigned_abs()).ok()?;
    if index < 0 { length.checked_sub(distance) } else { (distance < length).then_some(distance) }
}
