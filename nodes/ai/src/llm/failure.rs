//! Converts the failures that model servers report to errors.

use kailash_core::{Error, ErrorKind, Retry, exec::SystemClock, secrets::MASK};
use kailash_nodes_net::http::{
    error::{self as http_error, redacted_url},
    throttling::requested_delay,
};
use reqwest::{StatusCode, Url, header::HeaderMap};
use serde_json::Value as Json;

/// The server rejected the request temporarily, and generated nothing.
pub(super) const BUSY: &str = "llm.busy";
/// The server accepts no requests until its model is loaded.
pub(super) const LOADING: &str = "llm.loading";
/// The server does not have the model.
pub(super) const NO_MODEL: &str = "llm.model";
/// The reply is not in the format of the backend.
pub(super) const BAD_REPLY: &str = "llm.reply";
/// The reply ended early.
pub(super) const TRUNCATED: &str = "llm.truncated";
/// Any other failure that the server reports.
pub(super) const SERVER: &str = "llm.server";

/// The way out if a prompt or a text exceeds the context of a model.
pub(super) const CONTEXT_HINT: &str = "shorten or split the text, or raise the context size: `num_ctx` for Ollama, `n_ctx` or `--ctx-size` for llama.cpp";

/// The maximum number of characters of a server's message that an error repeats.
const MAX_MESSAGE_CHARS: usize = 300;

/// Creates the error for a status other than 2xx. `key` is the API key of the request.
pub(super) fn from_status(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    url: &Url,
    key: Option<&str>,
) -> Error {
    let json: Json = serde_json::from_slice(body).unwrap_or_default();
    // Gemini wraps the error in a list.
    let json = json.get(0).unwrap_or(&json);
    // vLLM has used `message` at the top level, and servers built on FastAPI use `detail`.
    let reason = reported_reason(json).or_else(|| json["message"].as_str().or(json["detail"].as_str()));
    let reason = printable(reason.unwrap_or_default(), key);
    let separator = if reason.is_empty() { "" } else { ": " };
    let label =
        if status.canonical_reason().is_some() { status.to_string() } else { status.as_str().to_owned() };
    let message = format!("the model server returned {label}{separator}{reason}");
    let delay = requested_delay(status, headers, &SystemClock::default());
    let general = http_error::status(status, headers, url, delay, true, false);
    let with_code = |code| Error::new(general.kind(), code, message.clone()).with_retry(general.retry());
    let error = match status.as_u16() {
        400 | 404 if is_missing_model(&reason) => missing_model(message.clone()),
        // OpenAI reports used-up credit with the status of a rate limit, but waiting does not help.
        429 if json["error"]["code"] == "insufficient_quota" => with_code(SERVER).with_retry(Retry::Never),
        503 if reason.eq_ignore_ascii_case("loading model") => with_code(LOADING),
        429 if delay.is_some_and(|delay| delay.is_zero()) => with_code(BUSY).with_retry(Retry::Now),
        // Anthropic reports overload as 529.
        429 | 503 | 529 => with_code(BUSY),
        _ if exceeds_context(&reason) => with_code(SERVER).with_retry(Retry::Never).with_hint(CONTEXT_HINT),
        401 | 403 => with_code(SERVER).with_hint("check `api_key`"),
        300..=399 | 404 | 405 => with_code(SERVER).with_hint("check `base_url` and the provider"),
        // llama.cpp's server was started without this feature.
        501 => with_code(SERVER).with_retry(Retry::Never),
        _ => with_code(SERVER),
    };
    error.at(redacted_url(url))
}

/// Returns the error in a reply with the status 200, if it has one.
pub(super) fn from_reply(json: &Json, key: Option<&str>) -> Option<Error> {
    let error = json.get("error").filter(|error| !error.is_null())?;
    let reason = reported_reason(json).map_or_else(|| error.to_string(), str::to_owned);
    let message = format!("the model server failed: {}", printable(&reason, key));
    Some(Error::new(ErrorKind::Unavailable, SERVER, message))
}

/// Returns the message of an error in Ollama's form or in OpenAI's.
fn reported_reason(json: &Json) -> Option<&str> {
    json["error"].as_str().or(json["error"]["message"].as_str())
}

/// No server has a code for this, and a wrong path has the same status.
fn is_missing_model(reason: &str) -> bool {
    let reason = reason.to_ascii_lowercase();
    reason.contains("model") && (reason.contains("not found") || reason.contains("does not exist"))
}

/// Returns whether a server's message says that the input is too long for the model.
pub(super) fn exceeds_context(reason: &str) -> bool {
    let reason = reason.to_ascii_lowercase();
    ["context length", "context size", "context window", "physical batch size"]
        .into_iter()
        .any(|words| reason.contains(words))
}

pub(super) fn missing_model(message: String) -> Error {
    Error::missing(NO_MODEL, message)
        .with_hint("name a model that the server has, or install it there, as with `ollama pull`")
}

pub(super) fn bad_reply(reason: &str) -> Error {
    Error::invalid(BAD_REPLY, format!("the reply of the model server is malformed: {reason}"))
        .with_hint("check that `base_url` names a server of this provider")
}

pub(super) fn truncated() -> Error {
    Error::new(ErrorKind::Unavailable, TRUNCATED, "the reply ended before the server had finished it")
        .with_hint("check the log of the model server: it may have run out of memory")
}

/// Returns a server's text as one short line. Some servers repeat the key that they reject, so it is masked.
pub(super) fn printable(text: &str, key: Option<&str>) -> String {
    let text = key.map_or_else(|| text.to_owned(), |key| text.replace(key, MASK));
    text.trim().chars().take(MAX_MESSAGE_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn error(status: u16, retry_after: Option<&str>, body: &str) -> Error {
        let headers = retry_after.map(|value| (reqwest::header::RETRY_AFTER, value.parse().unwrap()));
        let url = Url::parse("https://models.example/v1?token=t").unwrap();
        let status = StatusCode::from_u16(status).unwrap();
        from_status(status, &headers.into_iter().collect(), body.as_bytes(), &url, Some("sk-123"))
    }

    #[test]
    fn statuses_map_to_codes_and_retry_advice() {
        let soon = Retry::After(Duration::ZERO);
        for (status, body, code, retry) in [
            (404, r#"{"error": "model 'x' not found"}"#, NO_MODEL, Retry::Never),
            (404, r#"{"error": {"message": "The model `x` does not exist"}}"#, NO_MODEL, Retry::Never),
            (404, "404 page not found", SERVER, Retry::Never),
            (
                429,
                r#"{"error": {"message": "no credit", "code": "insufficient_quota"}}"#,
                SERVER,
                Retry::Never,
            ),
            (429, "[]", BUSY, soon),
            (503, r#"{"error": {"message": "Loading model"}}"#, LOADING, soon),
            (503, r#"{"error": "server busy"}"#, BUSY, soon),
            (529, "", BUSY, soon),
            (404, r#"[{"error": {"message": "model x is not found"}}]"#, NO_MODEL, Retry::Never),
            (500, r#"{"error": "the input length exceeds the context length"}"#, SERVER, Retry::Never),
            (500, "", SERVER, soon),
            (307, "", SERVER, Retry::Never),
        ] {
            let error = error(status, None, body);
            assert_eq!((error.code(), error.retry()), (code, retry), "{status} {body}");
        }
        assert_eq!(error(429, Some("7"), "").retry(), Retry::After(Duration::from_secs(7)));
    }

    #[test]
    fn rate_limit_waits_for_the_reset_of_what_is_used_up() {
        for (remaining, millis) in [("0", 90_000), ("7", 1500)] {
            let mut headers = HeaderMap::new();
            headers.insert("x-ratelimit-remaining-requests", remaining.parse().unwrap());
            headers.insert("x-ratelimit-reset-requests", "1m30s".parse().unwrap());
            headers.insert("x-ratelimit-reset-tokens", "1.5s".parse().unwrap());
            let delay = requested_delay(StatusCode::TOO_MANY_REQUESTS, &headers, &SystemClock::default());
            assert_eq!(delay, Some(Duration::from_millis(millis)));
        }
    }

    #[test]
    fn message_of_a_server_is_short_and_has_no_key_or_control_characters() {
        let body = format!(r#"{{"error": "bad key sk-123\u001b[2J{}"}}"#, "x".repeat(5000));
        let error = error(401, None, &body);
        assert!(error.message().contains("401 Unauthorized: bad key *** [2Jxx"), "{error}");
        assert!(error.message().len() < 400);
        assert_eq!(error.place(), Some("https://models.example/v1"));
    }
}
