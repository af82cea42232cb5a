//! The keywords of JSON Schema that test a value without a subschema.

use std::{cmp::Ordering, collections::HashSet};

use kailash_core::{Result, Value};

use super::{DataSchema, malformed_keyword};
use crate::{
    condition::{WorkBudget, as_integer},
    template::python::{quote, repr},
};

/// Returns the message for `data` if it violates `keyword`, whose value in `schema` is `rule`.
pub(super) fn message(
    root: &DataSchema,
    schema: &Value,
    (keyword, rule): (&str, &Value),
    data: &Value,
    budget: &mut WorkBudget,
) -> Result<Option<String>> {
    let malformed = || malformed_keyword(keyword);
    let complaint = match (keyword, data) {
        ("type", _) => {
            let names = rule.as_list().unwrap_or(std::slice::from_ref(rule));
            budget.spend(names.len())?;
            if has_type(data, rule).ok_or_else(malformed)? {
                return Ok(None);
            }
            format!("is not of type {}", names.iter().map(repr).collect::<Result<Vec<_>>>()?.join(", "))
        }
        ("const", _) => {
            budget.scan(&canonical(rule)?)?;
            return (rule != data).then(|| Ok(format!("{} was expected", repr(rule)?))).transpose();
        }
        ("enum", _) => {
            let choices = rule.as_list().ok_or_else(malformed)?;
            budget.visit(rule)?;
            if choices.contains(data) {
                return Ok(None);
            }
            format!("is not one of {}", repr(rule)?)
        }
        ("minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf", _) => {
            let Some(complaint) = on_number(schema, keyword, rule, data)? else { return Ok(None) };
            format!("{complaint} {}", repr(rule)?)
        }
        ("minLength" | "maxLength", Value::Str(text)) => {
            budget.scan(text)?;
            let Some(complaint) = on_count(keyword, rule, text.chars().count())? else { return Ok(None) };
            complaint.to_owned()
        }
        ("minItems" | "maxItems", Value::List(items)) => {
            let Some(complaint) = on_count(keyword, rule, items.len())? else { return Ok(None) };
            complaint.to_owned()
        }
        ("minProperties" | "maxProperties", Value::Map(map)) => {
            let Some(complaint) = on_count(keyword, rule, map.len())? else { return Ok(None) };
            complaint.to_owned()
        }
        ("pattern", Value::Str(text)) => {
            let pattern = rule.as_str().ok_or_else(malformed)?;
            budget.spend(text.len())?;
            if root.matches(pattern, text)? {
                return Ok(None);
            }
            format!("does not match {}", quote(pattern))
        }
        ("uniqueItems", Value::List(items)) if rule.is_truthy_in_python() => {
            let mut distinct = HashSet::new();
            for item in items.iter() {
                let text = canonical(item)?;
                budget.scan(&text)?;
                distinct.insert(text);
            }
            if distinct.len() == items.len() {
                return Ok(None);
            }
            "has non-unique elements".to_owned()
        }
        _ => return Ok(None),
    };
    Ok(Some(format!("{} {complaint}", repr(data)?)))
}

/// Returns whether `data` has one of the types in `rule`, or `None` for an unknown type.
pub(super) fn has_type(data: &Value, rule: &Value) -> Option<bool> {
    for name in rule.as_list().unwrap_or(std::slice::from_ref(rule)) {
        let is_match = match name.as_str()? {
            "null" => data.is_null(),
            "boolean" => data.as_bool().is_some(),
            "integer" => data.as_f64().is_some_and(|number| number.fract() == 0.0),
            "number" => data.as_f64().is_some(),
            "string" => data.as_str().is_some(),
            "array" => data.as_list().is_some(),
            "object" => data.as_map().is_some(),
            _ => return None,
        };
        if is_match {
            return Some(true);
        }
    }
    Some(false)
}

fn on_number(schema: &Value, keyword: &str, rule: &Value, data: &Value) -> Result<Option<&'static str>> {
    // Draft 4 makes a bound exclusive with a flag beside it.
    let is_flagged = |name: &str| schema.get(name).and_then(Value::as_bool) == Some(true);
    let (Some(number), None) = (data.as_f64(), rule.as_bool()) else { return Ok(None) };
    let bound = rule.as_f64().ok_or_else(|| malformed_keyword(keyword))?;
    let order = data.partial_cmp(rule).unwrap_or(Ordering::Equal);
    let keyword = match keyword {
        "minimum" if is_flagged("exclusiveMinimum") => "exclusiveMinimum",
        "maximum" if is_flagged("exclusiveMaximum") => "exclusiveMaximum",
        other => other,
    };
    let (is_violated, complaint) = match keyword {
        "minimum" => (order.is_lt(), "is less than the minimum of"),
        "maximum" => (order.is_gt(), "is greater than the maximum of"),
        "exclusiveMinimum" => (order.is_le(), "is less than or equal to the minimum of"),
        "exclusiveMaximum" => (order.is_ge(), "is greater than or equal to the maximum of"),
        _ if bound == 0.0 => return Err(malformed_keyword(keyword)),
        _ => {
            let exact = as_integer(data).zip(as_integer(rule)).map(|(number, divisor)| number % divisor != 0);
            (exact.unwrap_or((number / bound).fract() != 0.0), "is not a multiple of")
        }
    };
    Ok(is_violated.then_some(complaint))
}

fn on_count(keyword: &str, rule: &Value, count: usize) -> Result<Option<&'static str>> {
    let bound = rule.as_f64().ok_or_else(|| malformed_keyword(keyword))?;
    let count = count as f64;
    let is_minimum = keyword.starts_with("min");
    let complaint = match keyword {
        _ if is_minimum && bound == 1.0 => "should be non-empty",
        _ if !is_minimum && bound == 0.0 => "is expected to be empty",
        "minProperties" => "does not have enough properties",
        "maxProperties" => "has too many properties",
        _ if is_minimum => "is too short",
        _ => "is too long",
    };
    Ok(if is_minimum { count < bound } else { count > bound }.then_some(complaint))
}

/// Returns a text that two values share exactly if JSON Schema counts them as equal.
fn canonical(value: &Value) -> Result<String> {
    Ok(match value {
        Value::Float(number) => number.to_string(),
        Value::List(items) => {
            format!("[{}]", items.iter().map(canonical).collect::<Result<Vec<_>>>()?.join(","))
        }
        Value::Map(map) => {
            let entries = map.iter().map(|(key, value)| Ok(format!("{}:{}", quote(key), canonical(value)?)));
            let mut entries = entries.collect::<Result<Vec<_>>>()?;
            entries.sort_unstable();
            format!("{{{}}}", entries.join(","))
        }
        other => repr(other)?,
    })
}
