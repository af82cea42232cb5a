//! The errors of requests to a host, classified as transient or permanent.

use kailash_core::{Error, ErrorKind, validate::Issue};
use kailash_host_base::keys::Scope;
use reqwest::StatusCode;
use serde::Deserialize;

/// A failed request to a host.
#[derive(Clone, Debug)]
pub(crate) struct ClientError {
    pub(crate) issue: Box<Issue>,
    /// Whether a retry may succeed.
    pub(crate) transient: bool,
}

/// Problem details (RFC 9457), as a host writes them.
#[derive(Deserialize)]
struct ProblemDetails {
    code: String,
    detail: String,
    hint: Option<String>,
    retry: Option<String>,
    #[serde(default)]
    issues: Vec<ProblemIssue>,
}

#[derive(Deserialize)]
struct ProblemIssue {
    code: String,
    message: String,
    node: Option<String>,
    place: Option<String>,
    hint: Option<String>,
}

impl ProblemDetails {
    /// `detail` lists the issues without their places.
    fn message(&self) -> String {
        let describe = |ProblemIssue { code, message, node, place, hint }: &ProblemIssue| {
            let place = place.as_ref().map(|place| format!("{place}: ")).unwrap_or_default();
            let hint = hint.as_ref().map(|hint| format!("\n  hint: {hint}")).unwrap_or_default();
            let node = node.as_ref().map(|node| format!("node `{node}`: ")).unwrap_or_default();
            let code = if *code == self.code { String::new() } else { format!(" [{code}]") };
            format!("{place}{node}{message}{code}{hint}")
        };
        if self.issues.is_empty() || self.issues.iter().any(|issue| issue.place.is_none()) {
            return self.detail.clone();
        }
        self.issues.iter().map(describe).collect::<Vec<_>>().join("\n")
    }
}

impl ClientError {
    /// Creates an error from `issue`.
    pub(crate) fn new(issue: Issue, transient: bool) -> Self {
        Self { issue: Box::new(issue), transient }
    }

    /// Creates the error for a host that cannot be reached at `url`.
    pub(crate) fn unreachable(url: &str, error: &reqwest::Error) -> Self {
        let cause = error.root_cause_text();
        let issue = Issue::error("host.unreachable", format!("cannot reach a host at {url}: {cause}"));

        let mut hint =
            "check that `kailash serve` is running there, or select another host with `--url`".to_owned();
        if !error.is_connect() {
            hint.push_str(". The request may have arrived, and taken effect");
        }
        Self::new(issue.hint(hint), true)
    }

    /// Creates the error for a lost connection.
    pub(crate) fn disconnected(message: &str) -> Self {
        Self::new(Issue::error("host.gone", message), true)
    }

    /// Creates the error for a server that does not respond like a Kailash host.
    pub(crate) fn not_a_host(url: &str, reason: &str) -> Self {
        let issue =
            Issue::error("host.stranger", format!("the server at {url} is not a Kailash host: {reason}"));
        Self::new(issue.hint("select the host with `--url`"), false)
    }

    /// Creates the error for a response with the error `status` and `body`.
    pub(crate) fn from_response(url: &str, status: StatusCode, body: &[u8]) -> Self {
        let transient = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        let Ok(problem) = serde_json::from_slice::<ProblemDetails>(body) else {
            return Self { transient, ..Self::not_a_host(url, &format!("it responded with {status}")) };
        };
        // The run may be on a member of the cluster that is restarting.
        let is_out_of_reach = problem.code == "run.unknown" && problem.retry.as_deref() == Some("after");
        let message = problem.message();
        let hint = match status {
            StatusCode::UNAUTHORIZED => Some(
                "set KAILASH_URL and KAILASH_KEY, or pass `--key env:NAME` or `--key file:PATH`; `kailash keys add` creates a key"
                    .into(),
            ),
            StatusCode::FORBIDDEN if problem.code == "key.scope" => Some(scope_hint(&problem.detail)),
            _ => problem.hint,
        };
        let issue = Issue::error(&problem.code, message);
        Self::new(hint.into_iter().fold(issue, Issue::hint), transient || is_out_of_reach)
    }

    /// Converts the error to an issue, whose kind is `Unavailable` if the error is transient.
    pub(super) fn into_issue(self) -> Issue {
        let kind = if self.transient { ErrorKind::Unavailable } else { self.issue.kind };
        Issue { kind, ..*self.issue }
    }
}

/// Returns the hint for a `key.scope` problem. The host names the missing scope only in `detail`, in backticks.
fn scope_hint(detail: &str) -> String {
    match detail.split('`').find_map(|word| word.parse().ok()).map(Scope::as_str) {
        Some(scope) => {
            format!("use a key with the scope `{scope}`: `kailash keys add NAME --scopes {scope}`")
        }
        None => "use a key with the required scope: `kailash keys add NAME --scopes SCOPES`".to_owned(),
    }
}

impl From<Error> for ClientError {
    fn from(error: Error) -> Self {
        Self::new(Issue::from_error(&error), false)
    }
}

/// Describes an error of the HTTP client.
trait ErrorText {
    /// Returns the text of the root cause, which is more specific than the error itself and omits the URL.
    fn root_cause_text(&self) -> String;
}

impl ErrorText for reqwest::Error {
    fn root_cause_text(&self) -> String {
        let mut root: &dyn std::error::Error = self;
        while let Some(cause) = root.source() {
            root = cause;
        }
        let text = root.to_string();
        if self.is_timeout() { "the request timed out".to_owned() } else { text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "http://127.0.0.1:8470";

    #[test]
    fn problem_keeps_its_code_and_key_errors_get_a_cli_hint() {
        let body = br#"{"code":"key.none","detail":"this route requires an API key","hint":"send a header"}"#;
        let error = ClientError::from_response(URL, StatusCode::UNAUTHORIZED, body);
        assert_eq!((error.issue.code.as_str(), error.transient), ("key.none", false));
        assert!(error.issue.hint.unwrap().contains("--key env:NAME"));
    }

    #[test]
    fn scope_hint_names_the_missing_scope() {
        let hint = |detail: &str| {
            let body = serde_json::json!({ "code": "key.scope", "detail": detail }).to_string();
            ClientError::from_response(URL, StatusCode::FORBIDDEN, body.as_bytes()).issue.hint.unwrap()
        };
        for scope in ["read", "execute", "manage"] {
            let hint = hint(&format!("the API key lacks the scope `{scope}`"));
            assert!(hint.ends_with(&format!("--scopes {scope}`")), "{hint}");
        }
        assert!(hint("the API key lacks the scope `audit`").contains("--scopes SCOPES"));
    }

    #[test]
    fn overload_and_server_errors_are_transient_and_a_foreign_server_is_not() {
        let body = br#"{"code":"http.requests","detail":"too many concurrent requests"}"#;
        assert!(ClientError::from_response(URL, StatusCode::TOO_MANY_REQUESTS, body).transient);
        let error = ClientError::from_response(URL, StatusCode::NOT_FOUND, b"<html>");
        assert_eq!((error.issue.code.as_str(), error.transient), ("host.stranger", false));
        assert!(
            ClientError::from_response(URL, StatusCode::BAD_GATEWAY, b"<html>").transient,
            "a proxy in front of the host"
        );
    }
}
