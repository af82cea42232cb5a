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

use kailash_test_support::host::HostProcess;
use serde_json::{Value, json};

use crate::cli::support::Folder;

/// The value of the variables `SHOP_TOKEN` and `OTHER_TOKEN` of every host.
const TOKEN: &str = "t0ken-of-the-host";

/// Creates a folder with `host.toml`, `in/a.txt`, `out`, `secrets/token` and `outside/a.txt`.
fn folder(config: &str) -> Folder {
    let folder = Folder::with("host.toml", format!("[host]\ndata = 'data'\n{config}"));
    for name in ["in", "out", "secrets", "outside"] {
        std::fs::create_dir(folder.path(name)).unwrap();
    }
    folder.write("in/a.txt", "inside");
    folder.write("outside/a.txt", "outside");
    folder.write("secrets/token", TOKEN);
    folder
}

/// Starts a host in a new [`folder`].
fn start_host(config: &str) -> HostProcess {
    let folder = folder(config);
    let mut command = folder.command(&["serve", "--config", "host.toml", "--listen", "127.0.0.1:0"]);
    command.env("SHOP_TOKEN", TOKEN).env("OTHER_TOKEN", TOKEN).env("NO_PROXY", "127.0.0.1,localhost");
    HostProcess::serve(&folder, &command)
}

/// Runs one node with these inputs.
async fn run_node(host: &HostProcess, kind: &str, config: Value, inputs: Value) -> (u16, Value) {
    host.post("/execute", &json!({"workflow": single_node(kind, &config), "inputs": {"n": inputs}})).await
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
