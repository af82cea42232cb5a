//! Sends requests to the API of a host.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use reqwest::{Method, RequestBuilder};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::HostProcess;
use crate::http_client::{self, ApiClient};

impl HostProcess {
    /// Returns the address of the API, as `host:port`.
    pub fn address(&self) -> &str {
        self.url.trim_start_matches("http://")
    }

    /// Returns the URL of `path`, which is relative to the root of the host.
    pub fn url_of(&self, path: &str) -> String {
        format!("{}/{path}", self.url)
    }

    /// Waits until the host serves, and returns a client without a key, which keeps its connections.
    pub async fn api(&mut self) -> ApiClient {
        assert!(self.starts_serving().await, "the host does not start: {}", self.log());
        ApiClient::at(self.url.clone())
    }

    /// Starts a request with [`Self::key`] on a new connection. The caller completes and sends it.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = http_client::new().request(method, format!("{}{path}", self.url));
        match &self.key {
            Some(key) => request.bearer_auth(key),
            None => request,
        }
    }

    /// Returns the status and the body of the response, as JSON or else as text.
    pub async fn send(&self, method: Method, path: &str, body: Option<&Json>) -> (u16, Json) {
        let mut request = self.request(method, path);
        if let Some(body) = body {
            request = request.json(body);
        }

        let response = request.send().await.unwrap();
        let status = response.status().as_u16();
        let text = response.text().await.unwrap();
        (status, serde_json::from_str(&text).unwrap_or(Json::String(text)))
    }

    /// Sends a `GET`, and returns the body of the response.
    pub async fn get(&self, path: &str) -> Json {
        self.send(Method::GET, path, None).await.1
    }

    /// Sends a `POST`.
    pub async fn post(&self, path: &str, body: &Json) -> (u16, Json) {
        self.send(Method::POST, path, Some(body)).await
    }

    /// Registers `document` as the workflow `name`.
    pub async fn register(&self, name: &str, document: &Json) -> (u16, Json) {
        self.send(Method::PUT, &format!("/workflows/{name}"), Some(document)).await
    }

    /// Runs the workflow `name`.
    pub async fn execute(&self, name: &str, inputs: Json) -> (u16, Json) {
        self.post(&format!("/workflows/{name}/execute"), &json!({ "inputs": inputs })).await
    }

    /// Writes a request such as `GET /health` without an executor, and returns its connection. Each of the `headers`
    /// ends with CRLF.
    pub fn open_request(&self, method_and_path: &str, headers: &str, body: &str) -> TcpStream {
        let address = self.address();
        let length = body.len();
        let request = format!(
            "{method_and_path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}"
        );

        let mut stream = TcpStream::connect(address).expect("the host listens");
        stream.write_all(request.as_bytes()).expect("the host reads");
        stream
    }

    /// Like [`Self::open_request`], but blocks until the response is complete. Returns its head and its body.
    pub fn send_blocking(&self, method_and_path: &str, headers: &str, body: &str) -> (String, String) {
        let mut response = String::new();
        let mut stream = self.open_request(method_and_path, headers, body);
        stream.read_to_string(&mut response).expect("the host responds");

        let (head, body) = response.split_once("\r\n\r\n").expect("the response has a head");
        (head.to_owned(), body.to_owned())
    }

    /// Returns the cluster status that the host reports, or `None` if it does not respond.
    pub async fn status(&self) -> Option<Json> {
        let client = http_client::with_timeout(Duration::from_secs(3));
        let response = client.get(format!("{}/cluster", self.url)).send().await.ok()?;
        response.json().await.ok()
    }

    /// Waits until the cluster status satisfies `condition`. Returns the status and how long that took.
    pub async fn wait_for_status(
        &self,
        description: &str,
        condition: impl Fn(&Json) -> bool,
    ) -> (Json, Duration) {
        let started = Instant::now();
        let is_reached = |status: &Option<Json>| status.as_ref().is_some_and(&condition);
        let status = self.wait(description).value(async || self.status().await, is_reached).await;
        (status.unwrap(), started.elapsed())
    }
}
