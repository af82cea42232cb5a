//! Error responses as problem details (RFC 9457). The status derives from the kind of the error.

use std::time::Duration;

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Retry};
use serde_json::{Value as Json, json};

/// An error response.
#[derive(Clone, Debug)]
pub struct HttpProblem {
    /// The status, which the body repeats.
    pub status: StatusCode,
    retry: Retry,
    /// The JSON object of the response.
    pub body: Json,
}

impl HttpProblem {
    /// Overrides the status, for cases in which the error kind is not specific enough.
    pub fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self.body["status"] = status.as_u16().into();
        self
    }
}

impl From<Error> for HttpProblem {
    fn from(error: Error) -> Self {
        let status = StatusCode::from_u16(error.kind().http_status());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = json!({
            "type": format!("urn:kailash:error:{}", error.code()),
            "status": status.as_u16(),
            "code": error.code(),
            "detail": error.message(),
            "hint": error.hint(),
        });
        Self { status, retry: error.retry(), body }
    }
}

impl IntoResponse for HttpProblem {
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
