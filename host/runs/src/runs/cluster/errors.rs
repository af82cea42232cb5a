//! The errors of runs whose journal is in the cluster.

use std::time::Duration;

use kailash_core::{Error, ErrorKind, Retry, RunId, Text, exec::TAKEN_OVER};

/// The error code for a journal write without a quorum.
pub(in crate::runs) const NO_QUORUM: &str = "journal.no_quorum";

/// Builds the error for a journal write without a quorum.
pub(super) fn no_quorum() -> Error {
    let message = "cannot journal the run: no majority of the cluster is reachable";
    Error::new(ErrorKind::Unavailable, NO_QUORUM, message).with_retry(Retry::After(Duration::from_secs(1)))
}

/// Builds the error for a request that the owner of a run cannot confirm.
pub(in crate::runs) fn owner_unreachable(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "run.unreached", message)
}

/// Builds the error for a run that this host does not own any more.
pub(super) fn taken_over(message: &str) -> Error {
    Error::new(ErrorKind::Conflict, TAKEN_OVER, message).with_retry(Retry::Never)
}

/// Builds the error for an operation that only the owner `host` can perform.
pub(in crate::runs) fn owned_elsewhere(run: RunId, host: &Text) -> Error {
    Error::new(ErrorKind::Conflict, TAKEN_OVER, format!("run {run} is running on host `{host}`"))
        .with_retry(Retry::Never)
        .with_hint("send the request to that host")
}
