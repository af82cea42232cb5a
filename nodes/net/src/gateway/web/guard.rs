//! Access control: a token if one is configured, otherwise checks of the `Host` and `Origin` headers.

use std::net::SocketAddr;

use axum::{
    extract::{Query, Request, State},
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{AUTHORIZATION, CACHE_CONTROL, X_CONTENT_TYPE_OPTIONS},
    },
    middleware::Next,
    response::{IntoResponse, Response},
};
use blake3::Hash;
use kailash_core::{
    Error, ErrorKind, Result,
    node::{BuildContext, Setup},
    validate::Issue,
};
use kailash_nodes_kit::{
    blocking::blocking,
    policy::NodePolicy,
    secret::SecretRef,
    server::origin::{is_allowed_host, is_cross_origin},
};
use serde::Deserialize;

use super::problem::HttpProblem;

/// Reports an issue if `listen` is not a loopback address and no token is set.
pub(crate) fn check_address(setup: &mut Setup<'_>, listen: SocketAddr, token: Option<&SecretRef>) {
    if token.is_none() && !listen.ip().is_loopback() {
        let message = format!("{listen} is not a loopback address, and no token is set");
        let issue = Issue::error("gateway.open", message).at("config.listen");
        setup.issues.push(issue.hint("set `token: env:NAME`, or listen on 127.0.0.1"));
    }
}

/// Checks that the node policy allows the address and the token.
pub(crate) fn check_policy(
    cx: &BuildContext<'_>,
    listen: SocketAddr,
    token: Option<&SecretRef>,
) -> Result<()> {
    let policy = NodePolicy::of(cx.services);
    policy.check_listen(listen)?;
    token.map_or(Ok(()), |token| policy.check_secret(token))
}

/// Authorizes every request before it reaches a handler.
#[derive(Clone)]
pub(crate) struct RequestGuard {
    /// The hash of the token. Comparing hashes takes constant time.
    token: Option<Hash>,
    /// Whether requests are authenticated, so that their `Host` and `Origin` do not matter.
    pub(crate) accepts_any_host: bool,
}

/// The query parameter that can carry the token.
#[derive(Deserialize)]
struct TokenQuery {
    token: Option<String>,
}

impl RequestGuard {
    /// Reads the token, if one is configured.
    ///
    /// # Errors
    /// As [`SecretRef::read_blocking`].
    pub(crate) async fn new(token: Option<SecretRef>) -> Result<Self> {
        let Some(token) = token else { return Ok(Self { token: None, accepts_any_host: false }) };
        let token = blocking(move || token.read_blocking("gateway.token")).await?;
        Ok(Self { token: Some(blake3::hash(token.as_bytes())), accepts_any_host: true })
    }

    fn admit(&self, request: &Request) -> Result<(), HttpProblem> {
        let Some(token) = self.token else {
            return if self.accepts_any_host {
                Ok(())
            } else {
                Ok(check_host_and_origin(request.headers())?)
            };
        };
        if request_token(request).is_some_and(|sent| blake3::hash(sent.as_bytes()) == token) {
            return Ok(());
        }
        let error = Error::new(ErrorKind::Denied, "gateway.token", "the token is missing or wrong");
        let hint = "send `Authorization: Bearer TOKEN`, or add `?token=TOKEN` to the URL";
        Err(HttpProblem::from(error.with_hint(hint)).with_status(StatusCode::UNAUTHORIZED))
    }
}

/// Middleware that passes a request on or rejects it.
pub(crate) async fn check(State(guard): State<RequestGuard>, request: Request, next: Next) -> Response {
    let mut response = match guard.admit(&request) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Returns the token from the `Authorization` header, or else from the query. Images in a page cannot send headers.
fn request_token(request: &Request) -> Option<String> {
    let bearer = request.headers().get(AUTHORIZATION).and_then(|value| {
        let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.to_owned())
    });
    bearer.or_else(|| Query::<TokenQuery>::try_from_uri(request.uri()).ok()?.0.token)
}

/// Rejects requests from pages of other origins, including those whose name resolves to this machine (DNS rebinding).
fn check_host_and_origin(headers: &HeaderMap) -> Result<()> {
    if !is_allowed_host(headers, &[]) {
        let error = Error::new(ErrorKind::Denied, "gateway.host", "the Host header does not name this host");
        return Err(error.with_hint("use an IP address or `localhost`, or set `token` in the node's config"));
    }
    if is_cross_origin(headers) {
        return Err(Error::new(ErrorKind::Denied, "gateway.origin", "cross-origin requests are not allowed"));
    }
    Ok(())
}
