//! Confinement of nodes and callers on a host process. The tests start every server that they connect to.

mod callers;
mod files;
mod network;
mod processes;
mod secrets;

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::{Arc, Mutex},
};

use kailash_test_support::process::ChildProcess;
use reqwest::Method;
use serde_json::{Value, json};

use crate::{cli::support::Folder, http_client};

/// The value of the variables `SHOP_TOKEN` and `OTHER_TOKEN` of every host.
const TOKEN: &str = "t0ken-of-the-host";

/// A host in a folder with `in/a.txt`, `out`, `secrets/token` and `outside/a.txt`. It is killed on drop.
struct ConfinedHost {
    child: ChildProcess,
    folder: Arc<Folder>,
    url: String,
    /// The key that requests carry.
    key: Option<String>,
}

fn folder(config: &str) -> Arc<Folder> {
    let folder = Folder::with("host.toml", format!("[host]\ndata = 'data'\n{config}"));
    for name in ["in", "out", "secrets", "outside"] {
        std::fs::create_dir(folder.path(name)).unwrap();
    }
    folder.write("in/a.txt", "inside");
    folder.write("outside/a.txt", "outside");
    folder.write("secrets/token", TOKEN);
    Arc::new(folder)
}

impl ConfinedHost {
    fn with(config: &str) -> Self {
        Self::in_folder(folder(config))
    }

    fn in_folder(folder: Arc<Folder>) -> Self {
        let mut command = folder.command(&["serve", "--config", "host.toml", "--listen", "127.0.0.1:0"]);
        command.env("SHOP_TOKEN", TOKEN).env("OTHER_TOKEN", TOKEN).env("NO_PROXY", "127.0.0.1,localhost");
        let (child, url) = ChildProcess::serve(&mut command);
        Self { child, folder, url, key: None }
    }

    /// Creates a key with these scopes and uses it for further requests.
    fn use_key(&mut self, name: &str, scopes: &str) {
        let output = self.folder.kailash(&["keys", "--data", "data", "add", name, "--scopes", scopes]);
        self.key = Some(output.out.trim().to_owned());
    }

    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> (u16, Value) {
        let client = http_client::new();
        let mut request = client.request(method, format!("{}{path}", self.url));
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        if let Some(body) = body {
            request = request.json(body);
        }
        let response = request.send().await.unwrap();
        let status = response.status().as_u16();
        let text = response.text().await.unwrap();
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    async fn get(&self, path: &str) -> Value {
        self.send(Method::GET, path, None).await.1
    }

    async fn post(&self, path: &str, body: &Value) -> (u16, Value) {
        self.send(Method::POST, path, Some(body)).await
    }

    async fn register(&self, name: &str, document: &Value) -> (u16, Value) {
        self.send(Method::PUT, &format!("/workflows/{name}"), Some(document)).await
    }

    async fn execute(&self, name: &str, inputs: Value) -> (u16, Value) {
        self.post(&format!("/workflows/{name}/execute"), &json!({ "inputs": inputs })).await
    }

    /// Runs one node with these inputs.
    async fn run(&self, kind: &str, config: Value, inputs: Value) -> (u16, Value) {
        self.post("/execute", &json!({"workflow": single_node(kind, &config), "inputs": {"n": inputs}})).await
    }
}

/// Returns a document with the single node `n`.
fn single_node(kind: &str, config: &Value) -> Value {
    json!({"format": "1.0", "nodes": {"n": {"type": kind, "config": config}}})
}

/// The outputs of the node `n` of a run that succeeded.
#[track_caller]
fn outputs((status, mut response): (u16, Value)) -> Value {
    assert_eq!(status, 200, "{response}");
    response["outputs"]["n"].take()
}

/// Asserts a non-retryable 403 with this code and this part of the message.
#[track_caller]
fn assert_denied((status, response): (u16, Value), code: &str, part: &str) {
    let text = response.to_string();
    assert!(status == 403 && text.contains(&format!("\"{code}\"")) && text.contains(part), "{status} {text}");
    assert_eq!(response["retry"], "never", "{text}");
}

/// An HTTP server that records request heads. `/to?URL` redirects, and `/page/PORT` links to a next page on that port.
struct RecordingServer {
    port: u16,
    heads: Arc<Mutex<Vec<String>>>,
}

impl RecordingServer {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let heads = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&heads);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
                let target = head.split(' ').nth(1).unwrap_or_default();
                let start = match (target.strip_prefix("/to?"), target.strip_prefix("/page/")) {
                    (Some(url), _) => format!("302 Found\r\nlocation: {url}"),
                    (_, Some(port)) => format!("200 OK\r\nlink: <http://127.0.0.1:{port}/>; rel=\"next\""),
                    _ => "200 OK".to_owned(),
                };
                seen.lock().unwrap().push(head);
                let rest =
                    "content-type: application/json\r\ncontent-length: 3\r\nconnection: close\r\n\r\n[1]";
                // A client may hang up after the head.
                drop(write!(stream, "HTTP/1.1 {start}\r\n{rest}"));
            }
        });
        Self { port, heads }
    }

    fn url(&self, path: &str) -> String {
        format!("http://127.0.0.1:{}{path}", self.port)
    }

    fn heads(&self) -> Vec<String> {
        self.heads.lock().unwrap().clone()
    }
}
