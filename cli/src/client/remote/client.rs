//! Sends HTTP requests to a host.

use std::time::Duration;

use kailash_core::{Error, Map, Value, validate::Issue};
use kailash_host::exposure::{is_loopback, is_plain_and_remote};
use kailash_host_api::system::ReadinessResponse;
use kailash_host_base::http_client::client_builder;
use kailash_nodes::SecretRef;
use reqwest::{
    Client as Http, Method, RequestBuilder, Response, Url,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue},
};
use serde::{Serialize, de::DeserializeOwned};

use super::{KEY_VARIABLE, URL_VARIABLE, error::ClientError, json::parse_response, key_reference};
use crate::terminal::{refusal::Refusal, warning::warn};

/// The timeouts for connecting and for each read. A host sends a keepalive on a stream every 15 s.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(45);

/// The default limit on the size of a response that is not a stream.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// An HTTP client for one host.
#[derive(Clone)]
pub(crate) struct HostClient {
    http: Http,
    base: Url,
    token: Option<HeaderValue>,
    max_response_bytes: usize,
}

impl HostClient {
    /// Creates a client for the host at `url`.
    ///
    /// # Errors
    /// Fails if `url` is not a valid host URL, or if the key cannot be read.
    pub(crate) fn new(url: &str, key: Option<&str>) -> Result<Self, ClientError> {
        Self::with_read_timeout(url, key, READ_TIMEOUT)
    }

    /// Like [`new`](Self::new), for a host that may be silent for `timeout`.
    pub(super) fn with_read_timeout(
        url: &str,
        key: Option<&str>,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        let invalid_url = |message: &str| {
            let issue = Issue::error("url.invalid", message);
            ClientError::new(issue.hint("use a URL such as `http://127.0.0.1:8470`"), false)
        };
        let mut base: Url = url.parse().map_err(|_| invalid_url("the URL of the host is invalid"))?;
        if !matches!(base.scheme(), "http" | "https") || base.host_str().is_none() {
            return Err(invalid_url("the URL of a host must start with http:// or https://"));
        }
        if !base.username().is_empty() || base.password().is_some() || base.query().is_some() {
            return Err(invalid_url(
                "the URL of a host must not contain a user, password or query; pass the key with `--key`",
            ));
        }
        if !base.path().ends_with('/') {
            base.set_path(&format!("{}/", base.path()));
        }
        let implied_key = implied_key(&base);
        let token = key.or(implied_key.as_deref()).map(bearer_header).transpose()?;
        if token.is_some() && is_plain_and_remote(&base) {
            // A closed stderr must not prevent the request.
            drop(warn(&format!("the API key is sent to {base} without TLS; use an https:// URL")));
        }
        let mut http = client_builder(None, false)?.connect_timeout(CONNECT_TIMEOUT).read_timeout(timeout);
        if is_loopback(&base) {
            // Never send a loopback request through a proxy.
            http = http.no_proxy();
        }
        let http = http
            .build()
            .map_err(|error| Error::internal(format!("cannot create the HTTP client: {error}")))?;
        Ok(Self { http, base, token, max_response_bytes: MAX_RESPONSE_BYTES })
    }

    /// Sets the limit on the size of a response that is not a stream.
    pub(crate) fn with_response_limit(self, max_response_bytes: usize) -> Self {
        Self { max_response_bytes, ..self }
    }

    /// Returns the URL of the host for display.
    pub(crate) fn url(&self) -> &str {
        self.base.as_str().trim_end_matches('/')
    }

    /// Opens a stream of server-sent events.
    pub(crate) async fn stream(&self, path: &str, query: &[(&str, String)]) -> Result<Response, ClientError> {
        let response = self.get(path, query, "text/event-stream").await?;
        let media_type = response.headers().get(CONTENT_TYPE).and_then(|media_type| media_type.to_str().ok());
        match media_type {
            Some(media_type) if media_type.starts_with("text/event-stream") => Ok(response),
            _ => Err(ClientError::not_a_host(self.url(), "its response is not an event stream")),
        }
    }

    /// Sends a GET request to `path` and parses the JSON response.
    pub(crate) async fn get_json<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, String)],
    ) -> Result<T, ClientError> {
        self.read_json(self.get(path, query, "application/json").await?).await
    }

    /// Sends a request without a body and discards the response.
    pub(crate) async fn send_empty(&self, method: Method, path: &str) -> Result<(), ClientError> {
        self.send(method, path, &[], "application/json").await.map(drop)
    }

    /// Sends a request without a body and parses the JSON response.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
    ) -> Result<T, ClientError> {
        self.read_json(self.send(method, path, &[], "application/json").await?).await
    }

    /// Sends `body` as JSON to `path` and parses the JSON response.
    pub(crate) async fn send_json<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        let request = self.request(method, path, "application/json")?.json(body);
        self.read_json(self.execute(request).await?).await
    }

    async fn get(
        &self,
        path: &str,
        query: &[(&str, String)],
        media_type: &str,
    ) -> Result<Response, ClientError> {
        self.send(Method::GET, path, query, media_type).await
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, String)],
        media_type: &str,
    ) -> Result<Response, ClientError> {
        self.execute(self.request(method, path, media_type)?.query(query)).await
    }

    /// Builds a request with the API key that accepts `media_type`.
    pub(crate) fn request(
        &self,
        method: Method,
        path: &str,
        media_type: &str,
    ) -> Result<RequestBuilder, ClientError> {
        let url = self.base.join(path).map_err(|_| {
            ClientError::not_a_host(self.url(), "the request path cannot be appended to its URL")
        })?;
        let request = self.http.request(method, url).header(ACCEPT, media_type);
        Ok(match &self.token {
            Some(token) => request.header(AUTHORIZATION, token),
            None => request,
        })
    }

    /// Sends `request` and converts an error status into an error.
    pub(crate) async fn execute(&self, request: RequestBuilder) -> Result<Response, ClientError> {
        let response = request.send().await.map_err(|error| ClientError::unreachable(self.url(), &error))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = self.read_body(response).await?;
        Err(ClientError::from_response(self.url(), status, &body))
    }

    /// Posts a request that starts a run, and returns the status of the run. A run that has failed is no error.
    pub(crate) async fn start_run(&self, path: &str, body: &Value) -> Result<Value, ClientError> {
        let request = self.request(Method::POST, path, "application/json")?.json(body);
        let mut run: Map = self.execute_for(request, |run: &Map| run.contains_key("run_id")).await?;
        // In a problem, `status` is that of the response.
        if let Some(status) = run.remove("run_status") {
            run.insert("status", status);
        }
        Ok(run.into())
    }

    /// Asks whether the host accepts runs. One that does not is no error.
    pub(crate) async fn readiness(&self) -> Result<ReadinessResponse, ClientError> {
        self.execute_for(self.request(Method::GET, "ready", "application/json")?, |_| true).await
    }

    /// Sends `request`, and returns a body that `is_answer` accepts, whatever the status of the response.
    async fn execute_for<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
        is_answer: fn(&T) -> bool,
    ) -> Result<T, ClientError> {
        let response = request.send().await.map_err(|error| ClientError::unreachable(self.url(), &error))?;
        let status = response.status();
        let body = self.read_body(response).await?;
        parse_response(&body)
            .ok()
            .filter(is_answer)
            .ok_or_else(|| ClientError::from_response(self.url(), status, &body))
    }

    /// Reads and parses a JSON response.
    pub(crate) async fn read_json<T: DeserializeOwned>(&self, response: Response) -> Result<T, ClientError> {
        let body = self.read_body(response).await?;
        parse_response(&body).map_err(|error| ClientError::not_a_host(self.url(), &error.to_string()))
    }

    /// Reads a response as its type. A command keeps `body` for `--json`, because a later release may add members.
    pub(crate) fn decode<T: DeserializeOwned>(&self, body: &serde_json::Value) -> Result<T, Refusal> {
        T::deserialize(body).map_err(|error| ClientError::not_a_host(self.url(), &error.to_string()).into())
    }

    /// Reads a response that is not a stream.
    pub(crate) async fn read_body(&self, mut response: Response) -> Result<Vec<u8>, ClientError> {
        let mut body = Vec::new();
        while let Some(chunk) =
            response.chunk().await.map_err(|error| ClientError::unreachable(self.url(), &error))?
        {
            if body.len() + chunk.len() > self.max_response_bytes {
                return Err(ClientError::not_a_host(self.url(), "its response exceeds the size limit"));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}

/// Returns the reference to the key in the environment, if that key is for the host at `base`.
fn implied_key(base: &Url) -> Option<String> {
    let named: Url = std::env::var(URL_VARIABLE).ok()?.parse().ok()?;
    let is_same_host = named.origin() == base.origin()
        && named.path().trim_end_matches('/') == base.path().trim_end_matches('/');
    key_reference(KEY_VARIABLE).filter(|_| is_same_host)
}

/// Builds the `Authorization` header from the key reference in `text`.
fn bearer_header(text: &str) -> Result<HeaderValue, ClientError> {
    // `text` may be the key itself, so the error must not contain it.
    let reference = SecretRef::parse(text).ok_or_else(|| {
        let issue = Issue::error(
            "key.reference",
            "`--key` must be a reference, `env:NAME` or `file:PATH`, not the key itself",
        );
        ClientError::new(issue.hint("other users of this machine can see command-line arguments"), false)
    })?;
    let token = reference.read_blocking("key.missing")?;
    let mut header = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| {
        Error::invalid("key.invalid", format!("the value of {reference} is not a valid API key"))
    })?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejection(url: &str, key: Option<&str>) -> Issue {
        match HostClient::new(url, key) {
            Ok(_) => panic!("{url} {key:?} were accepted"),
            Err(error) => *error.issue,
        }
    }

    #[test]
    fn invalid_host_url_is_rejected() {
        for url in ["here", "ftp://host", "http://ada:hunter2@host", "http://host?x=1", "unix:/tmp/x"] {
            let issue = rejection(url, None);
            assert_eq!(issue.code, "url.invalid", "{url}");
            assert!(!format!("{issue:?}").contains("hunter2"));
        }
        assert_eq!(
            HostClient::new("https://proxy.example/kailash", None).unwrap().url(),
            "https://proxy.example/kailash"
        );
    }

    #[test]
    fn key_must_be_a_reference_and_is_never_shown() {
        let issue = rejection("http://127.0.0.1:1", Some("hunter2"));
        assert_eq!(issue.code, "key.reference");
        assert!(!format!("{issue:?}").contains("hunter2"));
        assert_eq!(rejection("http://127.0.0.1:1", Some("env:KAILASH_TEST_NO_SUCH_KEY")).code, "key.missing");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("key");
        std::fs::write(&file, "hunter2\n").unwrap();
        let client =
            HostClient::new("http://127.0.0.1:1", Some(&format!("file:{}", file.display()))).unwrap();
        let token = client.token.unwrap();
        assert_eq!(token.to_str().unwrap(), "Bearer hunter2");
        assert!(!format!("{token:?}").contains("hunter2"));
    }

    #[test]
    fn only_loopback_urls_bypass_the_proxy() {
        let is_local = |url: &str| is_loopback(&url.parse().unwrap());
        assert!(is_local("http://127.0.0.1:1") && is_local("http://[::1]:1") && is_local("http://localhost"));
        assert!(!is_local("http://10.0.0.1") && !is_local("http://localhost.example"));
    }
}
