//! Sends a request with a timeout per attempt, retries, and redirects that do not leak secrets.
//!
//! ```text
//! attempt ─> request ──> 3xx: next request (secrets only within one origin)
//!    ^          │
//!    └─ wait <──┴─ no connection, 429, 5xx: retry, if that is safe and attempts remain
//! ```

use std::{borrow::Cow, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Retry, exec::RetryDelays, node::Context, secrets};
use reqwest::{Response, StatusCode, Url};

use super::{
    compression::decompress,
    credentials::mask_repeated_secrets,
    digest,
    error::{after_redirect, from_reqwest, redacted_url, timeout},
    executor::AuthHeader,
    origin::AllowedOrigins,
    policy_client::PolicyClient,
    prepared_request::PreparedRequest,
    rate::{RATE_LIMITED, RateLimitGate},
    redirect::{apply_redirect, next_url},
    response::{BufferedResponse, read_body_within, too_large},
    s3, throttling,
};

/// The maximum number of redirects to follow.
pub const MAX_REDIRECTS: usize = 10;
/// The maximum delay before a retry. If the server requests a longer one, the request is not retried.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Sends requests with the timeout, size limit, redirect and retry settings of a node.
#[derive(Clone, Debug)]
pub(super) struct RequestSender {
    pub(super) timeout: Duration,
    pub(super) max_response_bytes: usize,
    /// The character set of responses from the config, if any.
    pub(super) encoding: Option<&'static encoding_rs::Encoding>,
    pub(super) follow_redirects: bool,
    pub(super) retries: u32,
    pub(super) backoff: Duration,
    /// The origins that requests may access. `None` allows all.
    pub(super) allowed_origins: Option<AllowedOrigins>,
    /// The rate limit that every request must pass.
    pub(super) gate: Option<RateLimitGate>,
}

impl RequestSender {
    /// Sends `request` with the header `secret` and returns the response, regardless of its status.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub(super) async fn send(
        &self,
        client: &PolicyClient,
        request: &PreparedRequest,
        secret: Option<AuthHeader>,
        cx: &Context,
    ) -> Result<BufferedResponse> {
        request.warn_of_json_as_form(cx);
        let mut attempt = 0;
        let mut waited = Duration::ZERO;
        loop {
            cx.check()?;
            let outcome = self.attempt(client, request, secret.clone(), &mut waited, cx).boxed().await;
            let should_retry = attempt < self.retries && is_retryable(&outcome, request.idempotent);
            let wait = match &outcome {
                Ok(response) => throttling::requested_delay(response.status, &response.headers, cx.clock()),
                Err(_) => None,
            };
            let wait = wait.unwrap_or_else(|| self.retry_delay(attempt));
            if !should_retry
                || wait > MAX_RETRY_DELAY
                || cx.deadline().is_some_and(|remaining| remaining <= wait)
            {
                return outcome.map(|response| BufferedResponse { waited, ..response });
            }
            attempt += 1;
            tracing::debug!(
                target: "kailash_nodes::http::send",
                url = redacted_url(&request.url),
                attempt,
                ?wait,
                "retrying HTTP request"
            );
            tokio::time::sleep(wait).await;
        }
    }

    /// Returns the backoff after the zero-based `attempt`, for use when the server requests no delay.
    fn retry_delay(&self, attempt: u32) -> Duration {
        RetryDelays::new(self.backoff, MAX_RETRY_DELAY).doubled(attempt.min(16))
    }

    /// Sends one request and follows its redirects. Time spent at the gate is added to `waited` and does not count
    /// towards the timeout.
    ///
    /// # Errors
    /// Code `http.in_doubt` if a non-idempotent request fails after a redirect, because the server may have executed
    /// it.
    async fn attempt(
        &self,
        client: &PolicyClient,
        request: &PreparedRequest,
        secret: Option<AuthHeader>,
        waited: &mut Duration,
        cx: &Context,
    ) -> Result<BufferedResponse> {
        let idempotent = request.idempotent;
        let has_secret_url = secrets::mask_urls(request.url.as_str().to_owned()) != request.url.as_str();
        let is_from_s3 = request.signer.is_some();
        let mut redirected = false;
        match self.send_and_follow(client, request, secret, waited, &mut redirected, cx).await {
            Ok(response) => Ok(BufferedResponse { redirected, has_secret_url, is_from_s3, ..response }),
            Err(error) if redirected && !idempotent && error.code() != "http.redirect" => {
                Err(after_redirect(error))
            }
            Err(error) => Err(error),
        }
    }

    /// As [`Self::attempt`], but returns errors unchanged. Sets `redirected` at the first redirect.
    async fn send_and_follow(
        &self,
        client: &PolicyClient,
        first: &PreparedRequest,
        mut secret: Option<AuthHeader>,
        waited: &mut Duration,
        redirected: &mut bool,
        cx: &Context,
    ) -> Result<BufferedResponse> {
        let mut request = Cow::Borrowed(first);
        let mut elapsed = Duration::ZERO;
        for _ in 0..=MAX_REDIRECTS {
            if let Some(origins) = &self.allowed_origins {
                origins.check(&request.url)?;
            }
            if let Some(gate) = &self.gate {
                *waited += gate.acquire(&request.url).await?;
            }
            let started = cx.clock().monotonic();
            let hop = tokio::time::timeout(
                self.timeout.saturating_sub(elapsed),
                self.hop(client, &request, &secret, cx),
            );
            let hop = hop
                .await
                .unwrap_or_else(|_| Err(timeout(&request.url, Some(self.timeout), request.idempotent)))?;
            elapsed += cx.clock().monotonic().saturating_since(started);
            match hop {
                HopOutcome::Redirect(status, next) => {
                    *redirected = true;
                    apply_redirect(request.to_mut(), &mut secret, status, &first.url, next, cx)?;
                }
                HopOutcome::Final(mut response) => {
                    mask_repeated_secrets(&mut response, &request, &first.url, secret.as_ref());
                    if let Some(gate) = &self.gate {
                        let wait =
                            throttling::requested_delay(response.status, &response.headers, cx.clock());
                        gate.record_response(&request.url, response.effective_status(), wait);
                    }
                    return Ok(BufferedResponse { elapsed, ..response });
                }
            }
        }
        let message =
            format!("more than {MAX_REDIRECTS} redirects, the last one to {}", redacted_url(&request.url));
        Err(Error::new(ErrorKind::Limit, "http.redirects", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("use the final URL, and check for a loop of redirects"))
    }

    /// Sends one request and reads its response.
    async fn hop(
        &self,
        client: &PolicyClient,
        request: &PreparedRequest,
        secret: &Option<AuthHeader>,
        cx: &Context,
    ) -> Result<HopOutcome> {
        let mut response = send_once(client, request, secret.as_ref(), cx).await?;
        let mut status = response.status();
        if let Some(next) = self.follow_redirects.then(|| next_url(&response)).flatten() {
            return next.map(|next| HopOutcome::Redirect(status, next));
        }
        let mut headers = std::mem::take(response.headers_mut());
        let url = response.url().clone();

        let mut memory = cx.reservation("the response");
        let body = read_body_within(response, self.max_response_bytes, request.idempotent, Some(&mut memory))
            .await?;
        let body = decompress(body, &mut headers, self.max_response_bytes, Some(&mut memory))
            .map_err(|error| error.at(redacted_url(&url)))?
            .ok_or_else(|| too_large(&url, self.max_response_bytes))?;

        if status == StatusCode::OK && request.signer.is_some() {
            status = s3::status_of_reported_error(&request.method, &body).unwrap_or(status);
        }

        let elapsed = Duration::ZERO;
        let waited = Duration::ZERO;
        let encoding = self.encoding;
        Ok(HopOutcome::Final(BufferedResponse {
            status,
            headers,
            url,
            body,
            elapsed,
            waited,
            redirected: false,
            has_secret_url: false,
            is_from_s3: false,
            encoding,
        }))
    }
}

/// The outcome of one request in a redirect chain.
enum HopOutcome {
    Redirect(StatusCode, Url),
    Final(BufferedResponse),
}

/// Sends `request` with its credentials, and returns the response as soon as its head has arrived.
pub(super) async fn send_once(
    client: &PolicyClient,
    request: &PreparedRequest,
    secret: Option<&AuthHeader>,
    cx: &Context,
) -> Result<Response> {
    let mut headers = request.headers.clone();
    if let Some((name, value)) = secret {
        headers.insert(name, value.clone());
    }

    let mut url = Cow::Borrowed(&request.url);
    if let Some(signer) = &request.signer {
        let body = request.body.clone().unwrap_or_default();
        url = Cow::Owned(signer.sign(&request.method, &request.url, &mut headers, body, cx).await?);
    }

    let mut builder = client.request(request.method.clone(), &url)?.headers(headers);
    if let Some(body) = &request.body {
        builder = builder.body(body.clone());
    }
    digest::send(builder, request.password_use)
        .boxed()
        .await
        .map_err(|error| from_reqwest(error, &request.url, request.idempotent))
}

/// Returns whether a retry may succeed and is safe.
fn is_retryable(outcome: &Result<BufferedResponse>, idempotent: bool) -> bool {
    match outcome {
        Ok(response) => {
            let status = response.effective_status();
            idempotent && (status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error())
        }
        // Without a connection, nothing was sent. After a redirect, a non-idempotent request has a different code.
        Err(error) if error.code() == "http.connect" => true,
        Err(error) if error.code() == RATE_LIMITED => false,
        Err(error) => idempotent && error.retry() != Retry::Never,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_the_maximum_without_overflow() {
        let sender = RequestSender {
            timeout: Duration::from_secs(1),
            max_response_bytes: 1,
            encoding: None,
            follow_redirects: true,
            retries: u32::MAX,
            backoff: Duration::from_millis(500),
            allowed_origins: None,
            gate: None,
        };
        assert_eq!(sender.retry_delay(0), Duration::from_millis(500));
        assert_eq!(sender.retry_delay(3), Duration::from_secs(4));
        for attempt in [7, 16, u32::MAX] {
            assert_eq!(sender.retry_delay(attempt), MAX_RETRY_DELAY);
        }
    }
}
