//! Converts database failures to Kailash errors.
//!
//! No message contains a connection string. A parameter appears only if the database's own message quotes it.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Result, Retry, Text};
use kailash_nodes_kit::policy::database::invalid_address;

/// A failed operation on a connection.
pub(crate) struct SqlFailure {
    /// The error to report.
    pub(crate) error: Error,
    /// Whether the connection is still usable.
    pub(crate) usable: bool,
    /// Whether a cached prepared statement may be out of date. In that case the statement had no effect.
    pub(crate) stale: bool,
    /// The SQLSTATE, if a PostgreSQL server reported one.
    pub(crate) sqlstate: Option<Text>,
}

impl SqlFailure {
    /// Whether the server temporarily rejects writes, as a former primary does after a failover.
    pub(crate) fn is_from_read_only_server(&self) -> bool {
        (self.error.kind(), self.error.code()) == (ErrorKind::Unavailable, "sql.read_only")
    }

    /// Converts it for a node with `read_only`, where a rejected write is the statement's fault, not the server's.
    pub(crate) fn for_read_only_node(self) -> Self {
        if !self.is_from_read_only_server() {
            return self;
        }
        Self { error: denied("sql.read_only", self.error.message().to_owned()), ..self }
    }
}

/// The result of an operation on a connection.
pub(crate) type SqlResult<T> = Result<T, SqlFailure>;

impl From<Error> for SqlFailure {
    fn from(error: Error) -> Self {
        Self { error, usable: false, stale: false, sqlstate: None }
    }
}

/// Converts an error from opening a connection. `database` translates the errors that the database reports.
pub(crate) fn from_connect(
    error: sqlx::Error,
    database: impl FnOnce(&sqlx::Error) -> Option<Error>,
) -> Error {
    if let Some(translated) = database(&error) {
        return translated;
    }
    match error {
        sqlx::Error::Tls(cause) => {
            Error::new(ErrorKind::Unavailable, "sql.tls", format!("TLS connection failed: {cause}"))
                .with_retry(Retry::Never)
                .with_hint("check that the server's certificate is valid and its CA is trusted")
        }
        sqlx::Error::Configuration(_) => invalid_address(),
        other => {
            Error::new(ErrorKind::Unavailable, "sql.connect", format!("cannot connect: {}", cause(&other)))
        }
    }
}

/// Makes a refused login temporary. It concerns every item, so a flow must keep them until the login is repaired.
pub(crate) fn login_fault(error: Error) -> Error {
    if !matches!(error.code(), "sql.denied" | "sql.missing" | "sql.tls") {
        return error;
    }

    let hint =
        error.hint().unwrap_or("check the user, the password and the database in the connection string");
    Error::new(ErrorKind::Unavailable, error.code().to_owned(), error.message()).with_hint(hint)
}

/// Converts an I/O error or an error of the driver itself.
pub(crate) fn from_driver(error: &sqlx::Error) -> Error {
    match error {
        sqlx::Error::Protocol(_)
        | sqlx::Error::Encode(_)
        | sqlx::Error::Decode(_)
        | sqlx::Error::ColumnDecode { .. }
        | sqlx::Error::TypeNotFound { .. }
        | sqlx::Error::InvalidArgument(_) => {
            Error::invalid("sql.driver", format!("the database driver failed: {error}"))
        }
        _ => {
            Error::new(ErrorKind::Unavailable, "sql.io", format!("the connection was lost: {}", cause(error)))
        }
    }
}

fn cause(error: &sqlx::Error) -> String {
    match error {
        sqlx::Error::Io(cause) => cause.to_string(),
        other => other.to_string(),
    }
}

/// Returns the error for a connection timeout: the server does not respond, or all connections are in use.
pub(crate) fn connect_timeout(limit: Duration, busy: bool) -> Error {
    let message = if busy {
        format!("no connection of the pool became free within {limit:?}")
    } else {
        format!("no connection within {limit:?}")
    };
    let error = Error::new(ErrorKind::Unavailable, "sql.connect", message);
    if busy { error.with_hint("raise `pool_size` or `timeout_s`") } else { error }
}

/// Returns the error for a statement timeout.
pub(crate) fn timeout(limit: Duration) -> Error {
    Error::new(ErrorKind::Timeout, "sql.timeout", format!("the database did not respond within {limit:?}"))
        .with_hint("raise `timeout_s`, or make the query faster")
}

/// Disables the retry of an I/O error or timeout, because the write may have been applied.
pub(crate) fn in_doubt(error: Error) -> Error {
    match error.code() {
        "sql.io" | "sql.timeout" => {
            let doubt = "the write may have been applied; a node with `read_only` or `on_conflict: update` is safe to retry";
            let hint = error.hint().map_or_else(|| doubt.to_owned(), |hint| format!("{doubt}; {hint}"));
            error.with_retry(Retry::Never).with_hint(hint)
        }
        _ => error,
    }
}

/// Annotates an error from reading a result. If the statement also changes rows, those changes may have been applied.
pub(crate) fn result_error(error: Error, may_change: bool) -> Error {
    if !may_change {
        return error;
    }
    let message = format!("{}; the changes of the statement may have been applied", error.message());
    let mut annotated = Error::new(error.kind(), error.code().to_owned(), message).with_retry(Retry::Never);
    if let Some(location) = error.place() {
        annotated = annotated.at(location);
    }
    match error.hint() {
        Some(hint) => annotated.with_hint(hint),
        None => annotated,
    }
}

/// Returns the error for a conflict with another transaction. Nothing was changed.
pub(crate) fn busy(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "sql.busy", message)
}

/// Returns the error for a constraint violation.
pub(crate) fn constraint(message: String) -> Error {
    Error::new(ErrorKind::Conflict, "sql.constraint", message)
}

/// Returns the error for an operation that the database user or a read-only node may not perform.
pub(crate) fn denied(code: &'static str, message: String) -> Error {
    Error::new(ErrorKind::Denied, code, message)
}
