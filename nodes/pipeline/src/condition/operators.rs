//! Python's operators, indexing and slicing.

use std::cmp::Ordering;

use kailash_core::{Map, Value};

use super::{
    budget::{EvalResult, WorkBudget, exceeded, raise},
    format::percent_format,
    object::{Operand, as_float, as_index, as_integer, equal, find, items, key, order},
};
use crate::template::python::{self, type_name};

/// Applies a prefix operator.
pub(super) fn unary(symbol: &str, value: &Value) -> EvalResult<Value> {
    match (symbol, as_integer(value), value) {
        ("-", Some(number), _) => integer(Some(-number)),
        ("+", Some(number), _) => integer(Some(number)),
        ("~", Some(number), _) => integer(Some(!number)),
        ("-", _, Value::Float(number)) => Ok(Value::Float(-number)),
        ("+", _, Value::Float(_)) => Ok(value.clone()),
        _ => raise(format!("bad operand type for unary {symbol}: '{}'", type_name(value))),
    }
}

/// Applies an arithmetic or bitwise operator.
pub(super) fn binary(symbol: &str, a: Operand, b: Operand, budget: &mut WorkBudget) -> EvalResult<Operand> {
    match (a, b) {
        (Operand::Set(a), Operand::Set(b)) if matches!(symbol, "&" | "|" | "-" | "^") => {
            combine_sets(symbol, &a, &b, budget)
        }
        (a, b) => arithmetic(symbol, &a.into_value(), &b.into_value(), budget).map(Operand::Data),
    }
}

/// Returns the intersection, union, difference or symmetric difference.
pub(super) fn combine_sets(symbol: &str, a: &Map, b: &Map, budget: &mut WorkBudget) -> EvalResult<Operand> {
    budget.reserve_items(a.len() + b.len())?;
    let members = a.iter().chain(b.iter()).filter(|(key, _)| match symbol {
        "&" => a.contains_key(key) && b.contains_key(key),
        "-" => !b.contains_key(key),
        "^" => a.contains_key(key) != b.contains_key(key),
        _ => true,
    });
    Ok(Operand::Set(members.map(|(key, member)| (key.clone(), member.clone())).collect()))
}

/// Applies an arithmetic or bitwise operator to data.
pub(crate) fn arithmetic(symbol: &str, a: &Value, b: &Value, budget: &mut WorkBudget) -> EvalResult<Value> {
    match (symbol, a, b) {
        ("&", Value::Bool(a), Value::Bool(b)) => Ok((a & b).into()),
        ("|", Value::Bool(a), Value::Bool(b)) => Ok((a | b).into()),
        ("^", Value::Bool(a), Value::Bool(b)) => Ok((a ^ b).into()),
        ("+", Value::Str(a), Value::Str(b)) => budget.text([a.as_str(), b.as_str()].concat()),
        ("+", Value::List(a), Value::List(b)) => budget.container([a.as_slice(), b.as_slice()].concat()),
        ("+", Value::Str(_) | Value::List(_), _) => {
            let a = type_name(a);
            let b = type_name(b);
            raise(format!("can only concatenate {a} (not \"{b}\") to {a}"))
        }
        ("*", Value::Str(_) | Value::List(_), _) => repeat(a, b, budget),
        ("*", _, Value::Str(_) | Value::List(_)) => repeat(b, a, budget),
        ("%", Value::Str(pattern), _) => percent_format(pattern, b, budget),
        ("|", Value::Map(a), Value::Map(b)) => {
            let entries = a.iter().chain(b.iter()).map(|(key, value)| (key.clone(), value.clone()));
            budget.container(entries.collect::<Map>())
        }
        _ => match (as_integer(a).zip(as_integer(b)), as_float(a).zip(as_float(b))) {
            (Some((a, b)), _) => on_integers(symbol, a, b),
            (_, Some((a, b))) if !matches!(symbol, "&" | "|" | "^" | "<<" | ">>") => on_floats(symbol, a, b),
            _ => {
                let symbol = if symbol == "**" { "** or pow()" } else { symbol };
                let a = type_name(a);
                let b = type_name(b);
                raise(format!("unsupported operand type(s) for {symbol}: '{a}' and '{b}'"))
            }
        },
    }
}

fn repeat(sequence: &Value, count: &Value, budget: &mut WorkBudget) -> EvalResult<Value> {
    let Some(times) = as_integer(count) else {
        return raise(format!("can't multiply sequence by non-int of type '{}'", type_name(count)));
    };
    let times = usize::try_from(times.max(0)).unwrap_or(usize::MAX);
    if let Some(text) = sequence.as_str() {
        budget.reserve_text(text.len().saturating_mul(times))?;
        return Ok(text.repeat(times).into());
    }
    let items = sequence.as_list().unwrap_or_default();
    let length = items.len().saturating_mul(times);
    budget.reserve_items(length)?;
    budget.container(items.iter().cycle().take(length).cloned().collect::<Value>())
}

/// Converts the result of a checked operation. Python's integers have no limit, so an overflow is no exception.
pub(crate) fn integer(number: Option<i128>) -> EvalResult<Value> {
    number.and_then(python::integer).ok_or_else(|| exceeded("needs an integer of more than 64 bits").into())
}

fn on_integers(symbol: &str, a: i128, b: i128) -> EvalResult<Value> {
    let floor = || a.div_euclid(b) - i128::from(b < 0 && a.rem_euclid(b) != 0);
    let exponent = u32::try_from(b).ok();
    integer(match symbol {
        "/" if b == 0 => return raise("division by zero"),
        "//" if b == 0 => return raise("integer division or modulo by zero"),
        "%" if b == 0 => return raise("integer modulo by zero"),
        "<<" | ">>" if b < 0 => return raise("negative shift count"),
        "+" => Some(a + b),
        "-" => Some(a - b),
        "*" => a.checked_mul(b),
        "//" => Some(floor()),
        "%" => Some(a - floor() * b),
        "**" if b >= 0 => exponent.and_then(|exponent| a.checked_pow(exponent)),
        "<<" => exponent.and_then(|exponent| a.checked_mul(2_i128.checked_pow(exponent)?)),
        ">>" => Some(a >> b.min(127)),
        "&" => Some(a & b),
        "|" => Some(a | b),
        "^" => Some(a ^ b),
        _ => return on_floats(symbol, a as f64, b as f64),
    })
}

fn on_floats(symbol: &str, a: f64, b: f64) -> EvalResult<Value> {
    // The remainder has the sign of the divisor.
    let remainder = || if a % b != 0.0 && (a % b < 0.0) != (b < 0.0) { a % b + b } else { a % b };
    Ok(Value::Float(match symbol {
        "/" if b == 0.0 => return raise("float division by zero"),
        "//" if b == 0.0 => return raise("float floor division by zero"),
        "%" if b == 0.0 => return raise("float modulo"),
        "**" if a == 0.0 && b < 0.0 => return raise("0.0 cannot be raised to a negative power"),
        "+" => a + b,
        "-" => a - b,
        "*" => a * b,
        "/" => a / b,
        "//" => ((a - remainder()) / b).round(),
        "%" => remainder(),
        _ => a.powf(b),
    }))
}

/// Applies a comparison, `in` or `is`.
pub(super) fn compare(symbol: &str, a: Operand, b: Operand, budget: &mut WorkBudget) -> EvalResult<bool> {
    let ordering = match (symbol, a, b) {
        ("in" | "not in", a, b) => {
            return Ok(contains(&b.into_value(), &a.into_value(), budget)? == (symbol == "in"));
        }
        (_, Operand::Set(a), Operand::Set(b)) => {
            budget.spend(a.len() + b.len())?;
            let shared = a.keys().filter(|key| b.contains_key(key)).count();
            (shared == a.len().min(b.len())).then(|| a.len().cmp(&b.len()))
        }
        ("==" | "!=", Operand::Set(_), _) | ("==" | "!=", _, Operand::Set(_)) => None,
        ("==" | "!=" | "is" | "is not", a, b) => {
            let a = a.into_value();
            let b = b.into_value();
            let can_match = !symbol.starts_with("is") || a.kind() == b.kind();
            (can_match && equal(&a, &b, budget)?).then_some(Ordering::Equal)
        }
        (_, a, b) => order(symbol, &a.into_value(), &b.into_value(), budget)?,
    };
    Ok(match symbol {
        "<" => ordering.is_some_and(Ordering::is_lt),
        "<=" => ordering.is_some_and(Ordering::is_le),
        ">" => ordering.is_some_and(Ordering::is_gt),
        ">=" => ordering.is_some_and(Ordering::is_ge),
        "==" | "is" => ordering == Some(Ordering::Equal),
        _ => ordering != Some(Ordering::Equal),
    })
}

/// Returns Python's `member in container`.
pub(crate) fn contains(container: &Value, member: &Value, budget: &mut WorkBudget) -> EvalResult<bool> {
    match (container, member) {
        (Value::List(items), _) => Ok(find(items, member, budget)?.is_some()),
        (Value::Map(map), _) => Ok(map.contains_key(&key(member, budget)?)),
        (Value::Str(text), Value::Str(part)) => {
            Ok(budget.scan(text).map(|()| text.contains(part.as_str()))?)
        }
        (Value::Str(_), _) => {
            raise(format!("'in <string>' requires string as left operand, not {}", type_name(member)))
        }
        _ => raise(format!("argument of type '{}' is not iterable", type_name(container))),
    }
}

/// Returns `container[index]`.
pub(super) fn index(container: &Value, index: &Value, budget: &mut WorkBudget) -> EvalResult<Value> {
    let kind = type_name(index);
    match (container, as_index(index).ok()) {
        (Value::Map(map), _) => match map.get(&key(index, budget)?) {
            Some(value) => Ok(value.clone()),
            None => raise(python::repr(index)?),
        },
        (Value::List(items), Some(index)) => python::position(items.len(), index)
            .map_or_else(|| raise("list index out of range"), |position| Ok(items[position].clone())),
        (Value::Str(text), Some(index)) => {
            budget.scan(text)?;
            let found = python::position(text.chars().count(), index).and_then(|at| text.chars().nth(at));
            found.map_or_else(|| raise("string index out of range"), |c| Ok(c.to_string().into()))
        }
        (Value::List(_), None) => raise(format!("list indices must be integers or slices, not {kind}")),
        (Value::Str(_), None) => raise(format!("string indices must be integers, not '{kind}'")),
        _ => not_subscriptable(container),
    }
}

/// Returns `sequence[start:stop:step]`.
pub(super) fn slice(sequence: &Value, bounds: [&Value; 3], budget: &mut WorkBudget) -> EvalResult<Value> {
    if !matches!(sequence, Value::Str(_) | Value::List(_)) {
        return not_subscriptable(sequence);
    }
    let [start, stop, step] = bounds.map(|bound| (!bound.is_null()).then(|| as_index(bound)).transpose());
    let step = step?.unwrap_or(1);
    if step == 0 {
        return raise("slice step cannot be zero");
    }
    let items = items(sequence, budget)?;
    let selected = python::slice_positions(items.len(), start?, stop?, step).map(|position| &items[position]);
    match sequence {
        Value::Str(_) => budget.text(selected.filter_map(Value::as_str).collect()),
        _ => budget.container(selected.cloned().collect::<Value>()),
    }
}

fn not_subscriptable<T>(value: &Value) -> EvalResult<T> {
    raise(format!("'{}' object is not subscriptable", type_name(value)))
}
