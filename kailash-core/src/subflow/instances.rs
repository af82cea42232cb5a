//! Turns the rows of `each` into the instances of a sub-flow: their keys, and the values of their vars.

use std::collections::HashSet;

use super::Subflow;
use crate::{
    Map, Text, Value,
    comparison::display_value,
    computed::{escape_data, mentions},
    nearest,
    reading::{parse_number, text_truth},
    validate::Issue,
    workflow::{InputType, VarDraft},
};

/// One use of a sub-flow's nodes.
pub(super) struct Instance {
    /// The part of their ids that comes from its row, if it has one.
    pub(super) key: Option<String>,
    /// The vars of the sub-flow, with the values that this instance gives.
    pub(super) vars: Vec<VarDraft>,
}

/// Returns an instance for each of `rows`, or the only one. `declared` are the vars of the sub-flow.
pub(super) fn instances_of(
    config: &Subflow,
    rows: Option<Vec<Value>>,
    declared: &[VarDraft],
) -> Result<Vec<Instance>, Issue> {
    let mut shared = declared.to_vec();
    for (name, value) in &config.vars {
        let at_var = |issue: Issue| issue.at(format!("config.vars.{name}"));
        let var = find_var(&mut shared, name).map_err(at_var)?;
        // The value of a tag is checked when the vars around it have theirs.
        if !mentions(value, "{{") {
            check(var, value).map_err(at_var)?;
        }
        var.value = Some(value.clone());
    }

    let Some(rows) = rows else { return Ok(vec![Instance { key: None, vars: shared }]) };
    if rows.is_empty() {
        // A node that only the sub-flow feeds would be left without a link, and count as a source.
        let issue = Issue::error("subflow.rows", "`each` has no rows").at("config.each");
        return Err(issue.hint("add a row, or remove the sub-flow"));
    }

    let mut keys = HashSet::new();
    let mut instances = Vec::with_capacity(rows.len());
    for (index, row) in rows.into_iter().enumerate() {
        let in_row = |mut issue: Issue| {
            issue.message = format!("row {} of `each`: {}", index + 1, issue.message);
            issue.at(format!("config.each[{index}]"))
        };
        let row = row.into_map().unwrap_or_else(|key| Map::from_iter([(config.key.clone(), key)]));

        let key = key_of(&row, &config.key).map_err(in_row)?;
        if !keys.insert(key.clone()) {
            let issue = Issue::error("subflow.rows", format!("an earlier row has the key `{key}` too"));
            return Err(in_row(
                issue.hint("each row needs a key of its own, under which its state is stored"),
            ));
        }
        let vars = vars_of(&row, &config.key, shared.clone()).map_err(in_row)?;
        instances.push(Instance { key: Some(key), vars });
    }
    Ok(instances)
}

fn check(var: &VarDraft, value: &Value) -> Result<(), Issue> {
    var.check(value).map_err(|error| {
        // The codes of run parameters would be shown without a place in the document.
        let mut issue = Issue::error("subflow.var", error.message());
        issue.hint = error.hint().map(str::to_owned);
        issue
    })
}

fn find_var<'v>(vars: &'v mut [VarDraft], name: &str) -> Result<&'v mut VarDraft, Issue> {
    let Some(position) = vars.iter().position(|var| var.name == name) else {
        let issue = Issue::error("var.unknown", format!("the sub-flow has no var `{name}`"));
        return Err(match nearest(name, vars.iter().map(|var| var.name.as_str())) {
            Some(suggestion) => issue.hint(format!("did you mean `{suggestion}`?")),
            None => issue.hint("declare it under `vars` of the sub-flow"),
        });
    };
    Ok(&mut vars[position])
}

/// Returns the key of `row` as a part of an id. Dots, slashes and the like have a meaning there, so they become `_`.
fn key_of(row: &Map, column: &str) -> Result<String, Issue> {
    let text = match row.get(column) {
        Some(Value::Str(text)) => text.trim().to_owned(),
        Some(number @ (Value::Int(_) | Value::UInt(_))) => number.to_json().unwrap_or_default(),
        _ => String::new(),
    };
    if text.is_empty() {
        let issue = Issue::error("subflow.rows", format!("it has no text or whole number in `{column}`"));
        return Err(issue.hint("name or remove the row, or set `key` to the column that names each instance"));
    }
    Ok(text.replace(|symbol: char| !symbol.is_alphanumeric() && symbol != '-', "_"))
}

/// Returns `vars` with the values of `row`.
fn vars_of(row: &Map, key: &Text, mut vars: Vec<VarDraft>) -> Result<Vec<VarDraft>, Issue> {
    for (column, cell) in row {
        let is_only_key = column == key && vars.iter().all(|var| var.name != *key);
        if is_only_key || cell.is_null() {
            continue;
        }

        let var = find_var(&mut vars, column)?;
        let value = typed_cell(cell, var);
        check(var, &value).map_err(|mut issue| {
            issue.message = format!("{}: {}", issue.message, display_value(cell));
            issue
        })?;
        var.value = Some(escape_data(&value));
    }
    Ok(vars)
}

/// Returns `cell` in the type of `var`, because a table has only texts, and a list of keys may have numbers.
fn typed_cell(cell: &Value, var: &VarDraft) -> Value {
    let typed = match (cell, var.kind) {
        (Value::Str(text), InputType::Number) => parse_number(text),
        // Programs write whole numbers with a point if their column has an empty cell.
        (Value::Str(text), InputType::Integer) => {
            parse_number(text).map(|number| number.as_i64().map_or(number, Value::Int))
        }
        (Value::Str(text), InputType::Boolean) => text_truth(text).map(Value::Bool),
        // A code such as `1.10` or `519302E4` is valid JSON, but would come back as another text.
        (Value::Str(text), _) => match var.parse(text) {
            number @ Value::Float(_) if number.to_json().ok().as_deref() != Some(text.as_str()) => None,
            value => Some(value),
        },
        (Value::Int(_) | Value::UInt(_), InputType::String) => cell.to_json().ok().map(Value::from),
        _ => None,
    };
    typed.unwrap_or_else(|| cell.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value;

    #[test]
    fn cell_gets_the_type_of_its_var_and_a_code_stays_text() {
        for (kind, text, expected) in [
            (InputType::Number, "80,5", value!(80.5)),
            (InputType::Number, "n/a", value!("n/a")),
            (InputType::Integer, "7.0", value!(7)),
            (InputType::Boolean, "Yes", value!(true)),
            (InputType::Boolean, "0", value!(false)),
            (InputType::String, "1.10", value!("1.10")),
            (InputType::Any, "1.5", value!(1.5)),
            (InputType::Any, "1.10", value!("1.10")),
            (InputType::Any, "007", value!("007")),
            (InputType::Any, "519302E4", value!("519302E4")),
        ] {
            assert_eq!(typed_cell(&text.into(), &VarDraft::new("cell", kind)), expected, "{text}");
        }
    }
}
