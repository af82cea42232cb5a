//! Reads the values of an item that rules compare, and leaves out its gaps.

use kailash_core::{
    Result, Value,
    comparison::not_a_number,
    data_warnings,
    expr::PartialExpr,
    reading::{Quality, as_number, is_gap},
};
use kailash_nodes_kit::field::Field;

use super::index::RuleGroup;
use crate::keyed::{eval_unless_gap, reading_around};

/// A rule, by its position in the index, with the value that it compares.
pub(super) struct Check {
    pub(super) rule: usize,
    pub(super) value: Value,
    pub(super) float: f64,
}

/// Returns each rule of `groups` for which `item` has a value, in the order of the table.
///
/// # Errors
/// Those of the `expression`; code `state.value` if its result is no number. A field that is no number only warns.
pub(super) fn find_checks(
    groups: &[&RuleGroup],
    expression: Option<&PartialExpr>,
    item: &Value,
) -> Result<Vec<Check>> {
    let mut checks = Vec::new();
    match expression {
        Some(expression) if !groups.is_empty() => {
            let value = eval_unless_gap(expression, item)?.unwrap_or_default();
            for group in groups {
                add_checks(&group.rules, &value, &mut checks)?;
            }
        }
        None if Quality::of(item) != Quality::Bad => {
            for group in groups {
                add_field_checks(group, item, &mut checks);
            }
        }
        _ => {}
    }

    checks.sort_unstable_by_key(|check| check.rule);
    Ok(checks)
}

fn add_field_checks(group: &RuleGroup, item: &Value, checks: &mut Vec<Check>) {
    let mut add = |field: &str, value: &Value| {
        if let Some(rules) = group.by_field.get(field)
            && let Err(error) = add_checks(rules, value, checks)
        {
            data_warnings::record("state.value", || {
                error.at(format!("field `{field}`")).with_hint("the rules of this field keep their state")
            });
        }
    };

    for (field, value) in item.as_map().into_iter().flatten() {
        add(field, value);
    }
    for path in group.paths.iter().filter(|path| item.get(path.name()).is_none()) {
        if !is_within_bad_reading(path, item) {
            add(path.name(), &path.get(item).unwrap_or_default());
        }
    }
}

/// Returns whether `path` is the value of a bad reading, as `boiler.value` may be.
fn is_within_bad_reading(path: &Field, item: &Value) -> bool {
    let reading = reading_around(path).and_then(|reading| reading.get(item));
    reading.is_some_and(|reading| Quality::of(&reading) == Quality::Bad)
}

/// Adds `rules` with `value`, unless that is a gap.
fn add_checks(rules: &[usize], value: &Value, checks: &mut Vec<Check>) -> Result<()> {
    if is_gap(value) {
        return Ok(());
    }

    let number = match value.as_bool() {
        Some(flag) => Some(Value::Int(flag.into())),
        None => as_number(value),
    };
    let float = number.as_ref().and_then(Value::as_f64);
    let (value, float) = number.zip(float).ok_or_else(|| not_a_number("state.value", value))?;
    checks.extend(rules.iter().map(|rule| Check { rule: *rule, value: value.clone(), float }));
    Ok(())
}
