//! The `EdgeAffinity` node: chooses hosts for workloads, and explains each choice.

mod hosts;
mod node;
mod operations;
mod requests;
#[cfg(test)]
mod tests;

use kailash_core::{Error, Result};
pub use node::EdgeAffinity;

/// The maximum length of each list among the inputs. The work grows with the number of hosts times that of requests.
const MAX_ITEMS: usize = 4096;
/// The hint of an error that has no better one.
const SEE_INPUTS: &str = "`kailash nodes EdgeAffinity` describes the inputs";

fn invalid_input(place: impl Into<String>, message: impl Into<String>, hint: &str) -> Error {
    Error::invalid("affinity.input", message).at(place).with_hint(hint)
}

/// Reports `error` as one of the input at `place`. A place that the error already has is a path within that input.
fn within(place: &str, error: &Error) -> Error {
    let place = error.place().map_or_else(|| place.to_owned(), |path| format!("{place}.{path}"));
    invalid_input(place, error.message(), error.hint().unwrap_or(SEE_INPUTS))
}

fn check_length(place: &str, length: usize) -> Result<()> {
    if length <= MAX_ITEMS {
        return Ok(());
    }
    Err(invalid_input(
        place,
        format!("{length} entries are too many"),
        &format!("pass at most {MAX_ITEMS} (a fixed limit)"),
    ))
}
