//! Chooses the HTTP status of a run that failed or was cancelled.

use axum::http::StatusCode;
use kailash_core::Error;
use kailash_host_base::config::FailedRunStatus;
use kailash_runtime::NodeError;

/// The code with which a workflow states that the caller's input was at fault.
const INPUT_REJECTED: &str = "input.rejected";

/// Returns the status of a run that ended with `error`, and in which the nodes `failures` failed.
pub(crate) fn failure_status(setting: FailedRunStatus, error: &Error, failures: &[NodeError]) -> StatusCode {
    if error.code() == INPUT_REJECTED {
        return StatusCode::UNPROCESSABLE_ENTITY;
    }
    let by_kind =
        StatusCode::from_u16(error.kind().http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let is_from_node = failures.iter().any(|failure| failure.error.code() == error.code());
    match setting {
        // The timeout of the run (504) and an unavailable journal (503) are accurate statements about the host.
        FailedRunStatus::ServerError if by_kind.is_server_error() && !is_from_node => by_kind,
        FailedRunStatus::ServerError => StatusCode::INTERNAL_SERVER_ERROR,
        _ => by_kind,
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::ErrorKind;

    use super::*;

    /// Returns the statuses under `by_kind` and under `500`.
    fn statuses(error: &Error, failures: &[NodeError]) -> [u16; 2] {
        [FailedRunStatus::ByKind, FailedRunStatus::ServerError]
            .map(|setting| failure_status(setting, error, failures).as_u16())
    }

    fn failure(error: &Error) -> [NodeError; 1] {
        [NodeError { node: "n".into(), error: error.clone() }]
    }

    #[test]
    fn node_failure_of_any_kind_is_a_500_unless_it_rejects_the_input() {
        use ErrorKind::{Cancelled, Conflict, Denied, Invalid, Limit, Missing, Timeout, Unavailable};
        for kind in [Invalid, Missing, Denied, Unavailable, Timeout, Cancelled, Limit, Conflict] {
            let error = Error::new(kind, "test.failed", "it failed");
            assert_eq!(statuses(&error, &failure(&error)), [kind.http_status(), 500], "{kind}");
        }
        let rejected = Error::reject("the order is empty");
        assert_eq!(statuses(&rejected, &failure(&rejected)), [422, 422]);
    }

    #[test]
    fn failure_of_the_run_itself_keeps_only_a_5xx_status() {
        let earlier = failure(&Error::reject("the order is empty"));
        for (kind, expected) in [
            (ErrorKind::Timeout, [504, 504]),
            (ErrorKind::Unavailable, [503, 503]),
            (ErrorKind::Cancelled, [499, 500]),
            (ErrorKind::Limit, [429, 500]),
        ] {
            let error = Error::new(kind, "test.run", "it ended");
            assert_eq!([statuses(&error, &[]), statuses(&error, &earlier)], [expected; 2], "{kind}");
        }
    }
}
