//! Parses GraphQL responses, which can contain errors under any status (GraphQL over HTTP; GraphQL, October 2021, 7.1).

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    node::{Context, Outputs},
};
use reqwest::Url;

use super::node::Out;
use crate::http::{ResponseFormat, error::redacted_url, response::BufferedResponse};

/// The maximum number of GraphQL errors in one error message.
const MAX_REPORTED_ERRORS: usize = 5;
/// The maximum number of characters shown from each GraphQL error.
const MAX_MESSAGE_CHARS: usize = 200;

/// A parsed GraphQL response.
pub(super) struct GraphQlReply {
    pub(super) data: Value,
    pub(super) errors: Vec<Value>,
    pub(super) extensions: Value,
    /// Whether the status is 2xx and there is no error.
    pub(super) success: bool,
    /// The HTTP status.
    pub(super) status: u16,
    /// The duration of the last attempt.
    pub(super) elapsed: Duration,
    url: Url,
}

impl GraphQlReply {
    /// Parses a response. `idempotent` is whether the request is safe to repeat.
    ///
    /// # Errors
    /// Code `http.status` for an HTTP failure without GraphQL errors; kind `Invalid`, code `graphql.answer`, for any
    /// other response that is not GraphQL.
    pub(super) fn parse(response: &BufferedResponse, idempotent: bool, cx: &Context) -> Result<Self> {
        let content = response.content(ResponseFormat::Json);
        let is_success = response.status.is_success();
        let reply = content.ok().filter(|reply| {
            let has_errors =
                reply.get("errors").and_then(Value::as_list).is_some_and(|errors| !errors.is_empty());
            has_errors || is_success && reply.get("data").is_some()
        });
        let Some(reply) = reply else {
            if !is_success {
                return Err(response.status_error(idempotent, cx));
            }
            let message = "the response has neither `data` nor `errors`";
            return Err(Error::invalid("graphql.answer", message)
                .with_hint("check that `endpoint` is the URL of a GraphQL service")
                .at(redacted_url(&response.url)));
        };
        let part = |name: &str| reply.get(name).cloned().unwrap_or_default();
        let errors = part("errors").into_list().unwrap_or_default();
        let success = is_success && errors.is_empty();
        Ok(Self {
            data: part("data"),
            errors,
            extensions: part("extensions"),
            success,
            status: response.status.as_u16(),
            elapsed: response.elapsed,
            url: response.url.clone(),
        })
    }

    /// Combines the GraphQL errors into one error. `idempotent` is whether the request is safe to repeat.
    pub(super) fn to_error(&self, idempotent: bool) -> Option<Error> {
        let first = self.errors.first()?;
        let descriptions: Vec<String> = self.errors.iter().take(MAX_REPORTED_ERRORS).map(describe).collect();
        let more = self.errors.len().saturating_sub(MAX_REPORTED_ERRORS);
        let more = if more > 0 { format!("; and {more} more") } else { String::new() };
        let code =
            first.get("extensions").and_then(|extensions| extensions.get("code")).and_then(Value::as_str);
        let (kind, is_transient) = classify(code.unwrap_or_default());
        let retry = if is_transient && idempotent { Retry::After(Duration::ZERO) } else { Retry::Never };
        let message = format!("the service returned errors: {}{more}", descriptions.join("; "));
        Some(Error::new(kind, "graphql.errors", message).with_retry(retry).at(redacted_url(&self.url)))
    }

    /// Converts the response to the outputs of the node.
    pub(super) fn into_outputs(self) -> Outputs {
        let mut outputs = Outputs::none(Out::METADATA);
        outputs.set(Out::DATA, self.data);
        outputs.set(Out::ERRORS, Value::list(self.errors));
        outputs.set(Out::EXTENSIONS, self.extensions);
        outputs.set(Out::SUCCESS, self.success);
        outputs
    }
}

/// Maps a conventional error code to its error kind and to whether the failure is transient.
fn classify(code: &str) -> (ErrorKind, bool) {
    match code {
        "UNAUTHENTICATED" | "FORBIDDEN" => (ErrorKind::Denied, false),
        "NOT_FOUND" => (ErrorKind::Missing, false),
        "BAD_USER_INPUT" | "GRAPHQL_PARSE_FAILED" | "GRAPHQL_VALIDATION_FAILED" => {
            (ErrorKind::Invalid, false)
        }
        "RATE_LIMITED" | "THROTTLED" => (ErrorKind::Limit, true),
        "INTERNAL_SERVER_ERROR" | "SERVICE_UNAVAILABLE" => (ErrorKind::Unavailable, true),
        _ => (ErrorKind::Node, false),
    }
}

/// Formats an error as its path and message.
fn describe(error: &Value) -> String {
    let message = error.get("message").and_then(Value::as_str).unwrap_or("no message");
    let message: String = message.chars().filter(|c| !c.is_control()).take(MAX_MESSAGE_CHARS).collect();
    let path = error.get("path").and_then(Value::as_list).unwrap_or_default();
    let path: Vec<String> = path
        .iter()
        .map(|segment| {
            segment
                .as_str()
                .map_or_else(|| segment.as_i64().map_or_else(String::new, |n| n.to_string()), str::to_owned)
        })
        .collect();
    if path.is_empty() { message } else { format!("{}: {message}", path.join(".")) }
}
