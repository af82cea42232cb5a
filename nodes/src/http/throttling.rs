//! How a server reports that a client sends too many requests, and when it may send again.

use std::time::Duration;

use kailash_core::node::Context;
use reqwest::{
    StatusCode,
    header::{DATE, HeaderMap, RETRY_AFTER},
};

/// How the names of rate limit headers begin.
const PREFIXES: [&str; 3] = ["x-ratelimit", "x-rate-limit", "ratelimit"];
/// A reset from this number on is a Unix time in seconds, and from a thousand times as much in milliseconds.
const UNIX_TIME: f64 = 1e9;

/// The status that an answer stands for. Some services, such as GitHub, report a rate limit as 403: that counts as 429.
pub(super) fn effective_status(status: StatusCode, headers: &HeaderMap) -> StatusCode {
    match status {
        StatusCode::FORBIDDEN if headers.contains_key(RETRY_AFTER) || is_exhausted(headers) => {
            StatusCode::TOO_MANY_REQUESTS
        }
        status => status,
    }
}

/// The wait that the server asks for: by `Retry-After`, or else until the exhausted rate limit is reset.
pub(super) fn wait(status: StatusCode, headers: &HeaderMap, cx: &Context) -> Option<Duration> {
    let is_limited =
        effective_status(status, headers) == StatusCode::TOO_MANY_REQUESTS && is_exhausted(headers);
    retry_after(headers, cx).or_else(|| is_limited.then(|| until_reset(headers, cx))?)
}

/// `Retry-After`: seconds, or a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap, cx: &Context) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse::<u64>() {
        return Some(Duration::from_secs(seconds));
    }
    let millis = unix_millis(text)?.saturating_sub(server_time(headers, cx));
    Some(Duration::from_millis(u64::try_from(millis).unwrap_or(0)))
}

fn is_exhausted(headers: &HeaderMap) -> bool {
    number(headers, "remaining") == Some(0.0)
}

/// The time until the rate limit is reset; none if that is past.
fn until_reset(headers: &HeaderMap, cx: &Context) -> Option<Duration> {
    let now = server_time(headers, cx) as f64 / 1e3;
    let seconds = match number(headers, "reset")? {
        millis if millis >= UNIX_TIME * 1e3 => millis / 1e3 - now,
        seconds if seconds >= UNIX_TIME => seconds - now,
        seconds => seconds,
    };
    Duration::try_from_secs_f64(seconds).ok().filter(|wait| !wait.is_zero())
}

/// The number in the rate limit header whose name ends in `field`.
fn number(headers: &HeaderMap, field: &str) -> Option<f64> {
    let value = PREFIXES.iter().find_map(|prefix| headers.get(format!("{prefix}-{field}")))?;
    value.to_str().ok()?.trim().parse().ok()
}

/// The server's time in Unix milliseconds, or else that of this device, whose clock may be far off.
fn server_time(headers: &HeaderMap, cx: &Context) -> i64 {
    let date = headers.get(DATE).and_then(|date| unix_millis(date.to_str().ok()?));
    date.unwrap_or_else(|| cx.clock().now().unix_millis())
}

fn unix_millis(date: &str) -> Option<i64> {
    Some(jiff::fmt::rfc2822::parse(date).ok()?.timestamp().as_millisecond())
}
