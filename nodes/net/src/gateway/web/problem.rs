//! Renders errors as problem details (RFC 9457).

use axum::{
    http::{
        HeaderValue, StatusCode,
        header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE},
    },
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Retry};
use serde_json::json;

/// An error with the HTTP status of its response.
pub(crate) struct HttpProblem {
    status: StatusCode,
    error: Error,
}

impl HttpProblem {
    /// Overrides the status, for cases where the error kind is not specific enough.
    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }
}

impl From<Error> for HttpProblem {
    fn from(error: Error) -> Self {
        let status = StatusCode::from_u16(error.kind().http_status());
        Self { status: status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), error }
    }
}

impl IntoResponse for HttpProblem {
    fn into_response(self) -> Response {
        let Self { status, error } = self;
        let body = json!({
            "type": format!("urn:kailash:error:{}", error.code()),
            "status": status.as_u16(),
            "code": error.code(),
            "detail": error.message(),
            "hint": error.hint(),
        });
        let content_type = [(CONTENT_TYPE, "application/problem+json")];
        let mut response = (status, content_type, body.to_string()).into_response();
        let headers = response.headers_mut();
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let (StatusCode::SERVICE_UNAVAILABLE, Retry::After(wait)) = (status, error.retry()) {
            headers.insert(RETRY_AFTER, HeaderValue::from(wait.as_secs().max(1)));
        }
        response
    }
}
