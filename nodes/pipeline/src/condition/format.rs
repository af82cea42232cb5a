//! The common part of Python's f-strings, `str.format` and `%`: alignment, signs, grouping and precision.

use kailash_core::Value;

use super::{
    budget::{EvalResult, WorkBudget, raise},
    builtins::CallArguments,
    object::{as_float, as_integer},
    operators::integer,
};
use crate::template::python;

/// The maximum number of decimal places.
const MAX_PRECISION: usize = 100;

/// A part of a format text.
pub(super) enum FormatPiece<'a> {
    Literal(&'a str),
    Field { source: &'a str, spec: &'a str },
}

/// Splits a text with fields such as `{total:.2f}`.
pub(super) fn split_format(mut text: &str) -> EvalResult<Vec<FormatPiece<'_>>> {
    let mut pieces = Vec::new();
    while let Some(start) = text.find(['{', '}']) {
        let (before, rest) = text.split_at(start);
        pieces.push(FormatPiece::Literal(before));
        if rest.starts_with("{{") || rest.starts_with("}}") {
            pieces.push(FormatPiece::Literal(&rest[..1]));
            text = &rest[2..];
            continue;
        }
        let Some((field, after)) = rest.strip_prefix('{').and_then(|rest| rest.split_once('}')) else {
            return raise(format!("Single '{}' encountered in format string", &rest[..1]));
        };
        let split = field.rsplit_once(':').filter(|(_, spec)| !spec.contains([']', ')', '\'', '"']));
        let (source, spec) = split.unwrap_or((field, ""));
        pieces.push(FormatPiece::Field { source, spec });
        text = after;
    }
    pieces.push(FormatPiece::Literal(text));
    Ok(pieces)
}

/// Returns `pattern.format(..)`. A field is a position or a name, and has no attributes.
pub(super) fn brace_format(
    pattern: &str,
    arguments: &CallArguments,
    budget: &mut WorkBudget,
) -> EvalResult<Value> {
    let mut text = String::new();
    let mut positions = 0..;
    for piece in split_format(pattern)? {
        match piece {
            FormatPiece::Literal(literal) => text.push_str(literal),
            FormatPiece::Field { source, spec } => {
                let position = if source.is_empty() { positions.next() } else { source.parse().ok() };
                let Some(value) = arguments.get(position.unwrap_or(usize::MAX), source) else {
                    return raise(python::quote(source));
                };
                text.push_str(&format_value(&value, spec, budget)?);
            }
        }
    }
    budget.text(text)
}

/// Returns `pattern % arguments`. A list counts as a tuple.
pub(super) fn percent_format(pattern: &str, arguments: &Value, budget: &mut WorkBudget) -> EvalResult<Value> {
    let mut values = arguments.as_list().unwrap_or(std::slice::from_ref(arguments)).iter();
    let mut text = String::new();
    let mut rest = pattern;
    while let Some((before, field)) = rest.split_once('%') {
        text.push_str(before);
        let (flags, tail) =
            field.split_at(field.bytes().take_while(|byte| b"0123456789.+".contains(byte)).count());
        let mut tail = tail.chars();
        let kind = tail.next();
        rest = tail.as_str();
        if kind == Some('%') {
            text.push('%');
            continue;
        }
        let Some(value) = values.next() else { return raise("not enough arguments for format string") };
        let (value, spec) = match (kind, value) {
            (Some('s'), _) => (python::to_text(value)?.into(), format!(">{flags}")),
            (Some('r'), _) => (python::repr(value)?.into(), format!(">{flags}")),
            (Some('d' | 'i'), Value::Float(number)) => (integer(Some(*number as i128))?, format!("{flags}d")),
            (Some(kind @ ('d' | 'f' | 'e')), _) => (value.clone(), format!("{flags}{kind}")),
            _ => return raise("unsupported format character"),
        };
        text.push_str(&format_value(&value, &spec, budget)?);
    }
    if values.next().is_some() {
        return raise("not all arguments converted during string formatting");
    }
    budget.text(text + rest)
}

/// Formats `value` by `[[fill]align][+][0][width][,][.precision][type]`.
pub(super) fn format_value(value: &Value, spec: &str, budget: &mut WorkBudget) -> EvalResult<String> {
    let mut chars = spec.chars();
    let (fill, align, rest) = match (chars.next(), chars.next()) {
        (Some(fill), Some(align @ ('<' | '>' | '^'))) => (fill, align, chars.as_str()),
        (Some(align @ ('<' | '>' | '^')), _) => (' ', align, &spec[1..]),
        _ if spec.trim_start_matches('+').starts_with('0') => ('0', '=', spec),
        _ => (' ', if as_float(value).is_some() { '>' } else { '<' }, spec),
    };
    let has_sign = rest.starts_with('+');
    let (width, rest) = leading_number(rest.trim_start_matches('+'));
    let is_grouped = rest.starts_with(',');
    let rest = rest.trim_start_matches(',');
    let (precision, kind) = rest.strip_prefix('.').map_or((None, rest), leading_number);
    let places = precision.unwrap_or(6).min(MAX_PRECISION);
    let mut text = match (kind, as_integer(value), as_float(value)) {
        ("d", Some(number), _) => {
            // In `%.3d`, the precision is the least number of digits.
            let length = precision.unwrap_or(0).min(MAX_PRECISION) + usize::from(number < 0);
            format!("{number:0length$}")
        }
        ("f", _, Some(number)) => format!("{number:.places$}"),
        ("%", _, Some(number)) => format!("{:.places$}%", number * 100.0),
        ("e", _, Some(number)) => python::with_python_exponent(format!("{number:.places$e}")),
        ("", ..) if precision.is_none() => python::to_text(value)?,
        ("" | "s", _, None) => {
            python::to_text(value)?.chars().take(precision.unwrap_or(usize::MAX)).collect()
        }
        _ => {
            return raise(format!(
                "Unknown format code '{kind}' for object of type '{}'",
                python::type_name(value)
            ));
        }
    };
    if as_float(value).is_some() {
        if has_sign && !text.starts_with('-') {
            text.insert(0, '+');
        }
        if is_grouped {
            group_thousands(&mut text);
        }
    }
    pad(text, fill, align, width.unwrap_or(0), budget)
}

/// Fills `text` to `width` characters. The alignment `=` fills after the sign.
pub(super) fn pad(
    text: String,
    fill: char,
    align: char,
    width: usize,
    budget: &mut WorkBudget,
) -> EvalResult<String> {
    let missing = width.saturating_sub(text.chars().count());
    budget.reserve_text(missing.saturating_mul(fill.len_utf8()).saturating_add(text.len()))?;
    if missing == 0 {
        return Ok(text);
    }
    let before = match align {
        '<' => 0,
        '^' => missing / 2,
        _ => missing,
    };
    let (sign, digits) = text.split_at(usize::from(align == '=' && text.starts_with(['+', '-'])));
    let fill = fill.to_string();
    Ok([sign, fill.repeat(before).as_str(), digits, fill.repeat(missing - before).as_str()].concat())
}

fn leading_number(text: &str) -> (Option<usize>, &str) {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    (digits.parse().ok(), rest)
}

fn group_thousands(number: &mut String) {
    let start = usize::from(number.starts_with(['+', '-']));
    let mut end = start + number.bytes().skip(start).take_while(u8::is_ascii_digit).count();
    while end > start + 3 {
        end -= 3;
        number.insert(end, ',');
    }
}
