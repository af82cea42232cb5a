//! Parses the rate limit signals of a server: status 429 or 403, `Retry-After` and rate limit headers.

use std::time::Duration;

use kailash_core::exec::Clock;
use reqwest::{
    StatusCode,
    header::{DATE, HeaderMap, RETRY_AFTER},
};

/// The name prefixes of rate limit headers.
const HEADER_PREFIXES: [&str; 3] = ["x-ratelimit", "x-rate-limit", "ratelimit"];
/// A reset value of at least this is a Unix time in seconds. From 1000 times this, it is in milliseconds.
const MIN_UNIX_SECONDS: f64 = 1e9;

/// Returns the status, with 429 instead of a 403 that reports a rate limit, as GitHub and other services send it.
pub(super) fn effective_status(status: StatusCode, headers: &HeaderMap) -> StatusCode {
    match status {
        StatusCode::FORBIDDEN if headers.contains_key(RETRY_AFTER) || is_exhausted(headers) => {
            StatusCode::TOO_MANY_REQUESTS
        }
        status => status,
    }
}

/// Returns the delay that the server requests: `Retry-After`, or else the time until the exhausted rate limit resets.
pub fn requested_delay(status: StatusCode, headers: &HeaderMap, clock: &dyn Clock) -> Option<Duration> {
    let is_limited = effective_status(status, headers) == StatusCode::TOO_MANY_REQUESTS;
    let reset =
        || if is_exhausted(headers) { until_reset(headers, clock) } else { until_model_reset(headers) };
    retry_after(headers, clock).or_else(|| is_limited.then(reset)?)
}

/// Services for language models limit requests and tokens separately, and write each wait like `1m30s`.
fn until_model_reset(headers: &HeaderMap) -> Option<Duration> {
    let wait = |name: &str| {
        let wait: jiff::SignedDuration = headers.get(name)?.to_str().ok()?.parse().ok()?;
        Duration::try_from(wait).ok().filter(|wait| !wait.is_zero())
    };
    let has_requests = header_number(headers, "remaining-requests").is_some_and(|count| count > 0.0);
    wait("x-ratelimit-reset-requests").filter(|_| !has_requests).or_else(|| wait("x-ratelimit-reset-tokens"))
}

/// Parses `Retry-After` as seconds or as a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap, clock: &dyn Clock) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse::<u64>() {
        return Some(Duration::from_secs(seconds));
    }
    let millis = unix_millis(text)?.saturating_sub(server_time(headers, clock));
    Some(Duration::from_millis(u64::try_from(millis).unwrap_or(0)))
}

fn is_exhausted(headers: &HeaderMap) -> bool {
    header_number(headers, "remaining") == Some(0.0)
}

/// Returns the time until the rate limit resets, or `None` if that time has passed.
fn until_reset(headers: &HeaderMap, clock: &dyn Clock) -> Option<Duration> {
    let now = server_time(headers, clock) as f64 / 1e3;
    let seconds = match header_number(headers, "reset")? {
        millis if millis >= MIN_UNIX_SECONDS * 1e3 => millis / 1e3 - now,
        seconds if seconds >= MIN_UNIX_SECONDS => seconds - now,
        seconds => seconds,
    };
    Duration::try_from_secs_f64(seconds).ok().filter(|wait| !wait.is_zero())
}

/// Parses the rate limit header whose name ends in `field`.
fn header_number(headers: &HeaderMap, field: &str) -> Option<f64> {
    let value = HEADER_PREFIXES.iter().find_map(|prefix| headers.get(format!("{prefix}-{field}")))?;
    value.to_str().ok()?.trim().parse().ok()
}

/// Returns the server's time in Unix milliseconds. Falls back to the local clock, which may be far off.
pub(super) fn server_time(headers: &HeaderMap, clock: &dyn Clock) -> i64 {
    let date = headers.get(DATE).and_then(|date| unix_millis(date.to_str().ok()?));
    date.unwrap_or_else(|| clock.now().unix_millis())
}

fn unix_millis(date: &str) -> Option<i64> {
    Some(jiff::fmt::rfc2822::parse(date).ok()?.timestamp().as_millisecond())
}
