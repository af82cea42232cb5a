//! Helpers for nodes whose `operation` input selects what they do.

use kailash_core::{Error, Result, Value, node::Setup};

/// Validates the operation in the config, if there is one.
pub fn validate_configured<T>(setup: &Setup<'_>, parse: impl FnOnce(&str) -> Result<T>) -> Result<()> {
    match setup.config.get("operation").and_then(Value::as_str) {
        Some(name) => parse(name).map(drop).map_err(|error| error.at("operation")),
        None => Ok(()),
    }
}

/// Rejects an operation that is not in `supported`, a space-separated list of names.
pub fn validate(code: &'static str, name: &str, supported: &str) -> Result<()> {
    if supported.split(' ').any(|operation| operation == name) {
        Ok(())
    } else {
        Err(unknown_operation(code, name, supported))
    }
}

/// Returns the error for an unknown operation, with the `supported` names as its hint.
pub fn unknown_operation(code: &'static str, name: &str, supported: &str) -> Error {
    Error::invalid(code, format!("unknown operation `{name}`")).with_hint(format!("one of: {supported}"))
}

/// Returns the error for a missing input that `operation` requires.
pub fn missing_input(code: &'static str, operation: &str, input: &str) -> Error {
    Error::missing(code, format!("operation `{operation}` needs `{input}`")).at(input.to_owned())
}

/// Takes an optional text input.
pub fn optional_text(inputs: &mut kailash_core::node::Inputs, index: usize) -> Option<kailash_core::Text> {
    match inputs.take(index) {
        Some(Value::Str(text)) => Some(text),
        _ => None,
    }
}
