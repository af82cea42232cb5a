//! What errors of PostgreSQL mean, by their SQLSTATE.

use kailash_core::{Error, ErrorKind, Retry};
use sqlx::postgres::{PgDatabaseError, PgErrorPosition};

use crate::sql::{
    error::{self, Failure},
    statement::{Rendered, Statement},
};

/// SQLSTATE of a statement that cannot run inside a transaction.
pub(super) const NO_TRANSACTION_ALLOWED: &str = "25001";
/// SQLSTATE of a procedure that commits inside a transaction.
pub(super) const INVALID_TRANSACTION_END: &str = "2D000";
/// SQLSTATE of a write in a read-only transaction. On a standby all transactions are read-only.
const READ_ONLY: &str = "25006";

/// What `error`, met while a statement ran, means.
pub(super) fn failure(error: &sqlx::Error, statement: Option<(&Statement, &Rendered)>) -> Failure {
    let Some(database) = server(error) else { return error::broken(error).into() };
    let translated = translate(database);
    let place = match (statement, database.position()) {
        (Some((statement, rendered)), Some(PgErrorPosition::Original(position))) if !statement.is_bulk => {
            Some(statement.place(rendered.original(position)))
        }
        _ => None,
    };
    // After a failover only a new connection finds the new primary.
    let usable = !is_fatal(database.code()) && database.code() != READ_ONLY;
    // Another type than that of the column: perhaps it was a different column when the driver asked.
    let stale = database.code() == "42804" || translated.code() == "sql.stale";
    let error = match place {
        Some(place) => translated.at(place),
        None => translated,
    };
    Failure { error, usable, stale, state: Some(database.code().into()) }
}

/// `failure` of a node with `read_only`: there a refused write is the statement's fault, not the server's.
pub(super) fn of_read_only_node(failure: Failure) -> Failure {
    if !failure.is_of_read_only_server() {
        return failure;
    }
    Failure { error: error::denied("sql.read_only", failure.error.message().to_owned()), ..failure }
}

/// What a refusal to connect means.
pub(super) fn opening(error: &sqlx::Error) -> Option<Error> {
    server(error).map(translate)
}

fn server(error: &sqlx::Error) -> Option<&PgDatabaseError> {
    error.as_database_error().and_then(|error| error.try_downcast_ref())
}

/// Whether the server ends the connection with this.
fn is_fatal(state: &str) -> bool {
    state.starts_with("57P") || state.starts_with("08")
}

fn stale(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "sql.stale", message).with_retry(Retry::Now)
}

fn translate(database: &PgDatabaseError) -> Error {
    let state = database.code();
    let message = format!("{} ({state})", database.message());
    let translated = match (state, &state[..state.len().min(2)]) {
        ("40001" | "40P01" | "55P03", _) => error::busy(message),
        (_, "23") => error::constraint(message),
        (READ_ONLY, _) => Error::new(ErrorKind::Unavailable, "sql.read_only", message)
            .with_hint("the server is a standby or set to read-only: does the address lead to the primary?"),
        // PgBouncer has one SQLSTATE for all its refusals.
        ("08P01", _) if message.contains("authentication failed") => error::denied("sql.denied", message),
        ("08P01", _) if message.contains("no such database") => Error::missing("sql.missing", message),
        ("08P01", _) if message.contains("unsupported startup parameter") => Error::invalid(
            "sql.address",
            message,
        )
        .with_hint(
            "remove the parameter from the address, or add it to the pooler's `ignore_startup_parameters`",
        ),
        // A prepared statement is missing in this session, or another client of a pooler has left one of its name there.
        ("26000" | "42P05", _) if message.contains("sqlx_s_") => stale(message),
        ("42501", _) | (_, "28") => error::denied("sql.denied", message),
        ("42P01" | "42703" | "42883" | "42704" | "3D000" | "3F000" | "42P02", _) => {
            Error::missing("sql.missing", message)
        }
        ("42601", _) => Error::invalid("sql.syntax", message),
        ("42P18", _) => Error::invalid("sql.parameters", message)
            .with_hint("say the type of the parameter: `CAST(? AS integer)`"),
        ("57014", _) => Error::new(ErrorKind::Timeout, "sql.timeout", message),
        // A table changed behind a statement that the driver remembers.
        ("0A000", _) if message.contains("cached plan") => stale(message),
        (_, "22" | "21") => Error::invalid("sql.value", message),
        ("53300", _) => Error::new(ErrorKind::Unavailable, "sql.connect", message),
        (_, "53") => Error::new(ErrorKind::Limit, "sql.limit", message),
        // What the server never does, however often it is asked.
        (_, "54") => Error::new(ErrorKind::Limit, "sql.limit", message).with_retry(Retry::Never),
        (state, _) if is_fatal(state) => Error::new(ErrorKind::Unavailable, "sql.io", message),
        (_, "58" | "XX" | "F0") => Error::new(ErrorKind::Unavailable, "sql.server", message),
        _ => Error::invalid("sql.statement", message),
    };
    match (translated.hint(), database.hint()) {
        (None, Some(hint)) => translated.with_hint(hint),
        _ => translated,
    }
}
