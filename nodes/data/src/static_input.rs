//! Validates inputs that are set in a node's config at build time instead of at run time.

use kailash_core::{Result, Value, node::Setup};

/// Runs `parse` on input `name` if the config sets it to a text.
pub(crate) fn validate<T>(
    setup: &Setup<'_>,
    name: &str,
    parse: impl FnOnce(&str) -> Result<T>,
) -> Result<()> {
    match setup.config.get(name).and_then(Value::as_str) {
        Some(text) => parse(text).map(drop).map_err(|error| error.at(name)),
        None => Ok(()),
    }
}
