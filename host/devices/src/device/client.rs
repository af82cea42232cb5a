//! The HTTP client of a device for its hub.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_host_base::{
    config::Endpoint,
    http_client::{client, describe_error, is_loopback},
};
use reqwest::{
    Client, RequestBuilder, Response, StatusCode, Url,
    header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, RETRY_AFTER},
};
use serde::Deserialize;

use crate::uplink::{self, DeviceCredentials, Enrolment};

/// The code of an error that got no answer from the hub.
pub(super) const UNREACHABLE: &str = "hub.unreachable";

/// The code of an error for a request that the hub, or a proxy before it, finds too large.
pub(super) const TOO_LARGE: &str = "hub.too_large";

const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for a request without a body.
const BASE_TIMEOUT: Duration = Duration::from_secs(30);

/// The slowest link on which a request of any size still succeeds.
const MIN_BYTES_PER_SECOND: u64 = 2048;

/// The most characters of the hub's explanation that an error quotes.
const MAX_DETAIL_CHARS: usize = 300;

pub(super) struct HubClient {
    client: Client,
    hub: Endpoint,
}

/// The part of a problem response that is shown to the user.
#[derive(Deserialize)]
struct HubProblem {
    detail: String,
}

impl HubClient {
    /// Builds a client. Blocks while it reads certificates.
    pub(super) fn new(hub: &Endpoint, ca_file: Option<&Path>) -> Result<Self> {
        let url = hub.as_str().parse::<Url>().map_err(|error| Error::internal(error.to_string()))?;
        if url.scheme() == "http" && !is_loopback(&url) {
            tracing::warn!(
                target: "kailash::host::device::client",
                hub = hub.as_str(),
                "the key and the results travel unencrypted; use an https URL"
            );
        }
        Ok(Self { client: client(&url, ca_file)?, hub: hub.clone() })
    }

    pub(super) fn hub(&self) -> &Endpoint {
        &self.hub
    }

    pub(super) async fn check_health(&self) -> Result<()> {
        self.send(self.client.get(self.url(uplink::HEALTH_PATH)).timeout(HEALTH_TIMEOUT)).await.map(drop)
    }

    pub(super) async fn enrol(&self, enrolment: &Enrolment) -> Result<DeviceCredentials> {
        let body = self.send(self.client.post(self.url(uplink::ENROL_PATH)).json(enrolment)).await?;
        serde_json::from_slice(&body).map_err(|_| self.not_a_hub())
    }

    /// Posts an encoded message, and decodes the reply.
    pub(super) async fn exchange<T: serde::de::DeserializeOwned>(
        &self,
        path: &str,
        key: &str,
        message: Bytes,
    ) -> Result<T> {
        let mut authorization = HeaderValue::try_from(format!("Bearer {}", key.trim())).map_err(|_| {
            Error::invalid("device.credentials", "the key contains characters that no key has")
        })?;
        authorization.set_sensitive(true);
        let timeout = BASE_TIMEOUT + Duration::from_secs(message.len() as u64 / MIN_BYTES_PER_SECOND);
        let request = self.client.post(self.url(path)).timeout(timeout).body(message);
        let request = request.header(AUTHORIZATION, authorization).header(CONTENT_TYPE, uplink::MEDIA_TYPE);
        // A captive portal answers 200 with a page.
        uplink::decode(&self.send(request).await?)
            .map_err(|error| if error.code() == "uplink.message" { self.not_a_hub() } else { error })
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.hub.as_str().trim_end_matches('/'))
    }

    async fn send(&self, request: RequestBuilder) -> Result<Vec<u8>> {
        let response = request.send().await.map_err(|error| self.unreachable(&describe_error(&error)))?;
        let status = response.status();
        let retry_after =
            response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let body = self.read_body(response).await;
        if status.is_success() {
            return body;
        }
        let error = response_error(status, &body.unwrap_or_default());
        Err(match retry_after {
            Some(seconds) => error.with_retry(Retry::After(Duration::from_secs(seconds))),
            None => error,
        })
    }

    async fn read_body(&self, mut response: Response) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(chunk) =
            response.chunk().await.map_err(|error| self.unreachable(&describe_error(&error)))?
        {
            if body.len() + chunk.len() > uplink::MAX_MESSAGE_BYTES {
                return Err(self.not_a_hub());
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    fn unreachable(&self, cause: &str) -> Error {
        Error::new(
            ErrorKind::Unavailable,
            UNREACHABLE,
            format!("cannot reach {}: {cause}", self.hub.as_str()),
        )
        .with_retry(Retry::After(Duration::ZERO))
    }

    fn not_a_hub(&self) -> Error {
        self.unreachable("the answer does not come from a hub")
            .with_hint("check the URL, and any proxy or portal")
    }
}

/// Converts a failed response. The hub explains each refusal, so one without an explanation comes from elsewhere.
fn response_error(status: StatusCode, body: &[u8]) -> Error {
    if let Ok(HubProblem { detail }) = serde_json::from_slice(body) {
        let detail: String = detail.chars().filter(|c| !c.is_control()).take(MAX_DETAIL_CHARS).collect();
        return status_error(status, format!("the hub answered {status}: {detail}"));
    }
    let message = format!("a proxy or another server answered {status} in place of the hub");
    if status == StatusCode::PAYLOAD_TOO_LARGE {
        // A dead letter keeps only the message.
        return status_error(
            status,
            format!("{message}; raise its limit, such as `client_max_body_size` of nginx"),
        );
    }
    status_error(status, message).with_hint("check the URL, and any proxy or portal; no result is lost")
}

fn status_error(status: StatusCode, message: String) -> Error {
    match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            Error::new(ErrorKind::Denied, "hub.denied", message)
                .with_hint("get a new code from the hub, and run `kailash edge enrol`; no result is lost")
        }
        StatusCode::PAYLOAD_TOO_LARGE => {
            Error::new(ErrorKind::Limit, TOO_LARGE, message).with_retry(Retry::Never)
        }
        StatusCode::NOT_FOUND => Error::missing("hub.refused", message)
            .with_hint("check the URL, and that the host there has a `[devices]` section"),
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => unavailable(message),
        _ if status.is_server_error() => unavailable(message),
        _ => Error::invalid("hub.refused", message),
    }
}

fn unavailable(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "hub.busy", message).with_retry(Retry::After(Duration::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_of_a_proxy_is_not_blamed_on_the_hub() {
        for (status, body, advice) in [
            (StatusCode::FORBIDDEN, r#"{"detail": "revoked"}"#, "kailash edge enrol"),
            (StatusCode::FORBIDDEN, "<html>", "any proxy"),
            (StatusCode::PAYLOAD_TOO_LARGE, "<html>", "client_max_body_size"),
        ] {
            let error = format!("{:?}", response_error(status, body.as_bytes()));
            assert!(error.contains(advice), "{error}");
        }
    }
}
