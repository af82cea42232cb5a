//! Turns failures of the database into one retryable error. Devices read it, so the cause is only logged.

use std::{
    fmt::Display,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Retry, locks::MutexExt};
use tokio::time::Instant;

use crate::hub::HubMetrics;

pub(super) const CODE: &str = "hub.storage";

const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Every request fails while the database is down, so the log gets one line in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// How `SQLITE_FULL` and PostgreSQL's `disk_full` appear in a message. They share their code with other limits.
const DISK_FULL_MARKS: [&str; 2] = ["disk is full", "(53100)"];

const FULL: &str = "has no space left";
const FAILED: &str = "has failed";

/// Counts and logs failures. Clones share their state.
#[derive(Clone)]
pub(super) struct FailureReporter {
    pub(super) metrics: Arc<HubMetrics>,
    logged_at: Arc<Mutex<Option<Instant>>>,
    is_sqlite: bool,
}

impl FailureReporter {
    pub(super) fn new(metrics: Arc<HubMetrics>, is_sqlite: bool) -> Self {
        Self { metrics, logged_at: Arc::default(), is_sqlite }
    }

    /// Logs only the message of `error`, because its hint is about the options of a node.
    pub(super) fn of_sql(&self, error: &Error) -> Error {
        let state = match error.code() {
            "sql.connect" if error.retry() != Retry::Never => "is unreachable or overloaded",
            "sql.io" | "sql.tls" if !self.is_sqlite => "is unreachable",
            "sql.timeout" => "does not respond",
            _ => return self.of_message(error.message()),
        };
        self.report(state, &error.message())
    }

    pub(super) fn of_message(&self, message: &str) -> Error {
        let is_full = DISK_FULL_MARKS.iter().any(|mark| message.contains(mark));
        self.report(if is_full { FULL } else { FAILED }, &message)
    }

    pub(super) fn of_file(&self, error: &Error) -> Error {
        self.report(if error.code() == "io.full" { FULL } else { FAILED }, error)
    }

    fn report(&self, state: &str, cause: &dyn Display) -> Error {
        self.metrics.storage_errors.inc();
        let mut logged = self.logged_at.locked();
        if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            *logged = Some(Instant::now());
            tracing::error!(target: "kailash::host::hub::database::failure", %cause, "the hub's database {state}");
        }
        unavailable(format!("the hub's database {state}")).with_hint("try again; the hub's log has the cause")
    }
}

/// Returns the error for a request to a hub that has stopped.
pub(in crate::hub) fn stopped() -> Error {
    unavailable("the hub is stopping".to_owned())
}

/// Returns the error for a stored value that cannot be decoded.
pub(in crate::hub) fn damaged(cause: &dyn Display) -> Error {
    tracing::error!(
        target: "kailash::host::hub::database::failure",
        %cause,
        "the hub's database holds a damaged value"
    );
    unavailable("the hub's database holds a damaged value".to_owned()).with_hint("restore it from a backup")
}

pub(in crate::hub) fn unavailable(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, CODE, message).with_retry(Retry::After(RETRY_DELAY))
}
