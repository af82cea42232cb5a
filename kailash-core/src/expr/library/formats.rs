//! Python's two kinds of format, `'%.1f' % x` and `'{:.1f}'.format(x)`, with bounded widths and for numbers in text.

use minijinja::{
    Error, State, Value, filters,
    formatting::{self, FormatStyle},
    value::{Rest, ValueKind},
};

use super::{Arguments, bad_value, defined, numbers};
use crate::expr::{
    budget,
    guard::{check_text_len, scan, to_bounded_string},
    operators::{coerce_number, invalid_operation, items, lookup_path},
};

/// The maximum precision of a format. Above it, the engine panics for integers.
const MAX_PRECISION: usize = 65_535;

/// Returns the bytes that the width and precision in `spec`, such as `08.2f`, may produce.
fn padding(spec: &str) -> Result<usize, Error> {
    let total = |part: &str| {
        let numbers = part.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty());
        numbers.map(|digits| digits.parse().unwrap_or(usize::MAX)).fold(0, usize::saturating_add)
    };
    check_text_len(total(spec))?;
    if spec.rsplit_once('.').is_some_and(|(_, precision)| total(precision) > MAX_PRECISION) {
        return Err(invalid_operation(format!("the precision of a format must be at most {MAX_PRECISION}")));
    }
    Ok(total(spec))
}

/// Returns the specifiers of a pattern with `%`, without their names: `08.2f` for `%(price)08.2f`.
fn specifiers(mut pattern: &str) -> impl Iterator<Item = &str> {
    let next = move || {
        let (_, field) = pattern.split_once('%')?;
        let field = if field.starts_with('(') { field.split_once(')')?.1 } else { field };
        let end = field.find(|c: char| !c.is_ascii_digit() && !"#-+ .hlL".contains(c))?;
        let (spec, rest) = field.split_at_checked(end + 1)?;
        pattern = rest;
        Some(spec)
    };
    std::iter::from_fn(next).filter(|spec| *spec != "%")
}

/// Converts `value` to a number if `spec` formats one.
fn operand(value: &Value, spec: &str) -> Result<Value, Error> {
    let is_numeric = spec.ends_with(|c| "bdieEfFgGoxX,_".contains(c));
    if is_numeric { coerce_number(value.clone()) } else { Ok(value.clone()) }
}

/// The filter `format`.
pub(in crate::expr) fn printf(
    state: &mut State<'_, '_>,
    pattern: &Value,
    arguments: Arguments,
) -> Result<Value, Error> {
    let mut values = arguments.into_values();
    let mut padded = 0;
    for (index, spec) in specifiers(pattern.as_str().unwrap_or_default()).enumerate() {
        padded += padding(spec)?;
        check_text_len(padded)?;
        if let Some(value) = values.get_mut(index) {
            *value = operand(value, spec)?;
            if spec.ends_with(['d', 'i']) && value.is_number() && !value.is_integer() {
                *value = numbers::rounding(f64::trunc)(value)?.into();
            }
        }
    }
    let formatted = filters::format(state, pattern, Rest(values.into_iter().map(Into::into).collect()))?;
    check_text_len(formatted.as_str().map_or(0, str::len))?;
    Ok(formatted)
}

/// `pattern % values`.
pub(in crate::expr) fn percent(
    state: &mut State<'_, '_>,
    pattern: &Value,
    values: &Value,
) -> Result<Value, Error> {
    let mut arguments = if values.is_tuple() { items(values)? } else { vec![defined(values)?.clone()] };
    let fields = specifiers(pattern.as_str().unwrap_or_default()).count();
    if fields != arguments.len() && (fields == 0 || values.kind() != ValueKind::Map) {
        return Err(bad_value(pattern, &format!("formats {fields} values, not {}", arguments.len())));
    }
    arguments.insert(0, pattern.clone());
    state.apply_filter("format", &arguments)
}

/// Python's function `format`.
pub(in crate::expr) fn format_value(value: &Value, spec: &str) -> Result<String, Error> {
    if spec.contains(['{', '}']) {
        return Err(bad_value(&spec.into(), "is not supported: a format cannot contain another field"));
    }
    budget::spend(8 + spec.len() + padding(spec)? / 4)?;
    if let Some(spec) = spec.strip_suffix('%') {
        return percentage(value, spec);
    }
    let value = match defined(value)?.as_object() {
        Some(_) => to_bounded_string(value)?.into(),
        None => operand(value, spec)?,
    };
    formatting::format(FormatStyle::StrFormat, &format!("{{:{spec}}}"), &[value])
}

/// The type `%`, which the engine lacks. The sign takes the place of one space of the padding.
fn percentage(value: &Value, spec: &str) -> Result<String, Error> {
    let padded = format_value(&(numbers::real(value)? * 100.0).into(), &format!("{spec}f"))?;
    let (number, spaces) = padded.split_at(padded.trim_end().len());
    Ok(match spaces.strip_prefix(' ') {
        Some(spaces) => format!("{number}%{spaces}"),
        None => format!("{}%", number.strip_prefix(' ').unwrap_or(number)),
    })
}

/// The method `format`. It formats field by field, because a pattern can repeat a large argument.
pub(in crate::expr) fn format_fields(pattern: &str, arguments: Arguments) -> Result<String, Error> {
    let mut positional = arguments.into_values();
    let named = positional.pop_if(|last| last.is_kwargs()).unwrap_or_default();
    let mut unnamed = positional.iter();
    let numbered = Value::from(positional.clone());
    let mut text = String::new();
    let mut rest = pattern;
    while let Some(start) = rest.find(['{', '}']) {
        text.push_str(&rest[..start]);
        rest = &rest[start..];
        if rest.starts_with("{{") || rest.starts_with("}}") {
            text.push_str(&rest[..1]);
            rest = &rest[2..];
            continue;
        }
        let (field, after) = (rest.strip_prefix('{').and_then(|rest| rest.split_once('}')))
            .ok_or_else(|| bad_value(&pattern.into(), "has a single brace: write it twice"))?;
        let (name, spec) = field.split_once(':').unwrap_or((field, ""));
        let path = name.replace('[', ".").replace(']', "");
        let value = match name.chars().next() {
            None => unnamed.next().cloned().unwrap_or_default(),
            Some('0'..='9') => lookup_path(&numbered, &path),
            Some(_) => lookup_path(&named, &path),
        };
        if value.is_undefined() {
            return Err(bad_value(&format!("{{{field}}}").into(), "has no value among the arguments"));
        }
        scan(&value)?;
        text.push_str(&format_value(&value, spec)?);
        check_text_len(text.len())?;
        rest = after;
    }
    Ok(text + rest)
}
