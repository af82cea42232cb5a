//! Converts PostgreSQL errors to Kailash errors by their SQLSTATE.

use kailash_core::{Error, ErrorKind, Retry};
use sqlx::postgres::{PgDatabaseError, PgErrorPosition};

use crate::{
    error::{self, SqlFailure},
    statement::{RenderedSql, SqlStatement},
};

/// SQLSTATE of a statement that cannot run inside a transaction.
pub(super) const NO_TRANSACTION_ALLOWED: &str = "25001";
/// SQLSTATE of a procedure that commits inside a transaction.
pub(super) const INVALID_TRANSACTION_END: &str = "2D000";
/// SQLSTATE of a write in a read-only transaction. On a standby all transactions are read-only.
const READ_ONLY: &str = "25006";

/// Converts an error that occurred while a statement ran.
pub(super) fn to_failure(
    error: &sqlx::Error,
    statement: Option<(&SqlStatement, &RenderedSql)>,
) -> SqlFailure {
    let Some(database) = server_error(error) else { return error::from_driver(error).into() };
    let translated = translate(database);
    let location = match (statement, database.position()) {
        (Some((statement, rendered)), Some(PgErrorPosition::Original(position))) if !statement.is_bulk => {
            Some(statement.location(rendered.original_offset(position)))
        }
        _ => None,
    };
    // After a failover only a new connection finds the new primary.
    let usable = !is_fatal(database.code()) && database.code() != READ_ONLY;
    // A type mismatch may mean that the column changed after the server named its type.
    let stale = database.code() == "42804" || translated.code() == "sql.stale";
    let error = match location {
        Some(location) => translated.at(location),
        None => translated,
    };
    SqlFailure { error, usable, stale, sqlstate: Some(database.code().into()) }
}

/// Converts the server's rejection of a connection.
pub(super) fn translate_connect(error: &sqlx::Error) -> Option<Error> {
    server_error(error).map(translate)
}

fn server_error(error: &sqlx::Error) -> Option<&PgDatabaseError> {
    error.as_database_error().and_then(|error| error.try_downcast_ref())
}

/// Returns whether the server closes the connection after this SQLSTATE.
fn is_fatal(sqlstate: &str) -> bool {
    sqlstate.starts_with("57P") || sqlstate.starts_with("08")
}

fn stale_error(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "sql.stale", message).with_retry(Retry::Now)
}

fn translate(database: &PgDatabaseError) -> Error {
    let sqlstate = database.code();
    let message = format!("{} ({sqlstate})", database.message());
    let translated = match (sqlstate, &sqlstate[..sqlstate.len().min(2)]) {
        ("40001" | "40P01" | "55P03", _) => error::busy(message),
        (_, "23") => error::constraint(message),
        (READ_ONLY, _) => Error::new(ErrorKind::Unavailable, "sql.read_only", message).with_hint(
            "the server is a standby or set to read-only; check that the address points to the primary",
        ),
        // PgBouncer uses one SQLSTATE for all its rejections.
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
        ("26000" | "42P05", _) if message.contains("sqlx_s_") => stale_error(message),
        ("42501", _) | (_, "28") => error::denied("sql.denied", message),
        ("42P01" | "42703" | "42883" | "42704" | "3D000" | "3F000" | "42P02", _) => {
            Error::missing("sql.missing", message)
        }
        ("42601", _) => Error::invalid("sql.syntax", message),
        ("42P18", _) => Error::invalid("sql.parameters", message)
            .with_hint("specify the type of the parameter: `CAST(? AS integer)`"),
        ("57014", _) => Error::new(ErrorKind::Timeout, "sql.timeout", message),
        // A table changed after the driver cached the statement. The message may be translated, but not the routine.
        ("0A000", _) if database.routine() == Some("RevalidateCachedQuery") => stale_error(message),
        (_, "22" | "21") => Error::invalid("sql.value", message),
        ("53300", _) => Error::new(ErrorKind::Unavailable, "sql.connect", message),
        (_, "53") => Error::new(ErrorKind::Limit, "sql.limit", message),
        // A fixed limit of the server, so a retry cannot succeed.
        (_, "54") => Error::new(ErrorKind::Limit, "sql.limit", message).with_retry(Retry::Never),
        (sqlstate, _) if is_fatal(sqlstate) => Error::new(ErrorKind::Unavailable, "sql.io", message),
        (_, "58" | "XX" | "F0") => Error::new(ErrorKind::Unavailable, "sql.server", message),
        _ => Error::invalid("sql.statement", message),
    };
    match (translated.hint(), database.hint()) {
        (None, Some(hint)) => translated.with_hint(hint),
        _ => translated,
    }
}
