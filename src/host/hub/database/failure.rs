//! Turns failures of the database into one retryable error. Devices read it, so the cause is only logged.

use std::{
    fmt::Display,
    sync::{Arc, Mutex},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Retry, locks::MutexExt};
use tokio::time::Instant;

use crate::host::metrics::HubMetrics;

pub(super) const CODE: &str = "hub.storage";

const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Every request fails while the database is down, so the log gets one line in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// `SQLITE_FULL`, and PostgreSQL's `disk_full`.
const DISK_FULL_CODES: [&str; 2] = ["13", "53100"];

const FULL: &str = "has no space left";
const FAILED: &str = "has failed";

/// Counts and logs failures. Clones share their state.
#[derive(Clone)]
pub(super) struct FailureReporter(Arc<(HubMetrics, Mutex<Option<Instant>>)>);

impl FailureReporter {
    pub(super) fn new(metrics: HubMetrics) -> Self {
        Self(Arc::new((metrics, Mutex::new(None))))
    }

    pub(super) fn metrics(&self) -> &HubMetrics {
        &self.0.0
    }

    pub(super) fn of_driver(&self, error: &sqlx::Error) -> Error {
        let code = error.as_database_error().and_then(|error| error.code());
        let state = match error {
            sqlx::Error::PoolClosed => return stopped(),
            sqlx::Error::PoolTimedOut => "is unreachable or overloaded",
            sqlx::Error::Io(_) | sqlx::Error::Tls(_) => "is unreachable",
            _ if code.is_some_and(|code| DISK_FULL_CODES.contains(&&*code)) => FULL,
            _ => FAILED,
        };
        self.report(state, error)
    }

    pub(super) fn of_file(&self, error: &Error) -> Error {
        self.report(if error.code() == "io.full" { FULL } else { FAILED }, error)
    }

    pub(super) fn of_timeout(&self, limit: Duration) -> Error {
        self.report("does not respond", &format!("a statement took more than {limit:?}"))
    }

    fn report(&self, state: &str, cause: &dyn Display) -> Error {
        self.metrics().storage_errors.inc();
        let mut logged = self.0.1.locked();
        if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            *logged = Some(Instant::now());
            tracing::error!(%cause, "the hub's database {state}");
        }
        unavailable(format!("the hub's database {state}")).with_hint("try again; the hub's log has the cause")
    }
}

/// Returns the error for a request to a hub that has stopped.
pub(in crate::host::hub) fn stopped() -> Error {
    unavailable("the hub is stopping".to_owned())
}

/// Returns the error for a stored value that cannot be decoded.
pub(in crate::host::hub) fn damaged(cause: &dyn Display) -> Error {
    tracing::error!(%cause, "the hub's database holds a damaged value");
    unavailable("the hub's database holds a damaged value".to_owned()).with_hint("restore it from a backup")
}

pub(in crate::host::hub) fn unavailable(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, CODE, message).with_retry(Retry::After(RETRY_DELAY))
}
