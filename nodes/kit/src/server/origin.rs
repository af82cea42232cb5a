//! Checks of the Host and Origin headers, which keep the pages of other websites out.

use std::net::IpAddr;

use axum::http::{HeaderMap, HeaderName, header};

/// Returns whether the Host header is an address, `localhost` or one of `names`. Any other name may be DNS rebinding.
pub fn is_allowed_host(headers: &HeaderMap, names: &[String]) -> bool {
    let host = text(headers, header::HOST).unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || names.iter().any(|allowed| allowed.eq_ignore_ascii_case(name))
}

/// Returns whether there is an Origin header that differs from the Host header.
pub fn is_cross_origin(headers: &HeaderMap) -> bool {
    let Some(origin) = text(headers, header::ORIGIN) else { return false };
    origin.split_once("://").is_none_or(|(_, host)| Some(host) != text(headers, header::HOST))
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}
