//! HTTP clients for the hosts that tests start on loopback.

use std::time::Duration;

use reqwest::{Client, ClientBuilder, Method};
use serde_json::Value;

/// A host may close a connection that is idle for longer. A test that waits for a command would not notice that.
const MAX_IDLE_TIME: Duration = Duration::from_secs(1);

/// Returns a client without a timeout.
pub fn new() -> Client {
    builder().build().unwrap()
}

/// Returns a client whose requests fail after `timeout`.
pub fn with_timeout(timeout: Duration) -> Client {
    builder().timeout(timeout).build().unwrap()
}

fn builder() -> ClientBuilder {
    // Loading the system's certificates would take longer than the requests.
    Client::builder().no_proxy().tls_certs_only([]).pool_idle_timeout(MAX_IDLE_TIME)
}

/// A client for the HTTP API of a host.
#[derive(Clone)]
pub struct ApiClient {
    client: Client,
    url: String,
    key: Option<String>,
}

impl ApiClient {
    /// Creates a client without a key.
    pub fn at(url: String) -> Self {
        Self { client: new(), url, key: None }
    }

    /// Returns a client that sends `key`.
    pub fn with_key(&self, key: &str) -> Self {
        Self { key: Some(key.to_owned()), ..self.clone() }
    }

    /// Returns the status and the body, as JSON or else as text. The status is 0 if the host is unreachable.
    pub async fn send(&self, method: Method, path: &str, body: Option<Value>) -> (u16, Value) {
        let request = self.client.request(method, format!("{}{path}", self.url));
        let request = self.key.iter().fold(request, |request, key| request.bearer_auth(key));
        let request = body.iter().fold(request, |request, body| request.json(body));
        let Ok(response) = request.send().await else { return (0, Value::Null) };
        let status = response.status().as_u16();
        let text = response.text().await.unwrap();
        (status, serde_json::from_str(&text).unwrap_or_else(|_| text.into()))
    }

    /// Sends a `GET`.
    pub async fn get(&self, path: &str) -> (u16, Value) {
        self.send(Method::GET, path, None).await
    }

    /// Sends a `POST` that must succeed, and returns the response body.
    pub async fn post(&self, path: &str, body: Value) -> Value {
        let (status, body) = self.send(Method::POST, path, Some(body)).await;
        assert!((200..300).contains(&status), "{path}: {status} {body}");
        body
    }
}
