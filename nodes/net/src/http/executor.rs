//! Sends the requests of a node with authentication, and replaces a rejected OAuth token.

use kailash_core::{Error, ErrorKind, Result, node::Context};
use reqwest::{
    StatusCode, Url,
    header::{HeaderName, HeaderValue},
};

use super::{
    AuthConfig, HttpClient, OAuthTokens, credentials::strip_secret_headers, digest::PasswordUse,
    error::redacted_url, policy_client::PolicyClient, prepared_request::PreparedRequest,
    response::BufferedResponse, s3::S3Signer, send::RequestSender,
};

/// An authentication header, whose value is secret.
pub(super) type AuthHeader = (HeaderName, HeaderValue);

/// The client, credentials and send settings of a node.
#[derive(Clone)]
pub(super) struct RequestExecutor {
    pub(super) client: HttpClient,
    pub(super) tokens: OAuthTokens,
    pub(super) auth: Option<AuthConfig>,
    /// The URL in the config. The secret of `auth` is sent only to its origin.
    pub(super) bound_url: Option<Url>,
    /// Whether requests are logged.
    pub(super) log: bool,
    pub(super) sender: RequestSender,
}

impl RequestExecutor {
    /// Sends `request` and returns the response, regardless of its status.
    ///
    /// # Errors
    /// The error of the last attempt, or a failure to obtain the secret or token.
    pub(super) async fn send(&self, request: PreparedRequest, cx: &Context) -> Result<BufferedResponse> {
        if !self.log {
            return self.send_authenticated(request, cx).await;
        }
        let method = request.method.clone();
        let location = redacted_url(&request.url);
        let response = self.send_authenticated(request, cx).await;
        match &response {
            Ok(response) => {
                let status = response.status.as_u16();
                let elapsed = response.elapsed;
                tracing::info!(
                    target: "kailash_nodes::http::executor",
                    unit = %cx.unit(),
                    %method,
                    url = location,
                    status,
                    ?elapsed,
                    "HTTP request completed"
                );
            }
            Err(error) => {
                tracing::info!(
                    target: "kailash_nodes::http::executor",
                    unit = %cx.unit(),
                    %method,
                    url = location,
                    error = error.code(),
                    "HTTP request failed"
                );
            }
        }
        response
    }

    async fn send_authenticated(
        &self,
        mut request: PreparedRequest,
        cx: &Context,
    ) -> Result<BufferedResponse> {
        let client = self.client.get(cx).await?;
        if self.sender.allowed_origins.as_ref().is_some_and(|origins| !origins.is_base(&request.url)) {
            strip_secret_headers(&mut request.headers);
            return self.sender.send(&client, &request, None, cx).await;
        }
        request.password_use = self.password_use();
        let secret = match request.secret.take() {
            Some(secret) => Some(secret),
            None => self.auth_header(&client, &request.url, cx).await?,
        };
        request.signer = self.signer(cx).await?;

        let response = self.sender.send(&client, &request, secret.clone(), cx).await?;
        // The server did not execute a rejected request, so any method can be resent. It may have executed a redirected
        // one.
        let can_retry = response.status == StatusCode::UNAUTHORIZED
            && response.url.origin() == request.url.origin()
            && (request.idempotent || !response.redirected);
        if !can_retry || !self.invalidate_token(secret.as_ref()).await {
            return Ok(response);
        }
        let secret = self.auth_header(&client, &request.url, cx).await?;
        self.sender.send(&client, &request, secret, cx).await
    }

    pub(super) fn password_use(&self) -> PasswordUse {
        match self.auth {
            Some(AuthConfig::Digest { .. }) => PasswordUse::DigestOnly,
            _ => PasswordUse::BasicFirst,
        }
    }

    /// Returns the signer of the requests, if `auth` has one. [`Self::auth_header`] checks their origin.
    pub(super) async fn signer(&self, cx: &Context) -> Result<Option<S3Signer>> {
        match &self.auth {
            Some(AuthConfig::S3(key)) => key.signer(cx).await.map(Some),
            _ => Ok(None),
        }
    }

    /// Evicts the token `rejected` from the cache. Returns false if no new token can be fetched.
    pub(super) async fn invalidate_token(&self, rejected: Option<&AuthHeader>) -> bool {
        let (Some(AuthConfig::OAuth2(grant)), Some((_, token))) = (&self.auth, rejected) else {
            return false;
        };
        self.tokens.invalidate(grant, token).await;
        true
    }

    /// Returns the authentication header for a request to `url`.
    ///
    /// # Errors
    /// Kind `Denied`, code `http.auth.origin`, if `url` is not in the configured origin.
    pub(super) async fn auth_header(
        &self,
        client: &PolicyClient,
        url: &Url,
        cx: &Context,
    ) -> Result<Option<AuthHeader>> {
        if self.auth.is_some()
            && self.bound_url.as_ref().is_none_or(|bound_url| bound_url.origin() != url.origin())
        {
            return Err(origin_mismatch(self.bound_url.as_ref(), url));
        }
        match &self.auth {
            None => Ok(None),
            Some(AuthConfig::OAuth2(grant)) => {
                self.tokens.header(grant, client, &self.sender, cx).await.map(Some)
            }
            Some(auth) => auth.header(cx).await,
        }
    }
}

fn origin_mismatch(bound_url: Option<&Url>, url: &Url) -> Error {
    let origin = |url: &Url| url.origin().ascii_serialization();
    let reason = bound_url.map_or_else(
        || "the config has no URL".to_owned(),
        |bound_url| format!("it is bound to {}", origin(bound_url)),
    );
    Error::new(
        ErrorKind::Denied,
        "http.auth.origin",
        format!("the secret of `auth` is not sent to {}: {reason}", origin(url)),
    )
    .with_hint("set the URL in the node's config; a run can then change its path and query")
}
