//! Maps HTTP failures to Kailash errors. No message contains a query, a header value or the user info of a URL.

use std::{error::Error as StdError, time::Duration};

use kailash_core::{Error, ErrorKind, Retry};
use kailash_nodes_kit::client_certificate::refusal_hint;
use reqwest::{StatusCode, Url, header::HeaderMap};

/// Formats `url` without the parts that may contain secrets.
pub fn redacted_url(url: &Url) -> String {
    let port = url.port().map_or_else(String::new, |port| format!(":{port}"));
    let host = url.host_str().unwrap_or_default();
    // The path of Slack's webhooks is their password.
    let path = if host == "hooks.slack.com" { "/***" } else { url.path() };
    format!("{}://{host}{port}{path}", url.scheme())
}

/// Converts the `error` of a request to `url`. `idempotent` is whether the request is safe to repeat.
pub fn from_reqwest(error: reqwest::Error, url: &Url, idempotent: bool) -> Error {
    if let Some(violation) = super::policy_client::policy_error(&error) {
        return violation.at(redacted_url(url));
    }
    let cause = root_cause(&error);
    let location = redacted_url(url);
    let mapped = if error.is_timeout() {
        return timeout(url, None, idempotent);
    } else if is_tls(&cause) {
        Error::new(ErrorKind::Unavailable, "http.tls", format!("TLS connection failed: {cause}"))
            .with_retry(Retry::Never)
            .with_hint(refusal_hint(&cause).unwrap_or(
                "check that the certificate is valid for this name; a self-signed one is trusted if `ca_file` \
                 or the variable SSL_CERT_FILE names it",
            ))
    } else if error.is_connect() {
        Error::new(ErrorKind::Unavailable, "http.connect", format!("cannot connect: {cause}"))
    } else if error.is_builder() || error.is_request() && cause.contains("invalid URL") {
        Error::invalid("http.request", format!("invalid request: {cause}"))
    } else {
        let retry = if idempotent { Retry::After(Duration::ZERO) } else { Retry::Never };
        let fault = if is_malformed(&cause) {
            "the response is not valid HTTP"
        } else {
            "the connection was interrupted"
        };
        let error = Error::new(ErrorKind::Unavailable, "http.io", format!("{fault}: {cause}"));
        with_in_doubt_hint(error.with_retry(retry), idempotent)
    };
    mapped.at(location).with_source(error.without_url())
}

/// Creates the error for a request that timed out.
pub fn timeout(url: &Url, limit: Option<Duration>, idempotent: bool) -> Error {
    let message = match limit {
        Some(limit) => format!("no response within {limit:?}"),
        None => "the request timed out".to_owned(),
    };
    let retry = if idempotent { Retry::After(Duration::ZERO) } else { Retry::Never };
    with_in_doubt_hint(
        Error::new(ErrorKind::Timeout, "http.timeout", message)
            .with_retry(retry)
            .with_hint("check the server, or raise `timeout_s`"),
        idempotent,
    )
    .at(redacted_url(url))
}

fn with_in_doubt_hint(error: Error, idempotent: bool) -> Error {
    if idempotent {
        return error;
    }
    let doubt =
        "the server may have executed the request; set `idempotent` if it deduplicates repeated requests";
    let hint = error.hint().map_or_else(|| doubt.to_owned(), |hint| format!("{doubt}; {hint}"));
    error.with_hint(hint)
}

/// Wraps an error that occurred after a non-idempotent request was redirected.
pub(super) fn after_redirect(error: Error) -> Error {
    let message = format!("the request failed after a redirect: {}", error.message());
    let location = error.place().map(str::to_owned);
    let mapped = Error::new(error.kind(), "http.in_doubt", message).with_retry(Retry::Never);
    let mapped = with_in_doubt_hint(mapped, false).with_source(error);
    match location {
        Some(location) => mapped.at(location),
        None => mapped,
    }
}

/// Creates the error for a status other than 2xx. `idempotent` is whether the request is safe to repeat, and
/// `redirected` is whether it was redirected.
///
/// A non-idempotent request is retryable only if the server reports that it did nothing: with 429, or with 503 and a
/// retry time.
pub fn status(
    status: StatusCode,
    headers: &HeaderMap,
    url: &Url,
    retry_after: Option<Duration>,
    idempotent: bool,
    redirected: bool,
) -> Error {
    let effective = super::throttling::effective_status(status, headers).as_u16();
    let (kind, is_transient) = match effective {
        401 | 403 | 407 => (ErrorKind::Denied, false),
        404 | 410 => (ErrorKind::Missing, false),
        408 | 504 => (ErrorKind::Timeout, true),
        409 | 412 => (ErrorKind::Conflict, false),
        429 => (ErrorKind::Limit, true),
        500..=599 => (ErrorKind::Unavailable, true),
        _ => (ErrorKind::Invalid, false),
    };
    let not_executed = !redirected && (effective == 429 || effective == 503 && retry_after.is_some());
    let certain = idempotent || not_executed || !is_transient;
    let retry =
        if is_transient && certain { Retry::After(retry_after.unwrap_or_default()) } else { Retry::Never };
    let mut error = Error::new(kind, "http.status", format!("the server returned {status}"));
    let mut schemes: Vec<_> = super::digest::challenges(headers).map(|challenge| challenge.scheme).collect();
    schemes.dedup();
    if effective == 401 && !schemes.is_empty() {
        let schemes = schemes.join(" or ");
        error = error
            .with_hint(format!("check the credentials; the server asks for {schemes:.80} authentication"));
    }
    with_in_doubt_hint(error.with_retry(retry).at(redacted_url(url)), certain)
}

/// Returns the message of the innermost source, which is the most specific.
fn root_cause(error: &reqwest::Error) -> String {
    let mut innermost: &dyn StdError = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

/// Recognizes the messages of hyper's parser, for which reqwest has no error kind.
fn is_malformed(cause: &str) -> bool {
    let cause = cause.to_ascii_lowercase();
    [" parsed", "invalid chunk", "head is too large"].iter().any(|keyword| cause.contains(keyword))
}

fn is_tls(cause: &str) -> bool {
    let cause = cause.to_ascii_lowercase();
    // The server closed the connection, so the response is truncated.
    if cause.contains("close_notify") {
        return false;
    }
    ["certificate", "tls", "handshake", "invalidcontenttype", "corrupt message", "unknownca"]
        .iter()
        .any(|keyword| cause.contains(keyword))
}

#[cfg(test)]
mod tests {
    #[test]
    fn webhook_of_a_chat_is_shown_without_its_secret() {
        for (url, shown) in [
            ("https://hooks.slack.com/services/T1/B2/s3cret", "https://hooks.slack.com/***"),
            ("https://teams.example/invoke?sig=s3cret", "https://teams.example/invoke"),
        ] {
            assert_eq!(super::redacted_url(&url.parse().unwrap()), shown);
        }
    }
}
