//! The methods of texts, lists, dicts and sets that do not change their receiver.

use std::ops::Range;

use kailash_core::{Map, Text, Value};

use super::{
    budget::{EvalResult, WorkBudget, raise},
    builtins::CallArguments,
    format::{brace_format, pad},
    object::{Operand, as_index, equal, find, items, key, key_value},
    operators::{combine_sets, compare},
};
use crate::template::python::{self, type_name};

const TEXT_METHODS: &str = "lower casefold upper title capitalize swapcase strip lstrip rstrip removeprefix \
                            removesuffix startswith endswith split rsplit splitlines partition rpartition join \
                            replace find rfind index rindex count zfill ljust rjust format isdigit isdecimal \
                            isnumeric isalpha isalnum isspace isascii islower isupper istitle";

/// Returns whether `value` has the method `name`.
pub(super) fn exists(value: &Value, name: &str) -> bool {
    let methods = match value {
        Value::Str(_) => TEXT_METHODS,
        Value::List(_) => "count index copy",
        Value::Map(_) => "get keys values items copy",
        Value::Float(_) => "is_integer",
        _ => return false,
    };
    methods.split(' ').any(|method| method == name)
}

/// Fails as Python does when a value of the type `kind` lacks the attribute `name`.
pub(super) fn no_attribute<T>(kind: &str, name: &str) -> EvalResult<T> {
    raise(format!("'{kind}' object has no attribute '{name}'"))
}

/// Calls the method `name` of `receiver`.
pub(super) fn call(
    receiver: Operand,
    name: &str,
    arguments: &CallArguments,
    budget: &mut WorkBudget,
) -> EvalResult<Operand> {
    let value = match receiver {
        Operand::Set(members) => return on_set(members, name, arguments, budget),
        other => other.into_value(),
    };
    if !exists(&value, name) {
        return no_attribute(type_name(&value), name);
    }
    let result = match (&value, name) {
        (Value::Str(text), _) => on_text(text, name, arguments, budget)?,
        (Value::Float(number), _) => (number.fract() == 0.0).into(),
        (Value::Map(map), "get") => {
            let found = map.get(&key(&arguments.required(0, name)?, budget)?).cloned();
            found.or_else(|| arguments.get(1, "")).unwrap_or_default()
        }
        (Value::Map(_), "keys") => return Operand::set(&items(&value, budget)?, budget),
        (Value::Map(map), "values") => budget.container(map.values().cloned().collect::<Value>())?,
        (Value::Map(map), "items") => {
            let pairs = map.iter().map(|(key, item)| Value::list(vec![key_value(key), item.clone()]));
            budget.reserve_items(2 * map.len())?;
            budget.container(pairs.collect::<Value>())?
        }
        (Value::List(items), "count") => {
            let wanted = arguments.required(0, name)?;
            let mut count = 0;
            for item in items.iter() {
                count += usize::from(equal(item, &wanted, budget)?);
            }
            count.into()
        }
        (Value::List(items), "index") => {
            let wanted = arguments.required(0, name)?;
            let range = search_range(items.len(), arguments)?.unwrap_or(0..0);
            match find(&items[range.clone()], &wanted, budget)? {
                Some(position) => (range.start + position).into(),
                None => return raise(format!("{} is not in list", python::repr(&wanted)?)),
            }
        }
        _ => value.clone(),
    };
    Ok(result.into())
}

fn on_set(
    members: Map,
    name: &str,
    arguments: &CallArguments,
    budget: &mut WorkBudget,
) -> EvalResult<Operand> {
    let symbol = match name {
        "issubset" => "<=",
        "issuperset" => ">=",
        "intersection" | "isdisjoint" => "&",
        "union" => "|",
        "difference" => "-",
        "symmetric_difference" => "^",
        _ => return no_attribute("set", name),
    };
    match Operand::set(&items(&arguments.required(0, name)?, budget)?, budget)? {
        Operand::Set(other) if symbol.len() == 1 => {
            let combined = combine_sets(symbol, &members, &other, budget)?;
            Ok(if name == "isdisjoint" { (!combined.is_truthy_in_python()).into() } else { combined })
        }
        other => compare(symbol, Operand::Set(members), other, budget).map(Operand::from),
    }
}

fn as_text(value: &Value) -> EvalResult<Text> {
    match value {
        Value::Str(text) => Ok(text.clone()),
        other => raise(format!("must be str, not {}", type_name(other))),
    }
}

fn on_text(text: &str, name: &str, arguments: &CallArguments, budget: &mut WorkBudget) -> EvalResult<Value> {
    budget.scan(text)?;
    let first = || as_text(&arguments.required(0, name)?);
    let result = match name {
        "lower" | "casefold" => text.to_lowercase(),
        "upper" => text.to_uppercase(),
        "title" => title(text),
        "capitalize" => recase(text, |previous, _| previous.is_none()),
        "swapcase" => recase(text, |_, c| c.is_lowercase()),
        "strip" | "lstrip" | "rstrip" => {
            let set = arguments.optional(0, "").as_ref().map(as_text).transpose()?;
            budget.spend(text.len().saturating_mul(set.as_ref().map_or(0, |set| set.len() / 16)))?;
            let strips = |c: char| set.as_ref().map_or(c.is_whitespace(), |set| set.contains(c));
            let text = if name == "rstrip" { text } else { text.trim_start_matches(strips) };
            if name == "lstrip" { text } else { text.trim_end_matches(strips) }.to_owned()
        }
        "removeprefix" => text.strip_prefix(first()?.as_str()).unwrap_or(text).to_owned(),
        "removesuffix" => text.strip_suffix(first()?.as_str()).unwrap_or(text).to_owned(),
        "replace" => {
            let old = first()?;
            let new = as_text(&arguments.required(1, name)?)?;
            let count = text.matches(old.as_str()).take(limit(arguments.get(2, "count"))?).count();
            budget.reserve_text(count.saturating_mul(new.len()))?;
            text.replacen(old.as_str(), &new, count)
        }
        "zfill" | "ljust" | "rjust" => {
            let width = usize::try_from(as_index(&arguments.required(0, name)?)?).unwrap_or(0);
            let fill = arguments.get(1, "").and_then(|fill| fill.as_str()?.chars().next()).unwrap_or(' ');
            let (fill, align) = match name {
                "zfill" => ('0', '='),
                "ljust" => (fill, '<'),
                _ => (fill, '>'),
            };
            pad(text.to_owned(), fill, align, width, budget)?
        }
        "join" => return join(text, &items(&arguments.required(0, name)?, budget)?, budget),
        "format" => return brace_format(text, arguments, budget),
        "split" | "rsplit" | "splitlines" | "partition" | "rpartition" => {
            return split(text, name, arguments, budget);
        }
        "startswith" | "endswith" => {
            let affixes = arguments.required(0, name)?;
            let Some((_, window)) = search_window(text, arguments)? else { return Ok(false.into()) };
            return has_affix(window, name, &affixes, budget);
        }
        "count" => {
            let part = first()?;
            let window = search_window(text, arguments)?;
            return Ok(window.map_or(0, |(_, window)| window.matches(part.as_str()).count()).into());
        }
        "find" | "rfind" | "index" | "rindex" => {
            let part = first()?;
            let found = search_window(text, arguments)?.and_then(|(start, window)| {
                let offset = if name.starts_with('r') {
                    window.rfind(part.as_str())
                } else {
                    window.find(part.as_str())
                };
                offset.map(|offset| start + window[..offset].chars().count())
            });
            return match found {
                Some(position) => Ok(position.into()),
                None if name.ends_with("find") => Ok(Value::Int(-1)),
                None => raise("substring not found"),
            };
        }
        _ => return Ok(is_of_class(text, name).into()),
    };
    budget.text(result)
}

/// Returns Python's `separator.join(items)`.
pub(crate) fn join(separator: &str, items: &[Value], budget: &mut WorkBudget) -> EvalResult<Value> {
    let texts = items.iter().enumerate().map(|(index, item)| match item.as_str() {
        Some(text) => Ok(text),
        None => raise(format!("sequence item {index}: expected str instance, {} found", type_name(item))),
    });
    let texts: Vec<&str> = texts.collect::<EvalResult<_>>()?;
    budget.reserve_text(
        texts.iter().fold(0, |sum: usize, text| sum.saturating_add(text.len() + separator.len())),
    )?;
    Ok(texts.join(separator).into())
}

/// Reads the arguments `start` and `end` of a search among `length` items. `None` if the start lies after the end.
fn search_range(length: usize, arguments: &CallArguments) -> EvalResult<Option<Range<usize>>> {
    let bound = |position: usize, default: usize| -> EvalResult<usize> {
        let Some(value) = arguments.optional(position, "") else { return Ok(default) };
        let index = as_index(&value)?;
        let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
        Ok(if index < 0 { length.saturating_sub(distance) } else { distance })
    };
    let start = bound(1, 0)?;
    let end = bound(2, length)?.min(length);
    Ok((start <= end).then_some(start..end))
}

/// Returns the part of `text` that a search covers, with the number of characters before it.
fn search_window<'t>(text: &'t str, arguments: &CallArguments) -> EvalResult<Option<(usize, &'t str)>> {
    if arguments.positional.len() < 2 {
        return Ok(Some((0, text)));
    }
    let offset = |position: usize| text.char_indices().nth(position).map_or(text.len(), |(offset, _)| offset);
    let range = search_range(text.chars().count(), arguments)?;
    Ok(range.map(|range| (range.start, &text[offset(range.start)..offset(range.end)])))
}

/// Reads a count for which a negative number means no limit.
fn limit(count: Option<Value>) -> EvalResult<usize> {
    let count = count.map_or(Ok(-1), |count| as_index(&count))?;
    Ok(usize::try_from(count).unwrap_or(usize::MAX))
}

fn has_affix(text: &str, name: &str, affixes: &Value, budget: &mut WorkBudget) -> EvalResult<Value> {
    for affix in affixes.as_list().unwrap_or(std::slice::from_ref(affixes)) {
        let Some(affix) = affix.as_str() else {
            return raise(format!(
                "{name} first arg must be str or a tuple of str, not {}",
                type_name(affix)
            ));
        };
        budget.scan(affix)?;
        if if name == "startswith" { text.starts_with(affix) } else { text.ends_with(affix) } {
            return Ok(true.into());
        }
    }
    Ok(false.into())
}

fn split(text: &str, name: &str, arguments: &CallArguments, budget: &mut WorkBudget) -> EvalResult<Value> {
    let separator = arguments.optional(0, "sep").filter(|_| name != "splitlines");
    let separator = separator.as_ref().map(as_text).transpose()?;
    let count = limit(arguments.get(1, "maxsplit"))?.saturating_add(1);
    // This bounds the number of parts before they are collected.
    budget.reserve_items(text.len() / 4)?;
    let parts: Vec<&str> = match (name, separator.as_deref()) {
        (_, Some("")) => return raise("empty separator"),
        ("splitlines", _) => text.lines().collect(),
        ("split", Some(separator)) => text.splitn(count, separator).collect(),
        ("rsplit", Some(separator)) => {
            text.rsplitn(count, separator).collect::<Vec<_>>().into_iter().rev().collect()
        }
        ("partition", Some(separator)) => {
            text.split_once(separator).map_or_else(|| vec![text, "", ""], |(a, b)| vec![a, separator, b])
        }
        (_, Some(separator)) => {
            text.rsplit_once(separator).map_or_else(|| vec!["", "", text], |(a, b)| vec![a, separator, b])
        }
        ("split" | "rsplit", None) => split_words(text, count, name == "rsplit"),
        (_, None) => return raise("must be str, not NoneType"),
    };
    budget.container(parts.into_iter().map(Value::from).collect::<Value>())
}

/// Splits `text` at whitespace into at most `count` parts.
fn split_words(text: &str, count: usize, from_end: bool) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut rest = if from_end { text.trim_end() } else { text.trim_start() };
    while !rest.is_empty() {
        let split = if from_end {
            rest.rsplit_once(char::is_whitespace).map(|(rest, word)| (word, rest.trim_end()))
        } else {
            rest.split_once(char::is_whitespace).map(|(word, rest)| (word, rest.trim_start()))
        };
        let (word, remainder) = split.filter(|_| parts.len() + 1 < count).unwrap_or((rest, ""));
        parts.push(word);
        rest = remainder;
    }
    if from_end {
        parts.reverse();
    }
    parts
}

fn title(text: &str) -> String {
    recase(text, |previous, _| !previous.is_some_and(char::is_alphabetic))
}

/// Changes the case of each character. `is_upper` receives the previous character and the current one.
fn recase(text: &str, is_upper: impl Fn(Option<char>, char) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    let mut previous = None;
    for c in text.chars() {
        if is_upper(previous.replace(c), c) {
            out.extend(c.to_uppercase());
        } else {
            out.extend(c.to_lowercase());
        }
    }
    out
}

/// `isdigit` and its relatives.
fn is_of_class(text: &str, name: &str) -> bool {
    let all = |test: fn(char) -> bool| !text.is_empty() && text.chars().all(test);
    let has_lower = text.contains(char::is_lowercase);
    let has_upper = text.contains(char::is_uppercase);
    match name {
        "isalpha" => all(char::is_alphabetic),
        "isalnum" => all(char::is_alphanumeric),
        "isspace" => all(char::is_whitespace),
        "isnumeric" => all(char::is_numeric),
        "isascii" => text.is_ascii(),
        "islower" => has_lower && !has_upper,
        "isupper" => has_upper && !has_lower,
        "istitle" => has_upper && title(text) == text,
        _ => all(|c| c.is_ascii_digit()),
    }
}
