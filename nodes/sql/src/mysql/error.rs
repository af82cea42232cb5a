//! Converts MySQL errors to Kailash errors by their numbers. Their SQLSTATE is mostly the general `HY000`.
//!
//! A flow keeps its items for an error that may be retried. So every fault of the connection, the login or the server
//! is one, and no fault of a statement or its values.

use std::io;

use kailash_core::{Error, ErrorKind, Retry};
use sqlx::mysql::MySqlDatabaseError;

use crate::{
    error::{self, SqlFailure},
    statement::{RenderedSql, SqlStatement},
};

const SYNTAX_ERROR: u16 = 1064;
const UNKNOWN_TABLE: u16 = 1146;
const UNKNOWN_COLUMN: u16 = 1054;
const CANNOT_BE_PREPARED: u16 = 1295;

const TLS_HINT: &str = "check the server's certificate, `ssl-ca` and `ssl-mode`; a server with less than TLS 1.2 \
                        needs `ssl-mode=disabled`";

/// Returns the failure for an `error` that was found before the statement was sent.
pub(super) fn rejection(error: Error) -> SqlFailure {
    SqlFailure { usable: true, ..error.into() }
}

/// Converts an error that occurred while a statement ran.
pub(super) fn to_failure(error: &sqlx::Error) -> SqlFailure {
    let Some(server) = server_error(error) else { return error::from_driver(error).into() };
    let failure = SqlFailure::from(translate(server));
    // After a failover only a new connection finds the new primary.
    let is_lost = matches!(failure.error.code(), "sql.io" | "sql.server" | "sql.limit");
    SqlFailure { usable: !is_lost && !failure.is_from_read_only_server(), ..failure }
}

/// Like [`to_failure`], with the place in `statement` that the server's message quotes.
pub(super) fn located_failure(
    error: &sqlx::Error,
    statement: &SqlStatement,
    rendered: &RenderedSql,
) -> SqlFailure {
    let mut failure = to_failure(error);
    let Some(server) = server_error(error) else { return failure };
    let location = match server.number() {
        SYNTAX_ERROR => syntax_position(server.message(), &rendered.sql)
            .map(|position| statement.location(rendered.original_offset(position))),
        UNKNOWN_TABLE | UNKNOWN_COLUMN => {
            quoted_name(server.message()).and_then(|name| statement.locate(name))
        }
        _ => None,
    };

    if let Some(location) = location {
        failure.error = failure.error.at(location);
    }
    failure
}

/// Converts an error from opening a connection.
pub(super) fn from_login(error: sqlx::Error) -> Error {
    if let Some(server) = server_error(&error) {
        return refused_login(server);
    }

    match error {
        sqlx::Error::Configuration(cause) if cause.to_string().contains("RSA") => {
            unavailable("sql.tls", "the server needs TLS to check the password of this user").with_hint(
                "remove `ssl-mode=disabled`, and enable TLS on the server: `caching_sha2_password` needs it",
            )
        }
        sqlx::Error::Configuration(cause) | sqlx::Error::Tls(cause) => {
            unavailable("sql.tls", format!("TLS connection failed: {cause}")).with_hint(TLS_HINT)
        }
        // The driver passes on the errors of the handshake in this form.
        sqlx::Error::Io(cause) if cause.kind() == io::ErrorKind::InvalidData => {
            unavailable("sql.tls", format!("TLS connection failed: {cause}")).with_hint(TLS_HINT)
        }
        // The errors of a malformed greeting name its fields, such as `auth-plugin-data`.
        sqlx::Error::Protocol(cause) if cause.contains("plugin") && !cause.contains("plugin-data") => {
            unavailable("sql.denied", format!("the user's login method is not supported: {cause}"))
                .with_hint("use an account with `mysql_native_password` or `caching_sha2_password`")
        }
        sqlx::Error::Protocol(_) => foreign_protocol(),
        other => error::from_connect(other, |_| None),
    }
}

/// Returns the error for a greeting that the driver cannot parse.
pub(super) fn foreign_protocol() -> Error {
    unavailable("sql.connect", "the server answers, but not in the protocol of MySQL")
        .with_hint("check the port: it is usually 3306, while 33060 is that of the X protocol")
}

/// Returns the error for a procedure that returns several tables.
pub(super) fn different_results() -> Error {
    Error::invalid("sql.statement", "the procedure has run, but returns results with different columns")
        .with_hint("let it return one result, or the same columns in each")
}

/// Returns whether the statement is valid, but only as text.
pub(super) fn is_unpreparable(error: &sqlx::Error) -> bool {
    server_error(error).is_some_and(|server| server.number() == CANNOT_BE_PREPARED)
}

pub(super) fn server_error(error: &sqlx::Error) -> Option<&MySqlDatabaseError> {
    error.as_database_error().and_then(|error| error.try_downcast_ref())
}

fn refused_login(server: &MySqlDatabaseError) -> Error {
    let message = message(server);
    match server.number() {
        // The password is wrong or expired, the account is locked, or the client's host is not allowed.
        1044 | 1045 | 1130 | 1698 | 1820 | 1862 | 3118 | 4151 => unavailable("sql.denied", message)
            .with_hint("check the user, the password, and the hosts and databases that are granted to it"),
        1049 => unavailable("sql.missing", message).with_hint("correct the name, or create the database"),
        1298 => unavailable("sql.connect", message).with_hint(
            "load the time zone tables of the server, or set `timezone` to an offset such as +02:00",
        ),
        3159 => unavailable("sql.tls", message).with_hint("remove `ssl-mode=disabled`"),
        _ => unavailable("sql.connect", message).with_hint("read the server's log"),
    }
}

fn translate(server: &MySqlDatabaseError) -> Error {
    let message = message(server);
    let class = server.code().and_then(|sqlstate| sqlstate.get(..2)).unwrap_or_default();
    match (server.number(), class) {
        // A lock wait has timed out, a deadlock or a conflict has rolled back, or `NOWAIT` has found a lock.
        (1020 | 1205 | 1213 | 3101 | 3572, _) => error::busy(message),
        // The statement was killed, or has exceeded the server's limit on time.
        (1317 | 1969 | 3024, _) => Error::new(ErrorKind::Timeout, "sql.timeout", message),
        // The table has changed since the statement was prepared.
        (1412 | 1615, _) => unavailable("sql.stale", message).with_retry(Retry::Now),
        // The server runs with an option that forbids the statement.
        (1290, _) if !message.contains("read-only") && !message.contains("read_only") => {
            error::denied("sql.denied", message)
        }
        (1290 | 1792 | 1836 | 1874, _) => unavailable("sql.read_only", message).with_hint(
            "the server is a replica or set to read-only; check that the address points to the primary",
        ),
        // The user lacks a privilege for a database, a table or a routine, or its password has expired.
        (1044 | 1142 | 1370 | 1820, _) => {
            unavailable("sql.denied", message).with_hint("check the grants and the password of the user")
        }
        (1045 | 1143 | 1227, _) => error::denied("sql.denied", message),
        // The driver never offers local files, so no statement and no server can read one.
        (1148 | 3948 | 4166, _) => error::denied("sql.denied", message).with_hint(
            "`LOAD DATA LOCAL` is not supported: read the file with a node, and use SQLBulkUpsert",
        ),
        // A column is ambiguous, which has the SQLSTATE of a constraint.
        (1052, _) => Error::invalid("sql.statement", message),
        // A column has no default, or a `CHECK` has failed.
        (1364 | 3819, _) | (_, "23") => error::constraint(message),
        (1046 | 1049 | 1051 | 1109 | 1305 | UNKNOWN_COLUMN | UNKNOWN_TABLE, _) => {
            Error::missing("sql.missing", message)
        }
        (SYNTAX_ERROR | 1149, _) => Error::invalid("sql.syntax", message),
        // A value would be cut, or does not exist in the character set of its column.
        (1265 | 1300 | 1366 | 1525 | 3854 | 3988, _) | (_, "21" | "22") => {
            Error::invalid("sql.value", message)
        }
        // A fixed limit on columns, rows, packets or placeholders, so a retry cannot succeed.
        (1117 | 1118 | 1153 | 1301 | 1390, _) => {
            Error::new(ErrorKind::Limit, "sql.limit", message).with_retry(Retry::Never)
        }
        // The server is out of disk, memory, threads, locks or prepared statements, or the user has reached a quota.
        (1021 | 1037 | 1041 | 1114 | 1135 | 1206 | 1226 | 1461 | 1637, _) => {
            Error::new(ErrorKind::Limit, "sql.limit", message).with_hint("free resources on the server")
        }
        // A file or a table of the server is unreadable, its log has failed, or its cluster is not ready.
        (
            3 | 144 | 145 | 1016 | 1024 | 1026 | 1030 | 1034 | 1036 | 1047 | 1194 | 1195 | 1598 | 1712 | 1932
            | 3100,
            _,
        ) => unavailable("sql.server", message).with_hint("read the server's log"),
        // The session was killed or closed, or a commit has failed. Proxies report a lost server with 2006 and 2013.
        (1180 | 1927 | 2006 | 2013 | 4031 | 9001, _) | (_, "08") => unavailable("sql.io", message),
        _ => Error::invalid("sql.statement", message),
    }
}

fn message(server: &MySqlDatabaseError) -> String {
    format!("{} ({})", server.message(), server.number())
}

fn unavailable(code: &'static str, message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, code, message)
}

/// Returns the 1-based character in `sql` that `near 'FRM t' at line 2` refers to. The server quotes the rest of the
/// statement, or the start of a long rest.
fn syntax_position(message: &str, sql: &str) -> Option<usize> {
    let (rest, line) = message.split_once(" near '")?.1.rsplit_once("' at line ")?;
    let offset = match sql.trim_end().trim_end_matches(';').strip_suffix(rest) {
        Some(before) => before.len(),
        None => {
            let earlier_lines = sql.split_inclusive('\n').take(line.parse::<usize>().ok()?.checked_sub(1)?);
            let start: usize = earlier_lines.map(str::len).sum();
            start + sql[start..].find(rest.trim_end_matches("..."))?
        }
    };
    Some(sql[..offset].chars().count() + 1)
}

/// Returns the last part of the first name in `message`: `t` in `Table 'shop.t' doesn't exist`.
fn quoted_name(message: &str) -> Option<&str> {
    message.split('\'').nth(1)?.rsplit('.').next()
}
