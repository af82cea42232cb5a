//! What nodes share whose input `operation` says what they do.

use kailash_core::{Error, Result, Value, node::Setup};

/// Checks the operation that the config names, if it names one.
pub(crate) fn check_configured<T>(setup: &Setup<'_>, parse: impl FnOnce(&str) -> Result<T>) -> Result<()> {
    match setup.config.get("operation").and_then(Value::as_str) {
        Some(name) => parse(name).map(drop).map_err(|error| error.at("operation")),
        None => Ok(()),
    }
}

/// Refuses an operation that is none of those that are `known`, whose names stand one after the other.
pub(crate) fn check(code: &'static str, name: &str, known: &str) -> Result<()> {
    if known.split(' ').any(|operation| operation == name) { Ok(()) } else { Err(unknown(code, name, known)) }
}

/// There is no operation called `name`; `known` are all that there are.
pub(crate) fn unknown(code: &'static str, name: &str, known: &str) -> Error {
    Error::invalid(code, format!("unknown operation `{name}`")).with_hint(format!("one of: {known}"))
}

/// An operation lacks an input that it needs.
pub(crate) fn needs(code: &'static str, operation: &str, input: &str) -> Error {
    Error::missing(code, format!("operation `{operation}` needs `{input}`")).at(input.to_owned())
}

/// The text of an input that may be absent.
#[cfg(feature = "edge")]
pub(crate) fn text(inputs: &mut kailash_core::node::Inputs, index: usize) -> Option<kailash_core::Text> {
    match inputs.take(index) {
        Some(Value::Str(text)) => Some(text),
        _ => None,
    }
}
