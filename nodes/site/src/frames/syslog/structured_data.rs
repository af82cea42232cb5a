//! Reads the structured data of RFC 5424, such as `[origin ip="10.0.0.7"]`.

use std::sync::Arc;

use kailash_core::{Map, Value};

type Parameters<'t> = Vec<(&'t str, String)>;

/// Adds the elements that `text` begins with to `data`, and returns the rest. Returns `None` if it begins with none.
pub(super) fn read<'t>(text: &'t str, data: &mut Map) -> Option<&'t str> {
    let mut rest = None;
    while let Some((id, parameters, after_element)) = element(rest.unwrap_or(text)) {
        add(data, id, parameters);
        rest = Some(after_element);
    }
    rest
}

/// Adds `parameters` to the element `id`. The values of a repeated name become a list.
pub(super) fn add<'t>(data: &mut Map, id: &str, parameters: impl IntoIterator<Item = (&'t str, String)>) {
    if !data.contains_key(id) {
        data.insert(id, Map::new());
    }
    let Some(Value::Map(element)) = data.get_mut(id) else { return };
    let element = Arc::make_mut(element);

    for (name, value) in parameters {
        match element.get_mut(name) {
            Some(Value::List(values)) => Arc::make_mut(values).push(value.into()),
            Some(first) => *first = vec![first.clone(), value.into()].into(),
            None => drop(element.insert(name, value)),
        }
    }
}

/// Reads `[ID NAME="VALUE" ...]`, and returns the id, the parameters and the rest.
fn element(text: &str) -> Option<(&str, Parameters<'_>, &str)> {
    let (id, mut rest) = name(text.strip_prefix('[')?)?;
    let mut parameters = Vec::new();
    loop {
        rest = rest.trim_start_matches(' ');
        if let Some(rest) = rest.strip_prefix(']') {
            return Some((id, parameters, rest));
        }

        let (name, after_name) = name(rest)?;
        let (value, after_value) = quoted(after_name.strip_prefix('=')?.trim_start_matches(' '))?;
        parameters.push((name, value));
        rest = after_value;
    }
}

fn name(text: &str) -> Option<(&str, &str)> {
    match text.find([' ', '=', ']', '"'])? {
        0 => None,
        end => Some(text.split_at(end)),
    }
}

/// Reads a value in quotes. A backslash escapes only `"`, `\` and `]`, and is otherwise an ordinary character.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut symbols = text.strip_prefix('"')?.chars();
    let mut value = String::new();
    loop {
        match symbols.next()? {
            '"' => return Some((value, symbols.as_str())),
            '\\' if symbols.as_str().starts_with(['"', '\\', ']']) => value.extend(symbols.next()),
            symbol => value.push(symbol),
        }
    }
}
