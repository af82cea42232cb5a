//! Follows a redirect without losing the data of a request or leaking its secrets.

use std::collections::HashSet;

use kailash_core::{Error, ErrorKind, Result, node::Context};
use reqwest::{
    Method, Response, StatusCode, Url,
    header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION},
};

use super::{
    credentials::{check_redirect, strip_secret_headers},
    error::redacted_url,
    executor::AuthHeader,
    prepared_request::PreparedRequest,
};

/// Returns the target of a redirect.
pub fn next_url(response: &Response) -> Option<Result<Url>> {
    if !matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308) {
        return None;
    }
    let location = response.headers().get(LOCATION)?;
    let next = location.to_str().ok().and_then(|location| response.url().join(location).ok());
    let next = next.filter(|url| matches!(url.scheme(), "http" | "https"));
    Some(next.ok_or_else(|| {
        Error::new(ErrorKind::Invalid, "http.redirect", "the redirect target is not an http or https URL")
            .at(redacted_url(response.url()))
    }))
}

/// Redirects `request` to `next` (RFC 9110, 15.4). Only 303 changes the method. Removes the credentials if the origin
/// changes.
///
/// # Errors
/// As [`check_redirect`]; code `http.redirect` for a write that may or may not have been executed.
pub(super) fn apply_redirect(
    request: &mut PreparedRequest,
    secret: &mut Option<AuthHeader>,
    status: StatusCode,
    first: &Url,
    next: Url,
    cx: &Context,
) -> Result<()> {
    if is_in_doubt(request, status, &next) {
        return Err(not_resent(request, status, &next));
    }
    if status == StatusCode::SEE_OTHER && request.method != Method::HEAD {
        if !request.method.is_safe() {
            cx.warn("http.redirect", 1, || not_resent(request, status, &next));
        }
        request.method = Method::GET;
        request.body = None;
        request.headers.remove(CONTENT_TYPE);
        request.headers.remove(CONTENT_LENGTH);
    }
    if next.origin() != request.url.origin() {
        check_redirect(request, first, &next)?;
        *secret = None;
        request.signer = None;
        strip_secret_headers(&mut request.headers);
    }
    request.url = next;
    Ok(())
}

/// Returns whether following the redirect could report success for data that the server has not accepted.
fn is_in_doubt(request: &PreparedRequest, status: StatusCode, next: &Url) -> bool {
    let from = &request.url;
    let is_post = request.method == Method::POST;
    match status {
        _ if request.method.is_safe() => false,
        StatusCode::FOUND => !is_move(from, next),
        StatusCode::SEE_OTHER => {
            from.origin() != next.origin() || is_sign_in(from, next) || (is_post && is_move(from, next))
        }
        _ => !is_move(from, next) && is_sign_in(from, next),
    }
}

/// Returns whether the path gains the name of a sign-in page. A whole service may live under `/portal`.
fn is_sign_in(from: &Url, to: &Url) -> bool {
    const AFFIXES: [&str; 5] = ["login", "logon", "signin", "signon", "captive"];
    const NAMES: [&str; 8] =
        ["auth", "authenticate", "authorize", "oauth", "oauth2", "portal", "saml", "sso"];
    let names = |url: &Url| -> HashSet<String> {
        url.path().split(['/', '.', ';']).map(|name| name.replace(['-', '_'], "").to_lowercase()).collect()
    };
    names(to).difference(&names(from)).any(|name| {
        NAMES.contains(&name.as_str())
            || AFFIXES.into_iter().any(|affix| name.starts_with(affix) || name.ends_with(affix))
    })
}

/// A redirect may mean that the resource has moved, that a POST was executed, or that a sign-in is needed. Only a move leads
/// to the same name in another place.
fn is_move(from: &Url, to: &Url) -> bool {
    fn name(url: &Url) -> Option<&str> {
        url.path().rsplit('/').find(|segment| !segment.is_empty())
    }
    let is_same_name = name(from) == name(to) && (name(to).is_some() || from.host() == to.host());
    is_same_name && (from.origin() != to.origin() || from.path() != to.path())
}

fn not_resent(request: &PreparedRequest, status: StatusCode, next: &Url) -> Error {
    let message = format!(
        "the server answered a {} with a redirect ({status}) to {}, and may not have accepted its data",
        request.method,
        redacted_url(next)
    );
    Error::invalid("http.redirect", message).at(redacted_url(&request.url)).with_hint(
        "if the address has moved, use the new one; if the redirect means success, set `follow_redirects` and \
         `raise_for_status` to false",
    )
}
