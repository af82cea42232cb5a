//! OAuth 2.0 client credentials tokens (RFC 6749, 4.4), fetched once for all nodes and runs of a host.
//!
//! ```text
//! no token ──fetch──> cached until shortly before it expires ──401──> evicted, fetched again once
//!            └fails─> all waiting requests get the error; a later request fetches again
//! ```

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    locks::MutexExt,
    node::{Context, Role},
};
use kailash_nodes_kit::secret::SecretRef;
use reqwest::{
    Method,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue},
};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::{sync::Mutex as AsyncMutex, time::Instant};

use super::{
    auth::sensitive_value,
    digest::PasswordUse,
    error::{redacted_url, timeout},
    executor::AuthHeader,
    parts::parse_url,
    policy_client::PolicyClient,
    prepared_request::PreparedRequest,
    response::BufferedResponse,
    send::RequestSender,
};

/// The maximum size of a response from the token endpoint.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// The lifetime of a token whose response has no `expires_in`.
const DEFAULT_TOKEN_LIFETIME: Duration = Duration::from_secs(300);
/// How long before its expiry a token is replaced, if its lifetime is that long.
const REFRESH_MARGIN: Duration = Duration::from_secs(30);

/// OAuth 2.0 client credentials. The token is fetched on demand and cached until it expires.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClientCredentials {
    /// The URL of the token endpoint.
    #[schemars(transform = Role::Server)]
    pub token_url: String,
    /// The client id.
    #[schemars(transform = Role::Data)]
    pub client_id: String,
    /// The client secret, as `env:NAME` or `file:PATH`.
    pub client_secret: SecretRef,
    /// The scopes to request, separated by spaces.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub scope: Option<String>,
    /// The audience of the token, for servers that require one.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    pub audience: Option<String>,
    /// The location of the client id and secret in the token request.
    #[serde(default)]
    pub credentials_in: CredentialsIn,
}

/// The location of the client id and secret in a token request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CredentialsIn {
    /// In the `Authorization` header.
    #[default]
    Header,
    /// In the request body, next to the grant type.
    Body,
}

/// A handle to the token cache of a host.
#[derive(Clone, Default)]
pub struct OAuthTokens(Arc<Mutex<HashMap<ClientCredentials, TokenSlot>>>);

/// The cache entry of one token. The holder of the lock fetches the token while all other requests wait.
type TokenSlot = Arc<AsyncMutex<TokenState>>;

/// The result of the last fetch.
#[derive(Default)]
struct TokenState {
    token: Option<AccessToken>,
    /// The error of a failed fetch, and when it occurred.
    failure: Option<(Error, Instant)>,
}

struct AccessToken {
    header: HeaderValue,
    refresh_at: Instant,
}

impl fmt::Debug for OAuthTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OAuthTokens").finish_non_exhaustive()
    }
}

impl OAuthTokens {
    fn slot(&self, grant: &ClientCredentials) -> TokenSlot {
        let mut slots = self.0.locked();
        Arc::clone(slots.entry(grant.clone()).or_default())
    }

    /// Returns the header with a valid token. If another request is fetching the token, waits for up to the timeout of
    /// one attempt.
    ///
    /// # Errors
    /// Code `http.token`, with kind `Denied` or the kind of the failure; also the errors of requests.
    pub(super) async fn header(
        &self,
        grant: &ClientCredentials,
        client: &PolicyClient,
        sender: &RequestSender,
        cx: &Context,
    ) -> Result<AuthHeader> {
        let slot = self.slot(grant);
        let requested_at = Instant::now();
        let Ok(mut state) = tokio::time::timeout(sender.timeout, slot.lock()).await else {
            return Err(timeout(&parse_url(&grant.token_url)?, Some(sender.timeout), true));
        };
        if let Some(token) = state.token.as_ref().filter(|token| token.refresh_at > Instant::now()) {
            return Ok((AUTHORIZATION, token.header.clone()));
        }
        if let Some((error, _)) = state.failure.as_ref().filter(|(_, since)| requested_at <= *since) {
            return Err(error.clone());
        }
        match fetch_token(grant, client, sender, cx).await {
            Ok(token) => {
                let header = token.header.clone();
                *state = TokenState { token: Some(token), failure: None };
                Ok((AUTHORIZATION, header))
            }
            Err(error) => {
                // Do not share errors that concern only this run, such as a cancellation.
                let is_shared = error.code().starts_with("http.");
                state.failure = is_shared.then(|| (error.clone(), Instant::now()));
                Err(error)
            }
        }
    }

    /// Evicts the token `rejected`, unless it has already been replaced.
    pub(super) async fn invalidate(&self, grant: &ClientCredentials, rejected: &HeaderValue) {
        let slot = self.slot(grant);
        let mut state = slot.lock().await;
        if state.token.as_ref().is_some_and(|token| token.header == *rejected) {
            state.token = None;
        }
    }
}

impl ClientCredentials {
    /// Validates the token URL.
    pub(super) fn validate(&self) -> Result<()> {
        parse_url(&self.token_url).map(drop)
    }
}

async fn fetch_token(
    grant: &ClientCredentials,
    client: &PolicyClient,
    sender: &RequestSender,
    cx: &Context,
) -> Result<AccessToken> {
    let token_url = parse_url(&grant.token_url)?;
    let secret = grant.client_secret.read("http.secret", cx).await?;
    let mut form = vec![("grant_type", "client_credentials")];
    form.extend(grant.scope.as_deref().map(|scope| ("scope", scope)));
    form.extend(grant.audience.as_deref().map(|audience| ("audience", audience)));
    let auth_header = match grant.credentials_in {
        CredentialsIn::Header => {
            let pair = format!("{}:{}", encode_component(&grant.client_id), encode_component(&secret));
            Some((AUTHORIZATION, sensitive_value(format!("Basic {}", BASE64.encode(pair)))?))
        }
        CredentialsIn::Body => {
            form.extend([("client_id", grant.client_id.as_str()), ("client_secret", secret.as_str())]);
            None
        }
    };
    let headers = HeaderMap::from_iter([
        (ACCEPT, HeaderValue::from_static("application/json")),
        (CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")),
    ]);
    let body = Some(Bytes::from(encode_pairs(&form)));
    // A repeated request only issues a second token, so it is safe to retry.
    let request = PreparedRequest {
        method: Method::POST,
        url: token_url,
        headers,
        body,
        known_secrets: Vec::new(),
        idempotent: true,
        secret: None,
        password_use: PasswordUse::BasicFirst,
        signer: None,
    };
    let sender = RequestSender {
        max_response_bytes: MAX_RESPONSE_BYTES,
        follow_redirects: false,
        allowed_origins: None,
        gate: None,
        ..sender.clone()
    };
    parse_token(&sender.send(client, &request, auth_header, cx).await?)
}

fn parse_token(response: &BufferedResponse) -> Result<AccessToken> {
    let token_error = |kind, message: String| {
        Error::new(kind, "http.token", message).with_retry(Retry::Never).at(redacted_url(&response.url))
    };
    let status = response.status;
    let data = Value::from_external_json(&response.body).unwrap_or_default();
    if !status.is_success() {
        let reason = data.get("error").and_then(Value::as_str).filter(|code| is_error_code(code));
        let reason = reason.map_or_else(String::new, |reason| format!(" ({reason})"));
        let message = format!("the token endpoint returned {status}{reason}");
        return Err(match response.effective_status().as_u16() {
            429 | 500..=599 => {
                token_error(ErrorKind::Unavailable, message).with_retry(Retry::After(Duration::ZERO))
            }
            _ => token_error(ErrorKind::Denied, message),
        });
    }
    let text = |name| data.get(name).and_then(Value::as_str);
    let bearer = text("token_type").is_none_or(|kind| kind.eq_ignore_ascii_case("bearer"));
    let Some(token) = text("access_token").filter(|token| bearer && !token.is_empty()) else {
        let message = "the token response has no `access_token` of type bearer".to_owned();
        return Err(token_error(ErrorKind::Invalid, message));
    };
    let lifetime = data.get("expires_in").and_then(Value::as_f64);
    let lifetime = lifetime
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .unwrap_or(DEFAULT_TOKEN_LIFETIME);
    // Cap the lifetime at one day, because larger values are not reliable.
    let lifetime = lifetime.min(Duration::from_secs(86_400));
    let refresh_at = Instant::now() + lifetime.checked_sub(REFRESH_MARGIN).unwrap_or(lifetime / 2);
    Ok(AccessToken { header: sensitive_value(format!("Bearer {token}"))?, refresh_at })
}

/// Returns whether `code` looks like an OAuth error code (RFC 6749, 5.2). No other part of the response is shown.
fn is_error_code(code: &str) -> bool {
    code.len() <= 40 && code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

fn encode_pairs(pairs: &[(&str, &str)]) -> String {
    let pairs: Vec<String> = pairs
        .iter()
        .map(|(name, value)| format!("{}={}", encode_component(name), encode_component(value)))
        .collect();
    pairs.join("&")
}

/// Percent-encodes `text` for a form. All servers accept `%20` for a space.
fn encode_component(text: &str) -> String {
    super::parts::percent_encode(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn form_encoding_escapes_special_characters() {
        assert_eq!(
            encode_pairs(&[("scope", "a b"), ("client_secret", "p&q=%é")]),
            "scope=a%20b&client_secret=p%26q%3D%25%C3%A9"
        );
    }

    #[test]
    fn only_error_codes_are_shown() {
        assert!(is_error_code("invalid_client"));
        assert!(!is_error_code("the secret hunter2 is wrong") && !is_error_code(&"x".repeat(41)));
    }
}
