//! The built-in functions of JMESPath.

use std::cmp::Ordering;

use jmespath::ast::Ast;
use kailash_core::{Map, Value};

use super::search::QuerySearch;
use crate::{
    condition::{
        EvalResult, WorkBudget, arithmetic, as_integer, contains, extreme, join, raise, sort_by_keys, to_int,
    },
    template::python,
};

/// The parameters of each function, for error messages.
const SIGNATURES: [(&str, &str); 11] = [
    ("abs ceil floor", "a number"),
    ("avg sum", "an array of numbers"),
    ("max min sort", "an array of numbers or of strings"),
    ("max_by min_by sort_by", "an array and an &expression that gives only numbers or only strings"),
    ("map", "an &expression and an array"),
    ("contains", "an array or a string, and a value"),
    ("starts_with ends_with", "two strings"),
    ("join", "a string and an array of strings"),
    ("keys values merge", "an object"),
    ("length reverse", "a string or an array"),
    ("not_null to_array to_number to_string type", "a value"),
];

impl QuerySearch<'_> {
    /// Calls the function `name`.
    pub(super) fn call(&mut self, name: &str, arguments: &[Ast], data: &Value) -> EvalResult<Value> {
        if let ("map", [Ast::Expref { ast, .. }, source])
        | ("sort_by" | "min_by" | "max_by", [source, Ast::Expref { ast, .. }]) = (name, arguments)
        {
            let source = self.visit(source, data)?;
            let Some(items) = source.as_list() else { return mismatch(name, std::slice::from_ref(&source)) };
            let results = self.each(items, ast)?;
            if name == "map" {
                return self.budget.container(results);
            }
            return ordered(name, results, items, &mut self.budget);
        }
        let values: Vec<_> =
            arguments.iter().map(|tree| self.visit(tree, data)).collect::<EvalResult<_>>()?;
        apply(name, &values, &mut self.budget)
    }
}

fn apply(name: &str, arguments: &[Value], budget: &mut WorkBudget) -> EvalResult<Value> {
    for argument in arguments {
        budget.scan(argument.as_str().unwrap_or_default())?;
    }
    match (name, arguments) {
        ("abs", [Value::Float(number)]) => Ok(number.abs().into()),
        ("abs", [number @ (Value::Int(_) | Value::UInt(_))]) => {
            Ok(as_integer(number).and_then(|number| python::integer(number.abs())).unwrap_or_default())
        }
        ("ceil", [Value::Float(number)]) => to_int(&number.ceil().into()),
        ("floor", [Value::Float(number)]) => to_int(&number.floor().into()),
        ("ceil" | "floor" | "to_number", [number]) if is_number(number) => Ok(number.clone()),
        ("sum" | "avg", [Value::List(items)]) if items.iter().all(is_number) => {
            budget.spend(items.len())?;
            let sum =
                items.iter().try_fold(Value::Int(0), |sum, item| arithmetic("+", &sum, item, budget))?;
            match (name, items.len()) {
                ("sum", _) => Ok(sum),
                (_, 0) => Ok(Value::Null),
                (_, count) => arithmetic("/", &sum, &count.into(), budget),
            }
        }
        ("min" | "max" | "sort", [Value::List(items)]) => ordered(name, items.to_vec(), items, budget),
        ("contains", [subject @ (Value::List(_) | Value::Str(_)), wanted]) => {
            contains(subject, wanted, budget).map(Value::from)
        }
        ("starts_with", [Value::Str(text), Value::Str(start)]) => Ok(text.starts_with(start.as_str()).into()),
        ("ends_with", [Value::Str(text), Value::Str(end)]) => Ok(text.ends_with(end.as_str()).into()),
        ("join", [Value::Str(separator), Value::List(items)]) => {
            budget.spend(items.len())?;
            join(separator, items, budget)
        }
        ("keys", [Value::Map(map)]) => {
            budget.container(map.keys().cloned().map(Value::from).collect::<Value>())
        }
        ("values", [Value::Map(map)]) => budget.container(map.values().cloned().collect::<Value>()),
        ("merge", [_, ..]) if arguments.iter().all(|argument| argument.as_map().is_some()) => {
            let mut merged = Map::new();
            for map in arguments.iter().filter_map(Value::as_map) {
                budget.spend(map.len())?;
                merged.extend(map.clone());
            }
            budget.container(merged)
        }
        ("length", [Value::Str(text)]) => Ok(text.chars().count().into()),
        ("length", [Value::List(items)]) => Ok(items.len().into()),
        ("length", [Value::Map(map)]) => Ok(map.len().into()),
        ("reverse", [Value::Str(text)]) => budget.text(text.chars().rev().collect()),
        ("reverse", [Value::List(items)]) => budget.container(items.iter().rev().cloned().collect::<Value>()),
        ("not_null", [_, ..]) => {
            Ok(arguments.iter().find(|value| !value.is_null()).cloned().unwrap_or_default())
        }
        ("to_array", [value @ Value::List(_)]) | ("to_string", [value @ Value::Str(_)]) => Ok(value.clone()),
        ("to_array", [value]) => budget.container(vec![value.clone()]),
        ("to_number", [value]) => {
            let float =
                |text| python::parse_float(text).filter(|number| number.is_finite()).map(Value::Float);
            Ok(value
                .as_str()
                .and_then(|text| python::parse_int(text).or_else(|| float(text)))
                .unwrap_or_default())
        }
        ("to_string", [value]) => {
            let mut text = String::new();
            write_json(&mut text, value, budget)?;
            budget.text(text)
        }
        ("type", [value]) => Ok(json_type(value).into()),
        _ => mismatch(name, arguments),
    }
}

/// Sorts `items` by `keys`, or picks the least or the greatest.
fn ordered(name: &str, keys: Vec<Value>, items: &[Value], budget: &mut WorkBudget) -> EvalResult<Value> {
    if !keys.iter().all(is_number) && !keys.iter().all(|key| key.as_str().is_some()) {
        return mismatch(name, &keys);
    }
    let pairs: Vec<_> = keys.into_iter().zip(items.iter().cloned()).collect();
    if name.starts_with("sort") {
        let sorted = sort_by_keys(&pairs, budget)?;
        return budget.container(sorted);
    }
    let wanted = if name.starts_with("min") { Ordering::Less } else { Ordering::Greater };
    Ok(extreme(&pairs, wanted, budget)?.unwrap_or_default())
}

fn mismatch(name: &str, arguments: &[Value]) -> EvalResult<Value> {
    let signature = SIGNATURES.iter().find(|(names, _)| names.split(' ').any(|known| known == name));
    let Some((_, expected)) = signature else { return raise(format!("there is no function `{name}`")) };
    let found: Vec<_> = arguments.iter().take(8).map(json_type).collect();
    raise(format!("`{name}` takes {expected}, but found ({})", found.join(", ")))
}

fn is_number(value: &Value) -> bool {
    value.as_f64().is_some()
}

fn json_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Int(_) | Value::UInt(_) | Value::Float(_) => "number",
        Value::Str(_) => "string",
        Value::List(_) => "array",
        Value::Map(_) | Value::Bytes(_) | Value::Array(_) => "object",
    }
}

/// Writes compact JSON as Python does: in ASCII, and with its spelling of floats.
fn write_json(out: &mut String, value: &Value, budget: &mut WorkBudget) -> EvalResult<()> {
    match value {
        Value::Float(number) => out.push_str(&python::float_text(*number)),
        Value::List(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                write_json(out, item, budget)?;
            }
            out.push(']');
        }
        Value::Map(map) => {
            out.push('{');
            for (index, (key, item)) in map.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                write_json(out, &key.clone().into(), budget)?;
                out.push(':');
                write_json(out, item, budget)?;
            }
            out.push('}');
        }
        other => {
            let json = other.to_json()?;
            budget.reserve_text(json.len())?;
            for unit in json.encode_utf16() {
                match u8::try_from(unit) {
                    Ok(byte @ ..=0x7f) => out.push(char::from(byte)),
                    _ => out.push_str(&format!("\\u{unit:04x}")),
                }
            }
        }
    }
    Ok(budget.spend(1)?)
}
