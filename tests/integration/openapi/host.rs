//! Starts a host with the sample workflows, and sends it requests without an executor.

use std::io::{BufRead, BufReader};

use kailash_test_support::host::{HostProcess, SERVE};
use serde_json::Value as Json;

use crate::cli::support::Folder;

/// Starts a host whose `key` has every scope.
pub(crate) fn start_host(key_needed: bool) -> HostProcess {
    let folder = Folder::new();
    let mut command = folder.command(&SERVE);
    command.args(["--set", &format!("http.require_key={key_needed}")]);
    command
        .args(["--workflows", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/openapi/workflows")]);

    let mut host = HostProcess::new(&folder, &command);
    host.key = Some(host.add_key("test", "read,execute,manage"));
    host.start();
    host.block_until_serving();
    host
}

/// Sends a request with the key of the host, and parses the response as JSON. A null `body` is not sent.
pub(crate) fn call(host: &HostProcess, method_and_path: &str, body: &Json) -> Json {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (head, json) = host.send_blocking(method_and_path, &key_header(host.key.as_deref()), &body);
    serde_json::from_str(&json).unwrap_or_else(|error| panic!("{error}: {head}\n{json}"))
}

/// Returns the OpenAPI document of the host.
pub(crate) fn openapi_document(host: &HostProcess) -> Json {
    call(host, "GET /openapi.json", &Json::Null)
}

/// Sends a request and returns the response status, without waiting for the body.
pub(crate) fn status(host: &HostProcess, method_and_path: &str, key: Option<&str>) -> u16 {
    let stream = host.open_request(method_and_path, &key_header(key), "");
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).expect("the host responds");
    line.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
}

fn key_header(key: Option<&str>) -> String {
    key.map(|key| format!("X-API-Key: {key}\r\n")).unwrap_or_default()
}
