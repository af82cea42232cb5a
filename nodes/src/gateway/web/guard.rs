//! Who may look: whoever knows the token; without one, whoever calls this machine by an address of its own.

use std::net::{IpAddr, SocketAddr};

use axum::{
    extract::{Query, Request, State},
    http::{
        HeaderMap, HeaderValue, StatusCode,
        header::{AUTHORIZATION, CACHE_CONTROL, HOST, ORIGIN, X_CONTENT_TYPE_OPTIONS},
        uri::Authority,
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
use serde::Deserialize;
use tokio::task::spawn_blocking;

use super::problem::Problem;
use crate::{policy::NodePolicy, secret::SecretRef};

/// Notes an address that others can reach if there is no token.
pub(crate) fn check_address(setup: &mut Setup<'_>, listen: SocketAddr, token: Option<&SecretRef>) {
    if token.is_none() && !listen.ip().is_loopback() {
        let message = format!("{listen} can be reached by others, and there is no token");
        let issue = Issue::error("gateway.open", message).at("config.listen");
        setup.issues.push(issue.hint("say where one is, `token: env:NAME`, or listen on 127.0.0.1"));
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

/// What every request passes first.
#[derive(Clone)]
pub(crate) struct Guard {
    /// The hash of the token. Comparing hashes takes as long whatever was sent.
    token: Option<Hash>,
}

/// What a request may say in its address.
#[derive(Deserialize)]
struct Asked {
    token: Option<String>,
}

impl Guard {
    /// Reads the token, if there is to be one.
    ///
    /// # Errors
    /// As [`SecretRef::read_blocking`].
    pub(crate) async fn new(token: Option<SecretRef>) -> Result<Self> {
        let Some(token) = token else { return Ok(Self { token: None }) };
        let read = spawn_blocking(move || token.read_blocking("gateway.token")).await;
        let token = read.map_err(|error| Error::internal(error.to_string()))??;
        Ok(Self { token: Some(blake3::hash(token.as_bytes())) })
    }

    fn admit(&self, request: &Request) -> Result<(), Problem> {
        let Some(token) = self.token else { return check_names(request.headers()).map_err(Problem::from) };
        if sent_token(request).is_some_and(|sent| blake3::hash(sent.as_bytes()) == token) {
            return Ok(());
        }
        let error = Error::new(ErrorKind::Denied, "gateway.token", "the token is needed here");
        let hint = "send `Authorization: Bearer TOKEN`, or add `?token=TOKEN` to the address";
        Err(Problem::from(error.with_hint(hint)).with_status(StatusCode::UNAUTHORIZED))
    }
}

/// Lets a request pass, or answers it.
pub(crate) async fn check(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let mut response = match guard.admit(&request) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    let headers = response.headers_mut();
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// The token in the head of a request; else that in its address, for pictures in pages, which cannot send a head.
fn sent_token(request: &Request) -> Option<String> {
    let bearer = request.headers().get(AUTHORIZATION).and_then(|value| {
        let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| token.to_owned())
    });
    bearer.or_else(|| Query::<Asked>::try_from_uri(request.uri()).ok()?.0.token)
}

/// Refuses pages from elsewhere, also those that got a name for an address of this machine (DNS rebinding).
fn check_names(headers: &HeaderMap) -> Result<()> {
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let host = text(HOST).unwrap_or_default();
    let is_own = host.parse::<Authority>().is_ok_and(|called| {
        let name = called.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
    });
    if !is_own {
        let error = Error::new(ErrorKind::Denied, "gateway.host", "this host is not called so");
        return Err(error.with_hint("use its address, or give the node a `token`"));
    }
    match text(ORIGIN) {
        Some(origin) if origin.split_once("://").is_none_or(|(_, from)| from != host) => {
            Err(Error::new(ErrorKind::Denied, "gateway.origin", "pages of other origins may not ask"))
        }
        _ => Ok(()),
    }
}
