//! Finds out whether and why an object store has refused a signed request.

use std::time::Duration;

use kailash_core::{Error, ErrorKind};
use reqwest::{Method, StatusCode, header::HeaderMap};

/// How far the time of a signature may be from that of the server.
const MAX_CLOCK_OFFSET: Duration = Duration::from_mins(15);
const CLOCK_HINT: &str = "set the clock, as with NTP; a signature is valid for 15 minutes";

/// How much of the body is searched, and how much of an element is quoted.
const MAX_BODY_BYTES: usize = 4096;
const MAX_QUOTED_CHARS: usize = 200;

/// Returns the status that stands for the error in the `body` of a response with the status 200, if it has one.
///
/// A store sends that status before it copies an object or joins its parts, and when it has deleted only some of several
/// objects. The body of a GET is an object, which may have any content.
pub(in crate::http) fn status_of_reported_error(method: &Method, body: &[u8]) -> Option<StatusCode> {
    if !matches!(*method, Method::PUT | Method::POST) || !body.trim_ascii_start().starts_with(b"<") {
        return None;
    }

    let (_, error) = str::from_utf8(body).ok()?.split_once("<Error")?;
    Some(match element(error, "Code")?.as_str() {
        "InternalError" => StatusCode::INTERNAL_SERVER_ERROR,
        "ServiceUnavailable" | "SlowDown" => StatusCode::SERVICE_UNAVAILABLE,
        "AccessDenied" => StatusCode::FORBIDDEN,
        _ => StatusCode::BAD_REQUEST,
    })
}

/// Returns the error for a response other than 2xx, or `None` if the response says no more than its status. `usual` is the
/// error for that status, and `clock_lead_ms` how far the local clock is ahead of the server's.
///
/// A fault of the clock, the key or the bucket concerns all objects, and nothing was stored. So a flow keeps its items.
pub(in crate::http) fn explain_refusal(
    status: StatusCode,
    headers: &HeaderMap,
    body: &[u8],
    clock_lead_ms: i64,
    usual: &Error,
) -> Option<Error> {
    let body = String::from_utf8_lossy(&body[..body.len().min(MAX_BODY_BYTES)]);
    let code = element(&body, "Code");
    let outage = |message: String| Error::new(ErrorKind::Unavailable, "http.s3", message);

    // The response to a HEAD has no code, and some stores report a wrong time as a wrong signature.
    let offset = Duration::from_millis(clock_lead_ms.unsigned_abs());
    let is_denied = matches!(status.as_u16(), 400 | 401 | 403);
    if is_denied && offset > MAX_CLOCK_OFFSET {
        let side = if clock_lead_ms > 0 { "ahead of" } else { "behind" };
        let minutes = (offset.as_secs() + 30) / 60;
        let message =
            format!("the clock of this machine is {minutes} minutes {side} that of the object store");
        return Some(outage(message).with_hint(CLOCK_HINT));
    }

    let code = code?;
    let reason = element(&body, "Message").unwrap_or_default();
    let message = format!("the object store returned {status}: {code}: {reason}");
    let hint = match code.as_str() {
        "RequestTimeTooSkewed" => CLOCK_HINT.to_owned(),
        "InvalidAccessKeyId" => {
            "check `access_key_id`; a temporary key also needs `session_token`".to_owned()
        }
        "SignatureDoesNotMatch" => "check `secret_access_key` and `region`".to_owned(),
        "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired" => {
            "renew the key and its `session_token`".to_owned()
        }
        "AuthorizationHeaderMalformed" | "PermanentRedirect" | "InvalidRegion" => region_hint(headers, &body),
        "NoSuchBucket" => "create the bucket, or correct its name in the URL".to_owned(),
        "RequestTimeout" => "check the network; the upload has stalled".to_owned(),
        _ => return Some(with_message(usual, message)),
    };
    Some(outage(message).with_hint(hint))
}

fn region_hint(headers: &HeaderMap, body: &str) -> String {
    let in_header = headers.get("x-amz-bucket-region").and_then(|region| region.to_str().ok());
    match in_header.map(str::to_owned).or_else(|| element(body, "Region")) {
        Some(region) => format!("set `region` to `{region}`, and use the URL of that region"),
        None => "check that `region` and the URL are those of the bucket".to_owned(),
    }
}

fn with_message(usual: &Error, message: String) -> Error {
    let error = Error::new(usual.kind(), "http.status", message).with_retry(usual.retry());
    match usual.hint() {
        Some(hint) => error.with_hint(hint),
        None if usual.kind() == ErrorKind::Denied => {
            error.with_hint("check the rights of the key; after a redirect to another origin, use that URL")
        }
        None => error,
    }
}

/// Returns the text of an element of an error document, which is flat and has no attributes.
fn element(body: &str, name: &str) -> Option<String> {
    let (_, rest) = body.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once('<')?;
    Some(format!("{text:.MAX_QUOTED_CHARS$}").replace(char::is_control, " "))
}
