//! Filters and methods of lists and maps.

use minijinja::{
    Error, State, Value, filters, functions,
    value::{Kwargs, Rest, ValueKind},
};

use super::{Arguments, bad_value, bind, defined};
use crate::expr::{
    budget, guard, misses,
    operators::{equal, items},
    truth::holds,
};

pub(in crate::expr) fn list(state: &State<'_, '_>, value: Value) -> Result<Value, Error> {
    match value.as_bytes() {
        Some(bytes) if value.kind() == ValueKind::Bytes => Ok(bytes.iter().copied().collect()),
        _ => filters::list(state, value),
    }
}

// The engine's functions for the next four filters take an undefined value for an empty one.

pub(in crate::expr) fn length(value: &Value) -> Result<usize, Error> {
    filters::length(defined(value)?)
}

pub(in crate::expr) fn first(value: &Value) -> Result<Value, Error> {
    filters::first(defined(value)?)
}

pub(in crate::expr) fn last(value: &Value) -> Result<Value, Error> {
    filters::last(defined(value)?.clone())
}

pub(in crate::expr) fn entries(map: &Value) -> Result<Value, Error> {
    filters::items(defined(map)?)
}

/// Null stays null. The engine would refuse it.
pub(in crate::expr) fn reverse(value: &Value) -> Result<Value, Error> {
    if value.is_none() { Ok(value.clone()) } else { filters::reverse(value) }
}

pub(in crate::expr) fn any(list: &Value) -> Result<bool, Error> {
    items(list)?.iter().try_fold(false, |any, item| Ok(any || holds(item)?))
}

pub(in crate::expr) fn all(list: &Value) -> Result<bool, Error> {
    items(list)?.iter().try_fold(true, |all, item| Ok(all && holds(item)?))
}

pub(in crate::expr) fn enumerate(list: &Value, arguments: Arguments) -> Result<Vec<Value>, Error> {
    let start = bind(&["start"], arguments)?.get::<Option<i32>>("start")?.unwrap_or(0);
    (i64::from(start)..)
        .zip(items(list)?)
        .map(|(index, item)| guard::list(vec![index.into(), item]))
        .collect()
}

pub(in crate::expr) fn flatten(list: &Value) -> Result<Vec<Value>, Error> {
    let mut flat = Vec::new();
    let mut pending = vec![defined(list)?.clone()];
    while let Some(item) = pending.pop() {
        if item.kind() == ValueKind::Seq {
            guard::charge_visit(&item, 2)?;
            pending.extend(items(&item)?.into_iter().rev());
        } else {
            flat.push(item);
        }
    }
    Ok(flat)
}

/// Merges maps. The last value of a key wins.
pub(in crate::expr) fn combine(maps: Rest<Value>) -> Result<Value, Error> {
    let mut entries = Vec::new();
    for map in maps.0 {
        for key in items(require_map(&map)?)? {
            guard::walk(&key)?;
            let value = map.get_item(&key)?;
            entries.push((key, value));
        }
    }
    Ok(Value::from_pairs(entries))
}

/// The engine's function, which here also takes a list of pairs.
pub(in crate::expr) fn dict(source: Option<Value>, entries: Kwargs) -> Result<Value, Error> {
    let Some(pairs) = source.as_ref().filter(|source| source.kind() == ValueKind::Seq) else {
        return functions::dict(source, entries);
    };
    let entry = |pair: &Value| match &items(pair)?[..] {
        [key, value] => guard::walk(key).map(|()| (key.clone(), value.clone())),
        _ => Err(bad_value(pair, "is not a pair of key and value")),
    };
    let pairs = items(pairs)?.iter().map(entry).collect::<Result<Vec<_>, _>>()?;
    functions::dict(Some(Value::from_pairs(pairs)), entries)
}

fn require_map(value: &Value) -> Result<&Value, Error> {
    if value.kind() == ValueKind::Map { Ok(value) } else { Err(bad_value(value, "is not a map")) }
}

pub(in crate::expr) fn get(map: &Value, key: &Value, default: Option<Value>) -> Result<Value, Error> {
    guard::walk(defined(key)?)?;
    let found = require_map(map)?.get_item(key)?;
    misses::dismiss(&found);
    Ok(if found.is_undefined() { default.into() } else { found })
}

/// Returns the positions of `wanted` in a list, by the rule for text and numbers.
fn positions(list: &Value, wanted: &Value) -> Result<Vec<usize>, Error> {
    guard::charge_visit(list, 1)?;
    let mut found = Vec::new();
    for (position, item) in items(list)?.iter().enumerate() {
        guard::compare(item, defined(wanted)?)?;
        found.extend(equal(item, wanted).then_some(position));
    }
    Ok(found)
}

pub(in crate::expr) fn count(container: &Value, wanted: &Value) -> Result<usize, Error> {
    match container.as_str().zip(wanted.as_str()) {
        Some((text, part)) => budget::spend(text.len() / 4).map(|()| text.matches(part).count()),
        None => positions(container, wanted).map(|found| found.len()),
    }
}

pub(in crate::expr) fn index(container: &Value, wanted: &Value) -> Result<usize, Error> {
    let found = match container.as_str().zip(wanted.as_str()) {
        Some((text, part)) => text.find(part).map(|offset| text[..offset].chars().count()),
        None => positions(container, wanted)?.first().copied(),
    };
    found.ok_or_else(|| bad_value(wanted, "does not occur: test for it with `in`"))
}

pub(in crate::expr) fn iif(condition: &Value, if_true: Value, if_false: Value) -> Result<Value, Error> {
    Ok(if holds(defined(condition)?)? { if_true } else { if_false })
}
