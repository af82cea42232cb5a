//! What Redis refuses, and what that means.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, Retry};
use redis::{ErrorKind as Kind, RedisError, Value as Reply};

/// An error of the connection, or one that ends it.
pub(crate) fn redis_error(error: &RedisError) -> Error {
    match error.kind() {
        Kind::AuthenticationFailed => refused("broker.denied", error),
        _ if matches!(error.code(), Some("NOAUTH" | "WRONGPASS" | "NOPERM")) => {
            refused("broker.denied", error)
        }
        Kind::InvalidClientConfig => refused("broker.url", error),
        _ => Error::new(ErrorKind::Unavailable, "broker.unreachable", format!("Redis: {error}"))
            .with_hint("is it running? what was sent waits until it is"),
    }
}

fn refused(code: &'static str, error: &RedisError) -> Error {
    Error::new(ErrorKind::Denied, code, format!("Redis: {error}"))
        .with_retry(Retry::Never)
        .with_hint("the address may carry a user and a password: redis://USER:PASSWORD@HOST:PORT")
}

/// The error for a reply from a server that cannot act as the primary now. Only a new connection finds the server
/// that the address leads to after a failover.
pub(in super::super) fn unavailable(reply: &Reply) -> Option<Error> {
    let Reply::ServerError(error) = reply else { return None };
    let unreachable = |message: String| Error::new(ErrorKind::Unavailable, "broker.unreachable", message);
    match error.code() {
        "LOADING" => Some(unreachable("Redis is still loading its data".into())),
        "READONLY" | "MASTERDOWN" | "UNBLOCKED" => {
            Some(unreachable(format!("Redis is not the primary: {error}")).with_hint(
                "the address must lead to the primary; after a failover, work resumes once it does",
            ))
        }
        _ => None,
    }
}

/// The refusal of one command, if it was refused.
pub(in super::super) fn refusal(reply: &Reply) -> Option<Error> {
    let Reply::ServerError(error) = reply else { return None };
    let message = format!("Redis refuses a command: {error}");
    Some(match error.code() {
        "OOM" => Error::new(ErrorKind::Unavailable, "broker.full", message)
            .with_retry(Retry::After(Duration::from_secs(1)))
            .with_hint("it has reached its `maxmemory`: what was sent waits until there is room"),
        "NOAUTH" | "WRONGPASS" | "NOPERM" => {
            Error::new(ErrorKind::Denied, "broker.denied", message).with_retry(Retry::Never)
        }
        _ => unavailable(reply)
            .unwrap_or_else(|| Error::new(ErrorKind::Unavailable, "broker.refused", message)),
    })
}

/// What commands are answered, unless one of them was refused.
///
/// # Errors
/// The first refusal.
pub(crate) fn accepted(answers: Vec<Reply>) -> Result<Vec<Reply>> {
    answers.iter().find_map(refusal).map_or(Ok(answers), Err)
}
