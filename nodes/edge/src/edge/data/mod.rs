//! The `EdgeData` node: entries that are written on any host, also offline, and replicated to others.
//!
//! A node that names no collection uses the *default collections*. A write goes to the one whose name follows from its
//! settings, and the other actions look for the key in all of them.

mod choices;
mod lookup;
mod node;
mod reads;
mod replication;
mod request;
mod settings;
#[cfg(test)]
mod tests;
mod tokens;
mod writes;

use kailash_core::{Error, Value};
pub use node::EdgeData;

use super::{operation_inputs::InputErrorCodes, outputs::OperationOutputs};

const CODES: InputErrorCodes = InputErrorCodes::new("edge_data.action", "edge_data.input");

fn invalid_input(place: &str, message: impl Into<String>, hint: impl Into<String>) -> Error {
    Error::invalid(CODES.missing, message).at(place).with_hint(hint)
}

/// Returns the outputs that report a failure. They override those of a success if they come last.
fn failure(error: &Error) -> OperationOutputs {
    let mut outputs =
        vec![("success", false.into()), ("error", error.to_string().into()), ("code", error.code().into())];
    outputs.extend(error.hint().map(|hint| ("hint", hint.into())));
    outputs
}

/// Returns the output `warning`, unless there are no warnings.
fn warning(warnings: &[String]) -> Option<(&'static str, Value)> {
    (!warnings.is_empty()).then(|| ("warning", warnings.join("; ").into()))
}

/// Returns `error` with `context` before its message.
fn in_context(context: &str, error: &Error) -> Error {
    let message = format!("{context}: {}", error.message());
    let extended = Error::new(error.kind(), error.code().to_owned(), message).with_retry(error.retry());
    match error.hint() {
        Some(hint) => extended.with_hint(hint),
        None => extended,
    }
}
