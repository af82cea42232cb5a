//! The built-in functions that the Studio dialect offers to conditions.

use std::cmp::Ordering;

use kailash_core::{Map, Text, Value};

use super::{
    budget::{EvalResult, WorkBudget, raise},
    methods::{self, no_attribute},
    object::{Operand, as_float, as_index, as_integer, class, dict, extreme, items, sort_by_keys},
    operators::{arithmetic, integer},
};
use crate::template::python::{self, type_name};

const FUNCTIONS: &str = "int float str bool list dict tuple set abs min max sum round pow divmod len range enumerate \
                         zip sorted reversed filter map any all isinstance type hasattr getattr upper lower strip \
                         split join replace startswith endswith format";

/// Returns the built-in function `name`, if there is one.
pub(super) fn find(name: &str) -> Option<&'static str> {
    FUNCTIONS.split(' ').find(|function| *function == name)
}

/// The evaluated arguments of a call.
#[derive(Default)]
pub(super) struct CallArguments {
    pub(super) positional: Vec<Operand>,
    pub(super) named: Vec<(Text, Operand)>,
}

impl CallArguments {
    fn operand(&self, position: usize, name: &str) -> Option<&Operand> {
        let named = || self.named.iter().find(|(key, _)| key.as_str() == name).map(|(_, operand)| operand);
        self.positional.get(position).or_else(named)
    }

    /// Returns the argument at `position`, or else the one called `name`.
    pub(super) fn get(&self, position: usize, name: &str) -> Option<Value> {
        self.operand(position, name).cloned().map(Operand::into_value)
    }

    /// Like [`Self::get`], but `None` counts as absent.
    pub(super) fn optional(&self, position: usize, name: &str) -> Option<Value> {
        self.get(position, name).filter(|value| !value.is_null())
    }

    /// Returns the argument at `position` of a call of `function`.
    pub(super) fn required(&self, position: usize, function: &str) -> EvalResult<Value> {
        self.get(position, "")
            .map_or_else(|| raise(format!("{function}() missing required argument {}", position + 1)), Ok)
    }

    fn values(&self) -> impl Iterator<Item = Value> {
        self.positional.iter().cloned().map(Operand::into_value)
    }
}

/// Calls the built-in function `name`.
pub(super) fn call(name: &str, mut arguments: CallArguments, budget: &mut WorkBudget) -> EvalResult<Operand> {
    let value = match name {
        "list" | "tuple" | "set" => {
            let source = arguments.optional(0, "").unwrap_or_else(|| Value::list(Vec::new()));
            let items = items(&source, budget)?;
            if name == "set" {
                return Operand::set(&items, budget);
            }
            Value::List(items)
        }
        "dict" => {
            let mut map = match arguments.optional(0, "") {
                Some(Value::Map(map)) => Map::clone(&map),
                Some(pairs) => dict(&items(&pairs, budget)?, budget)?,
                None => Map::new(),
            };
            map.extend(arguments.named.into_iter().map(|(key, operand)| (key, operand.into_value())));
            budget.container(map)?
        }
        "type" | "isinstance" => {
            let kind = match arguments.positional.first() {
                Some(Operand::Set(_)) => "set",
                _ => type_name(&arguments.required(0, name)?),
            };
            if name == "type" { class(kind) } else { is_instance(kind, &arguments.required(1, name)?).into() }
        }
        "upper" | "lower" | "strip" | "split" | "join" | "replace" | "startswith" | "endswith" | "format" => {
            let receiver = arguments.required(0, name)?;
            arguments.positional.remove(0);
            return methods::call(receiver.into(), name, &arguments, budget);
        }
        "min" | "max" | "sorted" => ordered(name, &arguments, budget)?,
        "range" => range(&arguments, budget)?,
        "zip" | "map" | "filter" => combined(name, &arguments, budget)?,
        _ => on_value(name, &arguments.required(0, name)?, &arguments, budget)?,
    };
    Ok(value.into())
}

/// Calls a function whose first argument is `value`.
fn on_value(
    name: &str,
    value: &Value,
    arguments: &CallArguments,
    budget: &mut WorkBudget,
) -> EvalResult<Value> {
    budget.scan(value.as_str().unwrap_or_default())?;
    match (name, value) {
        ("bool", _) => Ok(value.is_truthy_in_python().into()),
        ("str", _) => budget.text(python::to_text(value)?),
        ("int", Value::Str(text)) if arguments.get(1, "base").is_some() => {
            let base = as_index(&arguments.get(1, "base").unwrap_or_default())?;
            let radix = u32::try_from(base).ok().filter(|radix| (2..=36).contains(radix));
            match radix.and_then(|radix| i128::from_str_radix(text.trim(), radix).ok()) {
                Some(number) => integer(Some(number)),
                None => raise(format!("invalid literal for int() with base {base}: {}", python::quote(text))),
            }
        }
        ("int", _) => to_int(value),
        ("float", _) => to_float(value).map(Value::Float),
        ("len", Value::Str(text)) => Ok(text.chars().count().into()),
        ("len", Value::List(items)) => Ok(items.len().into()),
        ("len", Value::Map(map)) => Ok(map.len().into()),
        ("len", _) => raise(format!("object of type '{}' has no len()", type_name(value))),
        ("abs", Value::Float(number)) => Ok(number.abs().into()),
        ("abs", _) => match as_integer(value) {
            Some(number) => integer(Some(number.abs())),
            None => raise(format!("bad operand type for abs(): '{}'", type_name(value))),
        },
        ("round", _) => round(value, arguments.optional(1, "ndigits").as_ref().map(as_index).transpose()?),
        ("pow", _) => {
            let power = arithmetic("**", value, &arguments.required(1, name)?, budget)?;
            match arguments.optional(2, "mod") {
                Some(modulus) => arithmetic("%", &power, &modulus, budget),
                None => Ok(power),
            }
        }
        ("divmod", _) => {
            let divisor = arguments.required(1, name)?;
            ["//", "%"].into_iter().map(|symbol| arithmetic(symbol, value, &divisor, budget)).collect()
        }
        ("sum", _) => {
            let start = arguments.get(1, "start").unwrap_or(Value::Int(0));
            items(value, budget)?.iter().try_fold(start, |sum, item| arithmetic("+", &sum, item, budget))
        }
        ("any", _) => Ok(items(value, budget)?.iter().any(Value::is_truthy_in_python).into()),
        ("all", _) => Ok(items(value, budget)?.iter().all(Value::is_truthy_in_python).into()),
        ("reversed", _) => {
            let reversed: Value = items(value, budget)?.iter().rev().cloned().collect();
            budget.container(reversed)
        }
        ("enumerate", _) => {
            let start = i128::from(arguments.get(1, "start").as_ref().map_or(Ok(0), as_index)?);
            let items = items(value, budget)?;
            budget.reserve_items(2 * items.len())?;
            let pairs = (start..)
                .zip(items.iter())
                .map(|(at, item)| Ok(Value::list(vec![integer(Some(at))?, item.clone()])));
            budget.container(pairs.collect::<EvalResult<Value>>()?)
        }
        ("hasattr", _) => {
            Ok(methods::exists(value, arguments.required(1, name)?.as_str().unwrap_or_default()).into())
        }
        // Data has no attributes other than its methods.
        ("getattr", _) => Ok(arguments.get(2, "default").unwrap_or_default()),
        _ => no_attribute(type_name(value), name),
    }
}

/// Returns Python's `int(value)`.
pub(crate) fn to_int(value: &Value) -> EvalResult<Value> {
    match (value, as_integer(value)) {
        (_, Some(number)) => integer(Some(number)),
        (Value::Float(number), _) if number.is_finite() => integer(Some(*number as i128)),
        (Value::Float(number), _) => raise(format!(
            "cannot convert float {} to integer",
            if number.is_nan() { "NaN" } else { "infinity" }
        )),
        (Value::Str(text), _) => python::parse_int(text).map_or_else(
            || raise(format!("invalid literal for int() with base 10: {}", python::quote(text))),
            Ok,
        ),
        _ => raise(format!(
            "int() argument must be a string, a bytes-like object or a real number, not '{}'",
            type_name(value)
        )),
    }
}

/// Returns Python's `float(value)`.
pub(crate) fn to_float(value: &Value) -> EvalResult<f64> {
    match (value, as_float(value)) {
        (_, Some(number)) => Ok(number),
        (Value::Str(text), _) => python::parse_float(text)
            .map_or_else(|| raise(format!("could not convert string to float: {}", python::quote(text))), Ok),
        _ => raise(format!("float() argument must be a string or a real number, not '{}'", type_name(value))),
    }
}

/// Rounds half to even.
fn round(value: &Value, places: Option<i64>) -> EvalResult<Value> {
    let Some(number) = as_float(value) else {
        return raise(format!("type {} doesn't define __round__ method", type_name(value)));
    };
    let is_float = matches!(value, Value::Float(_));
    match places.map(|places| places.clamp(-308, 323)) {
        None | Some(0..) if !is_float => to_int(value),
        None => to_int(&number.round_ties_even().into()),
        // Formatting rounds the exact decimal expansion, as Python does.
        Some(places @ 0..) => Ok(format!("{number:.*}", places as usize).parse().unwrap_or(number).into()),
        Some(places) => {
            let unit = 10_f64.powi(-places as i32);
            let rounded = Value::Float((number / unit).round_ties_even() * unit);
            if is_float { Ok(rounded) } else { to_int(&rounded) }
        }
    }
}

fn is_instance(kind: &str, classes: &Value) -> bool {
    let classes = classes.as_list().unwrap_or(std::slice::from_ref(classes));
    classes.contains(&class(kind)) || kind == "bool" && classes.contains(&class("int"))
}

/// Calls `function`, which is `None` for the identity, with one argument.
fn apply(function: Option<&Operand>, item: &Value, budget: &mut WorkBudget) -> EvalResult<Value> {
    match function {
        None | Some(Operand::Data(Value::Null)) => Ok(item.clone()),
        Some(Operand::Builtin(name)) => {
            let arguments = CallArguments { positional: vec![item.clone().into()], named: Vec::new() };
            call(name, arguments, budget).map(Operand::into_value)
        }
        Some(other) => raise(format!("'{}' object is not callable", type_name(&other.clone().into_value()))),
    }
}

/// `min`, `max` and `sorted`.
fn ordered(name: &str, arguments: &CallArguments, budget: &mut WorkBudget) -> EvalResult<Value> {
    let is_variadic = name != "sorted" && arguments.positional.len() > 1;
    let source = if is_variadic { arguments.values().collect() } else { arguments.required(0, name)? };
    let key = arguments.operand(if name == "sorted" { 1 } else { usize::MAX }, "key");
    let items = items(&source, budget)?;
    let mut pairs: Vec<_> =
        items.iter().map(|item| Ok((apply(key, item, budget)?, item.clone()))).collect::<EvalResult<_>>()?;
    if name != "sorted" {
        let found = extreme(&pairs, if name == "min" { Ordering::Less } else { Ordering::Greater }, budget)?;
        let found = found.or_else(|| arguments.get(usize::MAX, "default"));
        return found.map_or_else(|| raise(format!("{name}() arg is an empty sequence")), Ok);
    }
    // Reversing twice keeps equal items in their order.
    let is_reversed = arguments.get(2, "reverse").is_some_and(|flag| flag.is_truthy_in_python());
    if is_reversed {
        pairs.reverse();
    }
    let mut sorted = sort_by_keys(&pairs, budget)?;
    if is_reversed {
        sorted.reverse();
    }
    budget.container(sorted)
}

fn range(arguments: &CallArguments, budget: &mut WorkBudget) -> EvalResult<Value> {
    let numbers: Vec<_> =
        arguments.values().map(|value| as_index(&value).map(i128::from)).collect::<EvalResult<_>>()?;
    let (start, stop, step) = match numbers[..] {
        [_, _, 0] => return raise("range() arg 3 must not be zero"),
        [stop] => (0, stop, 1),
        [start, stop] => (start, stop, 1),
        [start, stop, step] => (start, stop, step),
        _ => return raise(format!("range expected 1 to 3 arguments, got {}", numbers.len())),
    };
    let count = ((stop - start + step - step.signum()) / step).max(0);
    budget.reserve_items(usize::try_from(count).unwrap_or(usize::MAX))?;
    (0..count).map(|index| integer(Some(start + index * step))).collect()
}

/// `zip`, `map` and `filter`.
fn combined(name: &str, arguments: &CallArguments, budget: &mut WorkBudget) -> EvalResult<Value> {
    let mut results = Vec::new();
    if name == "zip" {
        let lists: Vec<_> =
            arguments.values().map(|value| items(&value, budget)).collect::<EvalResult<_>>()?;
        for index in 0..lists.iter().map(|list| list.len()).min().unwrap_or(0) {
            results.push(budget.container(lists.iter().map(|list| list[index].clone()).collect::<Value>())?);
        }
        return budget.container(results);
    }
    for item in items(&arguments.required(1, name)?, budget)?.iter() {
        let result = apply(arguments.positional.first(), item, budget)?;
        if name == "map" {
            results.push(result);
        } else if result.is_truthy_in_python() {
            results.push(item.clone());
        }
    }
    budget.container(results)
}
