//! The filters and methods that the engine lacks. `guard` registers each with its cost.

pub(super) mod bytes;
pub(super) mod durations;
pub(super) mod formats;
pub(super) mod lists;
pub(super) mod numbers;
pub(super) mod patterns;
#[cfg(test)]
mod tests;
pub(super) mod text;
pub(super) mod time;

use minijinja::{
    Error, ErrorKind, Value,
    value::{Kwargs, Rest, ValueOrKwargs},
};

use super::{convert::from_jinja, operators::invalid_operation};
use crate::comparison::display_value;

/// The positional and named arguments of a call.
pub(super) type Arguments = Rest<ValueOrKwargs>;

/// As [`bind_optional`], but an undefined argument is an error.
fn bind(parameters: &[&str], arguments: Arguments) -> Result<Kwargs, Error> {
    let options = bind_optional(parameters, arguments)?;
    options.args().try_for_each(|name| defined(options.peek(name)?).map(drop))?;
    Ok(options)
}

/// Binds `arguments` to `parameters` by position or by name, as Python does.
pub(super) fn bind_optional(parameters: &[&str], arguments: Arguments) -> Result<Kwargs, Error> {
    let mismatch = || invalid_operation(format!("the parameters are `{}`", parameters.join("`, `")));
    let mut positional = arguments.into_values();
    let named = positional.pop_if(|last| last.is_kwargs()).map(Kwargs::try_from).transpose()?;
    let remaining = parameters.get(positional.len()..).ok_or_else(mismatch)?;
    let mut bound: Vec<(&str, Value)> = parameters.iter().copied().zip(positional).collect();
    if let Some(named) = &named {
        for name in named.args() {
            if !remaining.contains(&name) {
                return Err(mismatch());
            }
            bound.push((name, named.get(name)?));
        }
    }
    Ok(bound.into_iter().collect())
}

fn defined(value: &Value) -> Result<&Value, Error> {
    if value.is_undefined() { Err(ErrorKind::UndefinedError.into()) } else { Ok(value) }
}

/// Returns an error that shows `value`, followed by `complaint`.
fn bad_value(value: &Value, complaint: &str) -> Error {
    match from_jinja(value) {
        Some(value) => invalid_operation(format!("{} {complaint}", display_value(&value))),
        None => ErrorKind::UndefinedError.into(),
    }
}

/// Replaces a failed conversion with the argument `default`, if there is one. An undefined operand stays an error.
fn or_default(result: Result<Value, Error>, options: &Kwargs) -> Result<Value, Error> {
    match result {
        Err(error) if error.kind() != ErrorKind::UndefinedError && options.has("default") => {
            options.get("default")
        }
        other => other,
    }
}
