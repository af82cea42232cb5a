//! Delivers alert notifications to a webhook as JSON: in order, one at a time, with retries.
//!
//! Delivery is at least once; the host id and the sequence number identify duplicates.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    exec::{Backoff, Jitter, RetryPolicy},
};
use kailash_edge::monitor::alerts::Notification;
use kailash_host_base::{
    config::MonitorSection,
    http_client::{client, client_builder, describe_error},
    unusable_files::UnusableFiles,
};
use kailash_nodes::SecretRef;
use kailash_runtime::task;
use reqwest::{
    Client, StatusCode, Url,
    header::{AUTHORIZATION, HeaderValue, RETRY_AFTER},
};
use serde::Serialize;
use tokio::time::sleep;

use crate::monitor_json::to_monitor_json;

/// The delays between delivery attempts. Notifications never expire.
const RETRY_POLICY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    delay_ms: 500,
    max_delay_ms: 300_000,
    backoff: Backoff::Exponential,
    jitter: Jitter::None,
};

/// The client that posts alerts to the webhook.
#[derive(Clone)]
pub(crate) struct Webhook {
    client: Client,
    url: Url,
    token: Option<SecretRef>,
    host: String,
}

/// The request body.
#[derive(Serialize)]
struct WebhookPayload<'n> {
    /// The host id. Each host has its own sequence numbers.
    host: &'n str,
    #[serde(flatten)]
    notice: &'n Notification,
}

impl Webhook {
    /// Builds the webhook of `section`, if it has one, for the alerts of `host`. Blocks while it reads the secret.
    ///
    /// # Errors
    /// A missing environment variable, or one without a valid token. Unusable files are reported instead.
    pub(crate) fn from_config(
        section: &MonitorSection,
        host: &str,
        unusable: &UnusableFiles,
    ) -> Result<Option<Self>> {
        let Some(webhook) = &section.webhook else { return Ok(None) };
        let invalid = |message: String| Error::invalid("config.webhook", message);
        let url = webhook.as_str().parse::<Url>();
        let url = url.map_err(|error| invalid(format!("invalid URL: {error}")).at("monitor.webhook"))?;
        let token = section.webhook_token.clone();
        if let Some(secret) = &token
            && let Err(error) = bearer_header(secret)
        {
            let SecretRef::File(file) = secret else { return Err(error) };
            // The token is read again for each notification.
            unusable.report(file, "alerts wait until the webhook's token can be read", error);
        }
        let ca_file = section.webhook_ca_file.as_deref();
        let client = match (client(&url, ca_file), ca_file) {
            (Err(error), Some(file)) => {
                unusable.report(file, "no alerts are sent to the webhook", error);
                return Ok(None);
            }
            (client, _) => client?,
        };
        Ok(Some(Self { client, url, token, host: host.to_owned() }))
    }

    /// Sends a notification until the webhook accepts it or rejects it permanently.
    pub(crate) async fn deliver(&self, notification: &Notification) {
        for attempt in 1.. {
            let Err(error) = self.send(notification).await else {
                if attempt > 1 {
                    tracing::info!(target: "kailash::host::webhook", attempt, "the webhook accepts alerts again");
                }
                return;
            };
            let Some(delay) = RETRY_POLICY.next_delay(attempt, &error, 0.0) else {
                let alert = notification.alert.alert_id;
                return tracing::warn!(
                    target: "kailash::host::webhook",
                    alert,
                    %error,
                    "the webhook rejected a notification; dropping it"
                );
            };
            if attempt == 1 {
                tracing::warn!(
                    target: "kailash::host::webhook",
                    %error,
                    "cannot deliver alerts to the webhook; retrying"
                );
            }
            sleep(delay).await;
        }
    }

    /// Sends a notification once. The error's retry advice shows whether a later attempt can succeed.
    async fn send(&self, notification: &Notification) -> Result<()> {
        let body = to_monitor_json(&WebhookPayload { host: &self.host, notice: notification })?;
        let mut request = self.client.post(self.url.clone()).json(&body);
        let failed = |message: String| Error::new(ErrorKind::Unavailable, "monitor.webhook", message);
        if let Some(secret) = self.token.clone() {
            // Read for each request, because tokens are rotated while the host runs.
            let token = task::blocking(move || bearer_header(&secret)).await;
            let token = token.map_err(|error| {
                failed(format!("cannot read the webhook's token: {error}"))
                    .with_retry(Retry::After(Duration::ZERO))
            })?;
            request = request.header(AUTHORIZATION, token);
        }
        let response = request.send().await.map_err(|error| failed(describe_error(&error)))?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        // A rejected token may be in the middle of a rotation.
        let is_transient = matches!(
            status,
            StatusCode::UNAUTHORIZED
                | StatusCode::FORBIDDEN
                | StatusCode::REQUEST_TIMEOUT
                | StatusCode::TOO_MANY_REQUESTS
        );
        let retry = if status.is_client_error() && !is_transient {
            Retry::Never
        } else {
            let retry_after = response
                .headers()
                .get(RETRY_AFTER)
                .and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
            let max_delay = Duration::from_millis(RETRY_POLICY.max_delay_ms);
            Retry::After(retry_after.map_or(Duration::ZERO, Duration::from_secs).min(max_delay))
        };
        Err(failed(format!("the webhook responded with {status}")).with_retry(retry))
    }
}

/// Checks the files of the webhook, if there is one. Blocks.
pub(crate) fn check(section: &MonitorSection) -> Result<()> {
    if section.webhook.is_none() {
        return Ok(());
    }
    if let Some(secret @ SecretRef::File(_)) = &section.webhook_token {
        bearer_header(secret)?;
    }
    section.webhook_ca_file.as_deref().map_or(Ok(()), |file| client_builder(Some(file), false).map(drop))
}

/// Builds the `Authorization` header value. Blocks while it reads the secret.
fn bearer_header(secret: &SecretRef) -> Result<HeaderValue> {
    let token = secret.read_blocking("config.secret")?;
    let mut header = HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| Error::invalid("config.webhook", format!("{secret} does not hold a valid token")))?;
    header.set_sensitive(true);
    Ok(header)
}
