//! Filters and methods of texts.

use std::borrow::Cow;

use minijinja::{Error, State, Value, filters, value::Kwargs};
use minijinja_contrib::filters as contrib;

use super::{Arguments, bad_value, bind, bytes, or_default};
use crate::{
    expr::{budget, convert::to_jinja, guard::check_text_len, limits, operators::invalid_operation},
    reading::parse_boolean,
};

/// The most memory that one byte of JSON needs when it is parsed, as in `[[],[]]`.
const BYTES_PER_JSON_BYTE: usize = 32;

pub(in crate::expr) fn truncate(
    state: &mut State<'_, '_>,
    value: &Value,
    arguments: Arguments,
) -> Result<Value, Error> {
    let options = bind(&["length", "killwords", "end", "leeway"], arguments)?;
    let text = filters::string(state, value)?;
    contrib::truncate(state, &text, options)
}

pub(in crate::expr) fn wordwrap(
    state: &State<'_, '_>,
    value: &Value,
    arguments: Arguments,
) -> Result<Value, Error> {
    let options = bind(&["width", "break_long_words", "wrapstring", "break_on_hyphens"], arguments)?;
    let text = filters::string(state, value)?;
    let length = text.len().unwrap_or(0);
    // Each character may get a line of its own.
    let separator = options.peek::<Option<&str>>("wrapstring")?.map_or(1, str::len);
    check_text_len(length.saturating_mul(1 + separator))?;
    budget::spend(length.saturating_mul(4))?;
    contrib::wordwrap(&text, options)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

pub(in crate::expr) fn wordcount(text: &str) -> usize {
    words(text).count()
}

pub(in crate::expr) fn center(text: Cow<'_, str>, arguments: Arguments) -> Result<String, Error> {
    // Python puts an odd character on the left only if the width is odd too.
    pad(text, arguments, |missing, width| missing / 2 + (missing & width & 1))
}

pub(in crate::expr) fn ljust(text: Cow<'_, str>, arguments: Arguments) -> Result<String, Error> {
    pad(text, arguments, |_, _| 0)
}

pub(in crate::expr) fn rjust(text: Cow<'_, str>, arguments: Arguments) -> Result<String, Error> {
    pad(text, arguments, |missing, _| missing)
}

/// Fills `text` to a width. `left` returns how many of the missing characters precede it.
fn pad(text: Cow<'_, str>, arguments: Arguments, left: fn(usize, usize) -> usize) -> Result<String, Error> {
    let options = bind(&["width", "fillchar"], arguments)?;
    let width = options.get::<Option<usize>>("width")?.unwrap_or(80);
    let fill = options.get::<Option<char>>("fillchar")?.unwrap_or(' ').to_string();
    check_text_len(width.saturating_mul(fill.len()))?;
    let missing = width.saturating_sub(text.chars().count());
    let before = left(missing, width);
    Ok([fill.repeat(before), text.into_owned(), fill.repeat(missing - before)].concat())
}

pub(in crate::expr) fn zfill(text: Cow<'_, str>, width: usize) -> Result<String, Error> {
    check_text_len(width)?;
    let mut text = text.into_owned();
    let zeros = "0".repeat(width.saturating_sub(text.chars().count()));
    text.insert_str(usize::from(text.starts_with(['+', '-'])), &zeros);
    Ok(text)
}

pub(in crate::expr) fn rsplit(text: &str, separator: &str, max_splits: Option<usize>) -> Vec<Value> {
    let max_parts = max_splits.unwrap_or(usize::MAX).saturating_add(1);
    let mut parts: Vec<Value> = text.rsplitn(max_parts, separator).map(Value::from).collect();
    parts.reverse();
    parts
}

pub(in crate::expr) fn partition(text: &str, separator: &str) -> Value {
    Value::from_iter(
        text.split_once(separator).map_or([text, "", ""], |(head, tail)| [head, separator, tail]),
    )
}

pub(in crate::expr) fn rpartition(text: &str, separator: &str) -> Value {
    Value::from_iter(
        text.rsplit_once(separator).map_or(["", "", text], |(head, tail)| [head, separator, tail]),
    )
}

pub(in crate::expr) fn removeprefix(text: &str, prefix: &str) -> Value {
    text.strip_prefix(prefix).unwrap_or(text).into()
}

pub(in crate::expr) fn removesuffix(text: &str, suffix: &str) -> Value {
    text.strip_suffix(suffix).unwrap_or(text).into()
}

/// `separator.join(items)`.
pub(in crate::expr) fn join(separator: &str, items: &Value, options: Kwargs) -> Result<String, Error> {
    limits::join(items, Some(separator), options)
}

/// Reads the words that devices and settings use for a boolean. Any other value is true unless it is empty or zero.
pub(in crate::expr) fn bool(
    state: &State<'_, '_>,
    value: &Value,
    arguments: Arguments,
) -> Result<Value, Error> {
    let options = bind(&["default"], arguments)?;
    match value.as_str().map(parse_boolean) {
        Some(Some(truth)) => Ok(truth.into()),
        other if (other.is_some() || value.is_none()) && options.has("default") => options.get("default"),
        _ => filters::bool(state, value).map(Value::from),
    }
}

pub(in crate::expr) fn fromjson(value: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind(&["default"], arguments)?;
    or_default(parse_json(value), &options)
}

fn parse_json(value: &Value) -> Result<Value, Error> {
    let json = bytes::of(value)?;
    budget::spend(json.len())?;
    budget::ensure_capacity(json.len().saturating_mul(BYTES_PER_JSON_BYTE))?;
    let parsed = crate::Value::from_external_json(json)
        .map_err(|error| bad_value(value, &format!("is not JSON: {}", error.message())))?;
    // The engine sees the result as an input, and does not report when it drops it.
    budget::hold(usize::try_from(crate::Size::of(&parsed, u64::MAX).bytes).unwrap_or(usize::MAX))?;
    Ok(to_jinja(&parsed))
}

pub(in crate::expr) fn chr(code: u32) -> Result<Value, Error> {
    char::from_u32(code)
        .map(Value::from)
        .ok_or_else(|| invalid_operation(format!("{code} is not a character")))
}
