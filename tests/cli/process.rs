//! Test helpers: a child process with its stderr in a file, and an HTTP client for a host.

use std::{
    fs::{self, File},
    process::Command,
    time::{Duration, Instant},
};

use reqwest::{Client, Method};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::{
    cli::support::{KillOnDrop, signal},
    http_client,
};

/// The arguments of a host with its data in `data`.
pub(crate) const SERVE: [&str; 5] = ["serve", "--data", "data", "--listen", "127.0.0.1:0"];

/// Polls until `check` returns a value. Panics after one minute.
pub(crate) async fn eventually<T>(description: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(result) = check().await {
            return result;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {description}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A process that is killed when it is dropped.
pub(crate) struct ChildProcess {
    child: KillOnDrop,
    log: NamedTempFile,
}

impl ChildProcess {
    pub(crate) fn start(command: &mut Command) -> Self {
        let log = NamedTempFile::new().unwrap();
        Self { child: KillOnDrop(command.stderr(log.reopen().unwrap()).spawn().unwrap()), log }
    }

    /// [`ChildProcess::start`] with stderr in `file`.
    pub(crate) fn with_stderr(command: &mut Command, file: File) -> Self {
        Self { child: KillOnDrop(command.stderr(file).spawn().unwrap()), log: NamedTempFile::new().unwrap() }
    }

    pub(crate) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log.path()).unwrap()).into_owned()
    }

    /// Waits for the first log line that starts with `prefix`, and returns the rest of it. Returns `None` if the
    /// process exits first.
    pub(crate) async fn line(&mut self, prefix: &str) -> Option<String> {
        eventually(prefix, async || {
            let has_ended = self.child.0.try_wait().unwrap().is_some();
            let log = self.log();
            let rest =
                log.split_inclusive('\n').find_map(|line| line.strip_prefix(prefix)?.strip_suffix('\n'));
            (rest.is_some() || has_ended).then(|| rest.map(str::to_owned))
        })
        .await
    }

    /// Waits until the host serves, and returns a client for its API.
    pub(crate) async fn api(&mut self) -> ApiClient {
        let url = self.line("kailash serves ").await;
        ApiClient::at(url.unwrap_or_else(|| panic!("the host does not start: {}", self.log())))
    }

    pub(crate) fn signal(&self, name: &str) {
        signal(&self.child.0, name);
    }

    /// Waits for the exit code. Returns `None` if a signal killed the process.
    pub(crate) async fn exit_code(&mut self) -> Option<i32> {
        eventually("the exit", async || self.child.0.try_wait().unwrap()).await.code()
    }

    /// Stops the process with SIGTERM and returns its log.
    pub(crate) async fn stop(mut self) -> String {
        self.signal("-TERM");
        assert_eq!(self.exit_code().await, Some(0), "{}", self.log());
        self.log()
    }
}

/// A client for the HTTP API of a host.
#[derive(Clone)]
pub(crate) struct ApiClient {
    client: Client,
    url: String,
    key: Option<String>,
}

impl ApiClient {
    pub(crate) fn at(url: String) -> Self {
        Self { client: http_client::new(), url, key: None }
    }

    pub(crate) fn with_key(&self, key: &str) -> Self {
        Self { key: Some(key.to_owned()), ..self.clone() }
    }

    /// Returns the status and the body, as JSON or else as text. The status is 0 if the host is unreachable.
    pub(crate) async fn send(&self, method: Method, path: &str, body: Option<Value>) -> (u16, Value) {
        let request = self.client.request(method, format!("{}{path}", self.url));
        let request = self.key.iter().fold(request, |request, key| request.bearer_auth(key));
        let request = body.iter().fold(request, |request, body| request.json(body));
        let Ok(response) = request.send().await else { return (0, Value::Null) };
        let status = response.status().as_u16();
        let text = response.text().await.unwrap();
        (status, serde_json::from_str(&text).unwrap_or_else(|_| text.into()))
    }

    pub(crate) async fn get(&self, path: &str) -> (u16, Value) {
        self.send(Method::GET, path, None).await
    }

    /// Sends a `POST` that must succeed, and returns the response body.
    pub(crate) async fn post(&self, path: &str, body: Value) -> Value {
        let (status, body) = self.send(Method::POST, path, Some(body)).await;
        assert!((200..300).contains(&status), "{path}: {status} {body}");
        body
    }
}
