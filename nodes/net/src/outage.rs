//! Turns a failure that concerns all items of a writer into one after which a flow keeps them.

use kailash_core::{Error, ErrorKind, Retry};

/// Returns `error` as a temporary one with the same code. A missing password or an untrusted certificate does not go away
/// by itself, but an operator can repair it, and no item is at fault. A refusal of the node policy stays final.
pub(crate) fn as_outage(error: Error) -> Error {
    let is_final = error.kind() == ErrorKind::Cancelled || error.code().starts_with("policy.");
    if is_final || error.retry() != Retry::Never {
        return error;
    }

    let mut outage = Error::new(ErrorKind::Unavailable, error.code().to_owned(), error.message());
    if let Some(place) = error.place() {
        outage = outage.at(place);
    }
    if let Some(hint) = error.hint() {
        outage = outage.with_hint(hint);
    }
    outage
}
