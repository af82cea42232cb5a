//! Runs a real `kailash serve` with sample workflows and sends it raw HTTP requests.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
};

use kailash_test_support::process::ChildProcess;
use serde_json::Value as Json;
use tempfile::TempDir;

/// A host in a child process, which is killed on drop.
pub(crate) struct TestHost {
    process: ChildProcess,
    address: String,
    /// An API key with every scope.
    pub(crate) key: String,
    folder: TempDir,
}

fn kailash(folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
    command.current_dir(folder).env_remove("RUST_LOG").stdin(Stdio::null());
    command
}

/// Creates an API key.
fn add_key(folder: &Path, scopes: &str) -> String {
    let output = kailash(folder).args(["keys", "add", "test", "--scopes", scopes]).output();
    let output = output.expect("kailash runs");
    let key = String::from_utf8(output.stdout).expect("a key is text").trim().to_owned();
    assert!(!key.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    key
}

impl TestHost {
    /// Starts a host on a free port, with a journal in a temporary folder.
    pub(crate) fn start(key_needed: bool) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let key = add_key(folder.path(), "read,execute,manage");
        let mut command = kailash(folder.path());
        command
            .args(["serve", "--listen", "127.0.0.1:0", "--set", &format!("http.require_key={key_needed}")])
            .args([
                "--workflows",
                concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/openapi/workflows"),
            ]);
        let (process, url) = ChildProcess::serve(command.stdout(Stdio::null()));
        Self { process, address: url.replace("http://", ""), key, folder }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns a folder that the test may write to.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Creates an API key with these scopes.
    pub(crate) fn add_key(&self, scopes: &str) -> String {
        add_key(self.folder.path(), scopes)
    }

    pub(crate) fn get(&self, path: &str) -> Json {
        self.request_json(&format!("GET {path} HTTP/1.1"), "")
    }

    pub(crate) fn post(&self, path: &str, body: &Json) -> Json {
        self.request_json(&format!("POST {path} HTTP/1.1"), &body.to_string())
    }

    pub(crate) fn put(&self, path: &str, body: &Json) -> Json {
        self.request_json(&format!("PUT {path} HTTP/1.1"), &body.to_string())
    }

    /// Sends a request and parses the response body as JSON.
    fn request_json(&self, request_line: &str, body: &str) -> Json {
        let mut response = String::new();
        self.send(request_line, Some(&self.key), body)
            .read_to_string(&mut response)
            .expect("the host responds");
        let (_, json) = response.split_once("\r\n\r\n").expect("the response has a head");
        serde_json::from_str(json).unwrap_or_else(|error| panic!("{error}: {response}"))
    }

    /// Sends a request and returns the response status, without waiting for the body.
    pub(crate) fn status(&self, request_line: &str, key: Option<&str>) -> u16 {
        let mut line = String::new();
        BufReader::new(self.send(request_line, key, "")).read_line(&mut line).expect("the host responds");
        line.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
    }

    fn send(&self, request_line: &str, key: Option<&str>, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).expect("the host listens");
        let key = key.map(|key| format!("X-API-Key: {key}\r\n")).unwrap_or_default();
        let address = &self.address;
        let length = body.len();
        let head = format!(
            "{request_line}\r\nHost: {address}\r\nConnection: close\r\n{key}\
             Content-Type: application/json\r\nContent-Length: {length}\r\n\r\n"
        );
        stream.write_all((head + body).as_bytes()).expect("the host reads");
        stream
    }

    /// Kills the process, which must still be running, and returns its log.
    pub(crate) fn stop(mut self) -> String {
        let exit_status = self.process.try_wait().expect("the process status is readable");
        self.process.kill_and_wait();
        let log = self.process.log();
        assert!(exit_status.is_none(), "the host has exited: {exit_status:?}\n{log}");
        log
    }
}
