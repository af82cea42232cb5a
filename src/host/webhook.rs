//! Lets a webhook hear of alerts: each notice as JSON, in order, one at a time, until it was taken.
//!
//! A notice stays in the monitor until the webhook has taken or refused it, also over a new start of the host. So one may come
//! twice; host and number tell that.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    exec::{Backoff, Jitter, RetryPolicy},
};
use kailash_edge::monitor::{Monitoring, alerts::Notification};
use kailash_nodes::SecretRef;
use reqwest::{
    Client, StatusCode, Url,
    header::{AUTHORIZATION, HeaderValue, RETRY_AFTER},
};
use serde::Serialize;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{
    client::{cause, client, client_builder},
    config::MonitorSection,
    readable,
    unusable::UnusableFiles,
};

/// How often is looked for notices.
const LOOK: Duration = Duration::from_millis(500);

/// The waits before a notice is sent again. It is never given up for being late.
const AGAIN: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    delay_ms: 500,
    max_delay_ms: 300_000,
    backoff: Backoff::Exponential,
    jitter: Jitter::None,
};

/// Where alerts are posted to.
#[derive(Clone)]
pub(super) struct Webhook {
    client: Client,
    url: Url,
    token: Option<SecretRef>,
    monitoring: Monitoring,
    host: String,
}

/// What is posted.
#[derive(Serialize)]
struct Sent<'n> {
    /// The host, as each counts its own notices.
    host: &'n str,
    #[serde(flatten)]
    notice: &'n Notification,
}

impl Webhook {
    /// The webhook that `section` names, if it does, for the alerts of `host`. Blocks while the secret is read.
    ///
    /// # Errors
    /// A missing variable, or one that holds no token. Unusable files are reported instead.
    pub(super) fn of(
        section: &MonitorSection,
        monitoring: &Monitoring,
        host: &str,
        unusable: &UnusableFiles,
    ) -> Result<Option<Self>> {
        let Some(webhook) = &section.webhook else { return Ok(None) };
        let wrong = |message: String| Error::invalid("config.webhook", message);
        let url = webhook.as_str().parse::<Url>();
        let url = url.map_err(|error| wrong(format!("that is no URL: {error}")).at("monitor.webhook"))?;
        let token = section.webhook_token.clone();
        if let Some(secret) = &token
            && let Err(error) = bearer(secret)
        {
            let SecretRef::File(file) = secret else { return Err(error) };
            // The token is read again for each notice.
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
        Ok(Some(Self { client, url, token, monitoring: monitoring.clone(), host: host.to_owned() }))
    }

    /// Sends notices until `stop`.
    pub(super) async fn deliver(self, stop: CancellationToken) -> Result<()> {
        stop.run_until_cancelled(self.deliver_all()).await;
        Ok(())
    }

    async fn deliver_all(&self) {
        loop {
            let next =
                self.monitoring.with(|monitor, _| monitor.alert_store().outbox().waiting().next().cloned());
            let Some(notice) = next else {
                sleep(LOOK).await;
                continue;
            };
            self.deliver_one(&notice).await;
            self.monitoring.with(|monitor, _| monitor.alert_store_mut().delivered(notice.sequence));
        }
    }

    /// Sends a notice until it is taken or refused.
    async fn deliver_one(&self, notice: &Notification) {
        for attempt in 1.. {
            let Err(error) = self.send(notice).await else {
                if attempt > 1 {
                    tracing::info!(attempt, "the webhook takes alerts again");
                }
                return;
            };
            let Some(wait) = AGAIN.next_delay(attempt, &error, 0.0) else {
                let alert = notice.alert.alert_id;
                return tracing::warn!(alert, %error, "the webhook refuses a notice, which is dropped");
            };
            if attempt == 1 {
                tracing::warn!(%error, "the webhook takes no alerts, which wait");
            }
            sleep(wait).await;
        }
    }

    /// Sends a notice once. The error says whether the webhook may take it later.
    async fn send(&self, notice: &Notification) -> Result<()> {
        let content = readable(&Sent { host: &self.host, notice })?;
        let mut request = self.client.post(self.url.clone()).json(&content);
        let failed = |message: String| Error::new(ErrorKind::Unavailable, "monitor.webhook", message);
        if let Some(secret) = self.token.clone() {
            // Anew each time, as tokens are replaced while the host runs.
            let token = tokio::task::spawn_blocking(move || bearer(&secret)).await;
            let token = token.unwrap_or_else(|error| Err(Error::internal(error.to_string())));
            let token = token.map_err(|error| {
                failed(format!("its token: {error}")).with_retry(Retry::After(Duration::ZERO))
            })?;
            request = request.header(AUTHORIZATION, token);
        }
        let response = request.send().await.map_err(|error| failed(cause(&error)))?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        // A token that is refused may be one that is just being replaced.
        let passes = matches!(
            status,
            StatusCode::UNAUTHORIZED
                | StatusCode::FORBIDDEN
                | StatusCode::REQUEST_TIMEOUT
                | StatusCode::TOO_MANY_REQUESTS
        );
        let retry = if status.is_client_error() && !passes {
            Retry::Never
        } else {
            let asked =
                response.headers().get(RETRY_AFTER).and_then(|wait| wait.to_str().ok()?.parse::<u64>().ok());
            let longest = Duration::from_millis(AGAIN.max_delay_ms);
            Retry::After(asked.map_or(Duration::ZERO, Duration::from_secs).min(longest))
        };
        Err(failed(format!("it answers {status}")).with_retry(retry))
    }
}

/// Checks the files of the webhook, if there is one. Blocks.
pub(super) fn check(section: &MonitorSection) -> Result<()> {
    if section.webhook.is_none() {
        return Ok(());
    }
    if let Some(secret @ SecretRef::File(_)) = &section.webhook_token {
        bearer(secret)?;
    }
    section.webhook_ca_file.as_deref().map_or(Ok(()), |file| client_builder(Some(file), false).map(drop))
}

/// The header that shows a token. Blocks while the secret is read.
fn bearer(secret: &SecretRef) -> Result<HeaderValue> {
    let token = secret.read_blocking("config.secret")?;
    let mut header = HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| Error::invalid("config.webhook", format!("what is at {secret} is no token")))?;
    header.set_sensitive(true);
    Ok(header)
}
