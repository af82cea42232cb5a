//! `GET /`: the viewer page, a single self-contained file.

use axum::{
    http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY},
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use kailash_core::{Error, Result};

use super::problem::HttpProblem;

const PAGE: &str = include_str!("page.html");

/// The placeholder for the nonce that authorizes the page's script and style. Each response has a new nonce.
const NONCE_PLACEHOLDER: &str = "{nonce}";

/// Forbids external resources, other scripts and styles, and embedding in a frame.
const CSP_TEMPLATE: &str = "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

/// `GET /`
pub(super) async fn page() -> Result<Response, HttpProblem> {
    let mut random = [0; 16];
    getrandom::fill(&mut random)
        .map_err(|error| Error::internal(format!("cannot generate random bytes: {error}")))?;
    let nonce = BASE64.encode(random);
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8".to_owned()),
        (CONTENT_SECURITY_POLICY, CSP_TEMPLATE.replace(NONCE_PLACEHOLDER, &nonce)),
        // The URL may contain the token.
        (REFERRER_POLICY, "no-referrer".to_owned()),
    ];
    Ok((headers, PAGE.replace(NONCE_PLACEHOLDER, &nonce)).into_response())
}
