//! Error responses as problem details (RFC 9457). The status derives from the kind of the error.

use std::time::Duration;

use crate::host::runs::SubmitError;
use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{
    Error, ErrorKind, Retry,
    validate::{Issue, Issues},
};
use kailash_runtime::RunError;
use serde_json::{Map as JsonMap, Value as Json, json};

/// The longest text of a member, in bytes. Messages quote names and values of the request.
const MAX_TEXT_BYTES: usize = 8000;

/// An error response.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    status: StatusCode,
    retry: Retry,
    body: JsonMap<String, Json>,
}

impl Problem {
    /// Overrides the status, for cases in which the error kind is not specific enough.
    pub(super) fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self.body.insert("status".into(), status.as_u16().into());
        self
    }

    /// Creates the problem for a limit that is temporarily reached. The client may retry in a second.
    pub(super) fn busy(code: &'static str, message: impl Into<String>) -> Self {
        Error::new(ErrorKind::Limit, code, message).with_retry(Retry::After(Duration::from_secs(1))).into()
    }

    /// Returns the body as JSON.
    pub(super) fn into_json(self) -> Json {
        self.body.into()
    }

    /// Returns the member `name` of the body; empty unless it is text.
    pub(super) fn text(&self, name: &str) -> &str {
        self.body.get(name).and_then(Json::as_str).unwrap_or_default()
    }

    /// Adds a member to the body.
    pub(super) fn with(mut self, name: &str, value: impl Into<Json>) -> Self {
        self.body.insert(name.into(), value.into());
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
        let status = StatusCode::from_u16(error.kind().http_status());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = json!({
            "type": format!("urn:kailash:error:{}", error.code()),
            "title": title(error.kind()),
            "status": status.as_u16(),
            "detail": shorten(error.message()),
            "kind": error.kind().as_str(),
            "code": error.code(),
            "retry": error.retry().as_str(),
        });
        let Json::Object(mut body) = body else { unreachable!("the literal is an object") };
        for (name, text) in [("place", error.place()), ("hint", error.hint())] {
            body.extend(text.map(|text| (name.to_owned(), shorten(text))));
        }
        Self { status, retry: error.retry(), body }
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
pub(super) fn without_suggestion(mut response: Response) -> Response {
    match response.extensions_mut().remove::<Problem>() {
        Some(mut problem) if problem.text("hint").starts_with("did you mean") => {
            problem.body.remove("hint");
            problem.into_response()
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
        let content = serde_json::to_vec(&self.body).unwrap_or_default();
        let mut response = (self.status, content).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let (Retry::After(delay), StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) =
            (self.retry, self.status)
        {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(retry_after_seconds(delay)));
        }
        if self.status == StatusCode::NOT_FOUND {
            response.extensions_mut().insert(self);
        }
        response
    }
}

/// Rounds a delay up to whole seconds for `Retry-After`, with a minimum of one.
fn retry_after_seconds(delay: Duration) -> u64 {
    (delay.as_secs() + u64::from(delay.subsec_nanos() > 0)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_rounded_up_to_at_least_one_second() {
        let rounded =
            [0, 1, 1000, 1001, 59_900].map(|millis| retry_after_seconds(Duration::from_millis(millis)));
        assert_eq!(rounded, [1, 1, 1, 2, 60]);
    }
}
