//! Digest authentication (RFC 7616), with the credentials that a request has for basic authentication.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use futures_util::FutureExt;
use http_auth::{ChallengeParser, ChallengeRef, DigestClient, ParamValue, PasswordParams};
use reqwest::{
    Request, RequestBuilder, Response, StatusCode,
    header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE},
};
use url::Position;

use super::auth::sensitive_value;

/// Whether a password is sent before the server has named its scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordUse {
    /// The first request has basic authentication.
    BasicFirst,
    /// Only a digest of the password is sent.
    DigestOnly,
}

/// Sends a request, and once more if the server asks for digest authentication. It has not executed a request that it
/// rejects, so this is safe for every method.
///
/// # Errors
/// The errors of the client.
pub async fn send(builder: RequestBuilder, password_use: PasswordUse) -> reqwest::Result<Response> {
    let (client, request) = builder.build_split();
    let mut request = request?;
    let credentials = basic_credentials(request.headers());
    let spare = credentials.as_ref().and_then(|_| request.try_clone());
    if password_use == PasswordUse::DigestOnly {
        request.headers_mut().remove(AUTHORIZATION);
    }
    let response = client.execute(request).boxed().await?;
    if response.status() == StatusCode::UNAUTHORIZED
        && let Some((mut request, credentials)) = spare.zip(credentials)
        && let Some(answer) = answer(&request, &credentials, response.headers())
    {
        // A small device serves one connection at a time.
        drop(response);
        request.headers_mut().insert(AUTHORIZATION, answer);
        return client.execute(request).boxed().await;
    }
    Ok(response)
}

/// Returns the challenges in the `headers` of a response.
pub(super) fn challenges(headers: &HeaderMap) -> impl Iterator<Item = ChallengeRef<'_>> {
    let values = headers.get_all(WWW_AUTHENTICATE).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| ChallengeParser::new(value).map_while(Result::ok))
}

/// Returns `user:password`.
fn basic_credentials(headers: &HeaderMap) -> Option<String> {
    let encoded = headers.get(AUTHORIZATION)?.as_bytes().strip_prefix(b"Basic ")?;
    String::from_utf8(BASE64.decode(encoded).ok()?).ok()
}

/// Accepts the name of the algorithm in any case, which the library does not.
fn digest_client(mut challenge: ChallengeRef<'_>) -> Option<DigestClient> {
    const ALGORITHMS: [&str; 6] =
        ["MD5", "MD5-sess", "SHA-256", "SHA-256-sess", "SHA-512-256", "SHA-512-256-sess"];
    for (key, value) in &mut challenge.params {
        if key.eq_ignore_ascii_case("algorithm") {
            let name = ALGORITHMS.into_iter().find(|name| name.eq_ignore_ascii_case(value.as_escaped()))?;
            *value = ParamValue::try_from_escaped(name).ok()?;
        }
    }
    DigestClient::try_from(&challenge).ok()
}

fn answer(request: &Request, credentials: &str, headers: &HeaderMap) -> Option<HeaderValue> {
    let (username, password) = credentials.split_once(':')?;
    let mut client = challenges(headers).find_map(digest_client)?;
    let uri = &request.url()[Position::BeforePath..Position::AfterQuery];
    // No `auth-int`: the library would digest the body itself, where the standard asks for its hash.
    let params = PasswordParams { username, password, uri, method: request.method().as_str(), body: None };
    sensitive_value(client.respond(&params).ok()?).ok()
}
