//! The problem details of the API, which add a title, the kind, retry advice, the place and issues.

use std::time::Duration;

use axum::{
    Extension,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{
    Error, ErrorKind, Retry,
    validate::{Issue, Issues},
};
use kailash_host_runs::runs::SubmitError;
use kailash_nodes_kit::server::problem::HttpProblem;
use kailash_runtime::RunError;
use serde_json::{Value as Json, json};

/// The longest text of a member, in bytes. Messages quote names and values of the request.
const MAX_TEXT_BYTES: usize = 8000;

/// An error response.
#[derive(Clone, Debug)]
pub(crate) struct Problem(HttpProblem);

impl Problem {
    /// Overrides the status, for cases in which the error kind is not specific enough.
    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self(self.0.with_status(status))
    }

    /// Creates the problem for a limit that is temporarily reached. The client may retry in a second.
    /// `setting` raises the limit, unless it is fixed.
    pub(crate) fn busy(code: &'static str, message: impl Into<String>, setting: Option<&str>) -> Self {
        let error =
            Error::new(ErrorKind::Limit, code, message).with_retry(Retry::After(Duration::from_secs(1)));
        Self::from(match setting {
            Some(setting) => error.with_hint(format!("try again, or raise `{setting}`")),
            None => error.with_fixed_limit("try again"),
        })
    }

    /// Returns the body as JSON.
    pub(crate) fn into_json(self) -> Json {
        self.0.body
    }

    /// Returns the member `name` of the body; empty unless it is text.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.body[name].as_str().unwrap_or_default()
    }

    /// Adds a member to the body.
    pub(crate) fn with(mut self, name: &str, value: impl Into<Json>) -> Self {
        self.0.body[name] = value.into();
        self
    }

    fn without(mut self, name: &str) -> Self {
        if let Json::Object(body) = &mut self.0.body {
            body.remove(name);
        }
        self
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self::from(&error)
    }
}

impl From<&Error> for Problem {
    fn from(error: &Error) -> Self {
        let mut problem = Self(error.clone().into())
            .with("title", title(error.kind()))
            .with("detail", shorten(error.message()))
            .with("kind", error.kind().as_str())
            .with("retry", error.retry().as_str());
        for (name, text) in [("place", error.place()), ("hint", error.hint())] {
            problem = match text {
                Some(text) => problem.with(name, shorten(text)),
                None => problem.without(name),
            };
        }
        problem
    }
}

impl From<Issues> for Problem {
    fn from(mut issues: Issues) -> Self {
        if issues.0.len() > Issues::ENOUGH {
            issues.0.sort_by_key(|issue| !issue.is_error());
            issues.0.truncate(Issues::ENOUGH);
        }
        let details: Vec<Json> = issues.0.iter().map(issue_json).collect();
        let missing = issues.kind() == ErrorKind::Missing;
        let problem = Self::from(Error::from(issues)).with("issues", details);
        // The document refers to something that does not exist, but the path is valid: 422, not 404.
        if missing { problem.with_status(StatusCode::UNPROCESSABLE_ENTITY) } else { problem }
    }
}

impl From<SubmitError> for Problem {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::Run(error) => error.into(),
            SubmitError::Host(error) => error.into(),
        }
    }
}

impl From<RunError> for Problem {
    fn from(error: RunError) -> Self {
        match error {
            RunError::Refused(issues) => issues.into(),
            RunError::Lost { error, .. } => error.into(),
            RunError::Unfinished(unfinished) => unfinished.error.into(),
            suspended @ RunError::Suspended { .. } => Error::internal(suspended.to_string()).into(),
        }
    }
}

fn issue_json(issue: &Issue) -> Json {
    json!({
        "code": issue.code, "message": shorten(&issue.message), "node": issue.node,
        "place": issue.place.as_deref().map(shorten), "hint": issue.hint.as_deref().map(shorten),
        "severity": if issue.is_error() { "error" } else { "warning" },
    })
}

fn shorten(text: &str) -> Json {
    if text.len() <= MAX_TEXT_BYTES {
        return text.into();
    }
    format!("{}...", &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]).into()
}

/// Removes the hint of a 404 that suggests another name, for a caller who may not see all names.
pub(crate) fn without_suggestion(mut response: Response) -> Response {
    match response.extensions_mut().remove::<Problem>() {
        Some(problem) if problem.text("hint").starts_with("did you mean") => {
            problem.without("hint").into_response()
        }
        _ => response,
    }
}

fn title(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::Invalid => "the request is invalid",
        ErrorKind::Missing => "a named resource does not exist",
        ErrorKind::Denied => "permission denied",
        ErrorKind::Unavailable => "a required service is unavailable",
        ErrorKind::Timeout => "the operation timed out",
        ErrorKind::Cancelled => "the operation was cancelled",
        ErrorKind::Limit => "a limit was reached",
        ErrorKind::Conflict => "conflict with an earlier request or another writer",
        ErrorKind::Node => "a node failed",
        ErrorKind::Internal => "internal server error",
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let not_found = (self.0.status == StatusCode::NOT_FOUND).then(|| Extension(self.clone()));
        (not_found, self.0).into_response()
    }
}
