//! Maps Redis errors to Kailash errors.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, Retry};
use redis::{ErrorKind as Kind, RedisError, Value as Reply};

/// Converts a connection error, or an error that closes the connection.
pub(crate) fn redis_error(error: &RedisError) -> Error {
    match error.kind() {
        Kind::AuthenticationFailed => denied("broker.denied", error),
        _ if matches!(error.code(), Some("NOAUTH" | "WRONGPASS" | "NOPERM")) => {
            denied("broker.denied", error)
        }
        Kind::InvalidClientConfig => denied("broker.url", error),
        _ => Error::new(ErrorKind::Unavailable, "broker.unreachable", format!("Redis: {error}"))
            .with_hint("check that Redis is running; pending tasks wait until it is reachable"),
    }
}

fn denied(code: &'static str, error: &RedisError) -> Error {
    Error::new(ErrorKind::Denied, code, format!("Redis: {error}"))
        .with_retry(Retry::Never)
        .with_hint("the address may carry a user and a password: redis://USER:PASSWORD@HOST:PORT")
}

/// Returns the error for a reply from a server that cannot act as the primary now. After a failover, only a new
/// connection reaches the new primary.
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

/// Returns the error of a command if Redis rejected it.
pub(in super::super) fn server_error(reply: &Reply) -> Option<Error> {
    let Reply::ServerError(error) = reply else { return None };
    let message = format!("Redis rejected a command: {error}");
    Some(match error.code() {
        "OOM" => Error::new(ErrorKind::Unavailable, "broker.full", message)
            .with_retry(Retry::After(Duration::from_secs(1)))
            .with_hint("Redis has reached its `maxmemory`; pending tasks wait until memory is free"),
        "NOAUTH" | "WRONGPASS" | "NOPERM" => {
            Error::new(ErrorKind::Denied, "broker.denied", message).with_retry(Retry::Never)
        }
        _ => unavailable(reply)
            .unwrap_or_else(|| Error::new(ErrorKind::Unavailable, "broker.refused", message)),
    })
}

/// Returns the replies, unless Redis rejected one of the commands.
///
/// # Errors
/// The first error reply.
pub(crate) fn check_replies(replies: Vec<Reply>) -> Result<Vec<Reply>> {
    replies.iter().find_map(server_error).map_or(Ok(replies), Err)
}
