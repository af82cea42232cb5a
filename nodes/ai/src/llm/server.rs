//! The connection to a model server: its address, its key, and requests with limits on time and size.

use std::{
    ops::ControlFlow,
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_nodes_kit::{blocking::blocking, secret::SecretRef};
use kailash_nodes_net::http::{
    HttpClient,
    error::{from_reqwest, redacted_url, timeout},
    parts::parse_url,
    response::read_body,
};
use reqwest::{
    Method, Response, Url,
    header::{AUTHORIZATION, CONNECTION, HeaderValue},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use super::{failure, lines::LineBuffer};

/// The time that a server has for an answer, unless the settings give another.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum size of a reply, and of one line of a stream.
pub(super) const MAX_REPLY_BYTES: usize = 64 << 20;
/// The maximum size of the body of an error status.
const MAX_ERROR_BYTES: usize = 64 << 10;

/// The address of a model server, and how to call it. Creating one contacts nothing.
///
/// Requests follow no redirects, so the key and the prompts reach only this server.
#[derive(Clone, Debug)]
pub struct ModelServer {
    url: Url,
    api_key: Option<SecretRef>,
    timeout: Duration,
    client: HttpClient,
}

impl ModelServer {
    /// Describes the server at `base_url`, without a key and with a timeout of 120 s.
    ///
    /// # Errors
    /// Kind `Invalid`, code `http.url`, unless it is an http or https URL without a user or password.
    pub fn new(base_url: &str) -> Result<Self> {
        let url = parse_url(base_url)?;
        if !url.username().is_empty() || url.password().is_some() {
            let error = Error::invalid("http.url", "the URL of a model server has a user or a password");
            return Err(error.with_hint("remove them, and set `api_key`"));
        }
        Ok(Self { url, api_key: None, timeout: DEFAULT_TIMEOUT, client: HttpClient::default() })
    }

    /// Sets the bearer token, which is read for each request.
    #[must_use]
    pub fn with_api_key(self, api_key: Option<SecretRef>) -> Self {
        Self { api_key, ..self }
    }

    /// Sets how long to wait for an answer, or for the next piece of a stream.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sends requests through `client`, and so under its node policy.
    pub(super) fn with_client(self, client: HttpClient) -> Self {
        Self { client, ..self }
    }

    /// Returns the same server with another base path.
    pub(super) fn with_path(mut self, path: &str) -> Self {
        self.url.set_path(path);
        self
    }

    pub(super) fn url(&self) -> &Url {
        &self.url
    }

    /// Returns the base path without a trailing slash.
    pub(super) fn path(&self) -> &str {
        self.url.path().trim_end_matches('/')
    }

    /// Gets the JSON at `path`.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.exchange(path, None).await
    }

    /// Posts `body` to `path` and returns the JSON of the reply.
    pub(super) async fn post<T: DeserializeOwned>(&self, path: &str, body: &Json) -> Result<T> {
        self.exchange(path, Some(body)).await
    }

    async fn exchange<T: DeserializeOwned>(&self, path: &str, body: Option<&Json>) -> Result<T> {
        let call = self.prepare(path).boxed().await?;
        let reply = async {
            let response = call.send(body).await?;
            read_body(response, MAX_REPLY_BYTES, true).await.map_err(|error| match error.kind() {
                ErrorKind::Limit => call.too_large(MAX_REPLY_BYTES),
                _ if error.code() == "http.io" => call.truncated(),
                _ => error,
            })
        };
        call.decode(&call.within_timeout(reply.boxed()).await?)
    }

    /// Posts `body` to `path`, and passes each line of the reply to `on_line` until that breaks.
    ///
    /// # Errors
    /// Code `llm.truncated` if the reply ends first, and `llm.too_large` after `max_bytes`.
    pub(super) async fn stream(
        &self,
        path: &str,
        body: &Json,
        max_bytes: usize,
        mut on_line: impl FnMut(&ServerCall<'_>, &[u8]) -> Result<ControlFlow<()>> + Send,
    ) -> Result<()> {
        let call = ServerCall { is_stream: true, ..self.prepare(path).boxed().await? };
        let mut response = call.within_timeout(call.send(Some(body)).boxed()).await?;
        let mut lines = LineBuffer::default();
        let mut received = 0_usize;
        loop {
            let next = async { response.chunk().await.map_err(|_| call.truncated()) };
            let Some(chunk) = call.within_timeout(next).await? else { break };
            received = received.saturating_add(chunk.len());
            if received > max_bytes || lines.pending().len() > MAX_REPLY_BYTES {
                return Err(call.too_large(max_bytes.min(MAX_REPLY_BYTES)));
            }
            lines.extend(&chunk);
            while let Some(line) = lines.next_line() {
                if on_line(&call, line)?.is_break() {
                    return Ok(());
                }
            }
        }
        // The last line may lack its line feed. If it cannot be decoded, the server was cut off in the middle of it.
        let last = lines.pending().trim_ascii();
        match (!last.is_empty()).then(|| on_line(&call, last)) {
            Some(Ok(ControlFlow::Break(()))) => Ok(()),
            Some(Err(error)) if error.code() != failure::BAD_REPLY => Err(error),
            _ => Err(call.truncated()),
        }
    }

    async fn prepare(&self, path: &str) -> Result<ServerCall<'_>> {
        let mut url = self.url.clone();
        url.set_path(&format!("{}/{path}", self.path()));
        let key = match self.api_key.clone() {
            None => None,
            Some(secret) => Some(blocking(move || secret.read_blocking("llm.api_key")).await?),
        };
        Ok(ServerCall { server: self, url, key, is_stream: false })
    }

    /// Polls `is_reached` until it returns true. `goal` completes "the server did not".
    pub(super) async fn wait_until<F>(&self, goal: &str, is_reached: impl Fn() -> F + Send) -> Result<()>
    where
        F: Future<Output = Result<bool>> + Send,
    {
        const POLL_INTERVAL: Duration = Duration::from_millis(100);
        let start = Instant::now();
        while !is_reached().await? {
            if start.elapsed() >= self.timeout {
                let message = format!("the server did not {goal} within {:?}", self.timeout);
                return Err(
                    Error::new(ErrorKind::Timeout, "http.timeout", message).at(redacted_url(&self.url))
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// The field of a reply in which a server reports a failure.
#[derive(Default, Deserialize)]
struct ReportedError {
    error: Option<Json>,
}

/// One request to a server.
pub(super) struct ServerCall<'a> {
    server: &'a ModelServer,
    url: Url,
    key: Option<String>,
    is_stream: bool,
}

impl ServerCall<'_> {
    /// Sends the request, as a POST if it has a body. Fails unless the status is 2xx.
    async fn send(&self, body: Option<&Json>) -> Result<Response> {
        let client = self.server.client.for_url(&self.url).await?;
        let mut request = match body {
            Some(body) => client.request(Method::POST, &self.url)?.json(body),
            None => client.request(Method::GET, &self.url)?,
        };
        if self.is_stream {
            // llama-server closes the connection after a stream without notice, which can break the next request.
            request = request.header(CONNECTION, "close");
        }
        if let Some(key) = &self.key {
            let mut value = HeaderValue::try_from(format!("Bearer {key}")).map_err(|_| {
                Error::invalid("llm.api_key", "the API key has characters that a header cannot carry")
            })?;
            value.set_sensitive(true);
            request = request.header(AUTHORIZATION, value);
        }
        let response = request.send().await.map_err(|error| match from_reqwest(error, &self.url, true) {
            error if error.code() == "http.connect" => {
                error.with_hint("start the model server, or name another one in `base_url`")
            }
            error => error,
        })?;
        if response.status().is_success() {
            return Ok(response);
        }
        let status = response.status();
        let headers = response.headers().clone();
        // The status alone is enough if its body cannot be read.
        let body = read_body(response, MAX_ERROR_BYTES, true).await.unwrap_or_default();
        Err(failure::from_status(status, &headers, &body, &self.url, self.key.as_deref()))
    }

    async fn within_timeout<T>(&self, step: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.server.timeout;
        tokio::time::timeout(limit, step).await.unwrap_or_else(|_| {
            Err(timeout(&self.url, Some(limit), true).with_hint("raise `timeout_s`, or lower `max_tokens`"))
        })
    }

    /// Decodes a reply or a piece of a stream. Servers report some errors in it, with the status 200.
    pub(super) fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T> {
        let malformed = |error: serde_json::Error| {
            let reason = failure::printable(&error.to_string(), self.key.as_deref());
            failure::bad_reply(&reason).at(redacted_url(&self.url))
        };
        if bytes.trim_ascii_start().starts_with(b"<") {
            let error = failure::bad_reply("it is an HTML page, as from a proxy or a sign-in form");
            return Err(error.at(redacted_url(&self.url)));
        }
        // Two passes, because a tree of the whole reply needs 32 bytes or more for each number of a vector.
        let is_object = bytes.trim_ascii_start().starts_with(b"{");
        let reported: ReportedError = if is_object {
            serde_json::from_slice(bytes).map_err(malformed)?
        } else {
            ReportedError::default()
        };
        match failure::from_reply(&json!({"error": reported.error}), self.key.as_deref()) {
            Some(error) => Err(error.at(redacted_url(&self.url))),
            None => serde_json::from_slice(bytes).map_err(malformed),
        }
    }

    fn truncated(&self) -> Error {
        failure::truncated().at(redacted_url(&self.url))
    }

    fn too_large(&self, max_bytes: usize) -> Error {
        Error::new(ErrorKind::Limit, "llm.too_large", format!("the reply is longer than {max_bytes} bytes"))
            .with_retry(Retry::Never)
            .with_fixed_limit("lower `max_tokens` or `batch_size`")
            .at(redacted_url(&self.url))
    }
}

/// Removes the null fields of an object. Servers treat an absent setting as their default, and some reject null.
pub(super) fn without_nulls(mut object: Json) -> Json {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}
