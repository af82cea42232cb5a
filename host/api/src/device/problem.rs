//! Error responses that clients of FlowMason can read.

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{ErrorKind, Retry};

use crate::problem::Problem;

/// A problem that repeats its `detail` as `error`, and has the status 400 for a malformed body.
pub(crate) struct DeviceProblem(Problem);

impl<P: Into<Problem>> From<P> for DeviceProblem {
    fn from(problem: P) -> Self {
        Self(problem.into())
    }
}

impl IntoResponse for DeviceProblem {
    fn into_response(self) -> Response {
        let Self(problem) = self;
        let is_size = problem.text("kind") == ErrorKind::Limit.as_str()
            && problem.text("retry") == Retry::Never.as_str();
        let problem = match problem.text("code") {
            "http.json" => problem.with_status(StatusCode::BAD_REQUEST),
            // The kind alone would give 429, which clients retry.
            _ if is_size => problem.with_status(StatusCode::PAYLOAD_TOO_LARGE),
            _ => problem,
        };
        let detail = problem.text("detail").to_owned();
        problem.with("error", detail).into_response()
    }
}

/// Describes the status 400.
pub(super) const MALFORMED: &str = "The request body is no valid JSON, or has an unknown or wrong member.";
