//! `kailash runs watch` against a real host, and the log of that host.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    process::{ChildStderr, ChildStdout, Output, Stdio},
};

use kailash_test_support::{
    host::HostProcess,
    process::{KillOnDrop, signal},
};
use serde_json::{Value, json};

use crate::cli::support::{CommandOutput, Folder};

fn start_host(folder: &Folder, arguments: &[&str]) -> HostProcess {
    let mut command = folder.command(&[&["serve", "--set", "host.drain_s=1"], arguments].concat());
    if !arguments.contains(&"--listen") {
        command.args(["--listen", "127.0.0.1:0"]);
    }
    HostProcess::serve(folder, &command)
}

/// Sends a `POST` that must succeed, and returns the response body.
fn post(host: &HostProcess, path: &str, headers: &str, content: &Value) -> String {
    let (head, body) = host.send_blocking(&format!("POST {path}"), headers, &content.to_string());
    assert!(head.starts_with("HTTP/1.1 20"), "{head}\n{body}");
    body
}

/// Starts an asynchronous run of `document` and returns the run id.
fn start_run(host: &HostProcess, headers: &str, document: &Value) -> String {
    let response = post(host, "/execute", headers, &json!({"workflow": document, "mode": "async"}));
    let response: Value = serde_json::from_str(&response).unwrap();
    response["run_id"].as_str().unwrap().to_owned()
}

/// Reads and returns all lines up to the first one that contains `marker`.
fn read_until(reader: &mut impl BufRead, marker: &str) -> String {
    let mut text = String::new();
    loop {
        let mut line = String::new();
        assert!(reader.read_line(&mut line).unwrap() > 0, "the output ended without `{marker}`: {text}");
        text.push_str(&line);
        if line.contains(marker) {
            return text;
        }
    }
}

/// A `kailash runs watch` process that has connected to its host.
struct WatchProcess {
    child: KillOnDrop,
    out: BufReader<ChildStdout>,
    err: BufReader<ChildStderr>,
}

impl WatchProcess {
    fn start(folder: &Folder, host: &HostProcess, arguments: &[&str]) -> Self {
        let url = host.url.clone();
        let mut command = folder.command(&[&["runs", "watch", "--url", &url], arguments].concat());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        let mut err = BufReader::new(child.stderr.take().unwrap());
        read_until(&mut err, "watching http://");
        Self { child: KillOnDrop(child), out, err }
    }

    fn wait(mut self) -> CommandOutput {
        let mut out = String::new();
        let mut err = String::new();
        self.out.read_to_string(&mut out).unwrap();
        self.err.read_to_string(&mut err).unwrap();
        let status = self.child.0.wait().unwrap();
        CommandOutput::from_output(Output { status, stdout: out.into_bytes(), stderr: err.into_bytes() })
    }
}

/// Returns a workflow that blocks until its request gets a response, and the listener that receives the request.
fn blocking_workflow() -> (Value, TcpListener) {
    let gate = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", gate.local_addr().unwrap());
    let document = json!({"format": "1.0", "name": "asks", "nodes": {
        "get": {"type": "HTTPRequest", "config": {"url": url, "method": "GET"}},
        "after": {"type": "Expression", "config": {"expression": "1"}}},
        "connections": [{"from": "get.status_code", "to": "after.item"}]});
    (document, gate)
}

/// Accepts a connection at `gate` and reads the request head.
fn accept_request(gate: &TcpListener) -> TcpStream {
    let (stream, _) = gate.accept().unwrap();
    let mut lines = BufReader::new(&stream);
    let mut line = String::new();
    while line != "\r\n" {
        line.clear();
        lines.read_line(&mut line).unwrap();
    }
    stream
}

fn respond(mut stream: TcpStream) {
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok").unwrap();
}

/// Returns the type and the unit of each event in `lines`.
fn events(lines: &str) -> Vec<(String, String)> {
    let event = |line: &str| {
        let event: Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        (event["type"].as_str().unwrap().to_owned(), event["unit"].as_str().unwrap_or_default().to_owned())
    };
    lines.lines().map(event).collect()
}

fn pair(event_type: &str, unit: &str) -> (String, String) {
    (event_type.to_owned(), unit.to_owned())
}

#[test]
fn watched_run_determines_the_exit_status() {
    let folder = Folder::new();
    let host = start_host(&folder, &[]);
    let (document, gate) = blocking_workflow();
    let run = start_run(&host, "", &document);
    let request = accept_request(&gate);
    let watcher = WatchProcess::start(&folder, &host, &[&run]);
    // The watcher must not receive events of another run.
    let failing =
        json!({"format": "1.0", "nodes": {"bad": {"type": "Expression", "config": {"expression": "1 / 0"}}}});
    let failed = start_run(&host, "", &failing);
    respond(request);
    let output = watcher.wait();
    assert_eq!(output.code, 0, "{output:?}");
    let received = events(&output.out);
    let after = [pair("node.finished", "get"), pair("node.started", "after"), pair("node.finished", "after")];
    assert_eq!(received, [&after[..], &[pair("run.finished", "")]].concat());
    // Watching a run that has ended prints no events, but the exit status still shows its outcome.
    let url = host.url.as_str();
    for (name, code) in [(run.as_str(), 0), (failed.as_str(), 1), ("last", 1), (&run[24..], 0)] {
        let output = folder.kailash(&["runs", "watch", name, "--url", url, "--json"]);
        assert_eq!((output.code, output.out.as_str()), (code, ""), "{name}: {output:?}");
    }
}

#[test]
fn cancelled_run_exits_with_1_and_interrupted_watcher_with_130() {
    let folder = Folder::new();
    let host = start_host(&folder, &["--set", "runs.timeout_s=1"]);
    let (document, gate) = blocking_workflow();
    let run = start_run(&host, "", &document);
    let _request = accept_request(&gate);
    let stopped = WatchProcess::start(&folder, &host, &[&run]);
    signal(&stopped.child.0, "-INT");
    assert_eq!(stopped.wait().code, 130);
    // The run times out.
    let output = folder.kailash(&["runs", "watch", &run, "--url", &host.url]);
    assert_eq!(output.code, 1, "{output:?}");
}

#[test]
fn events_of_all_runs_are_printed_one_per_line_until_the_watcher_is_stopped() {
    let folder = Folder::new();
    let host = start_host(&folder, &[]);
    let mut watcher = WatchProcess::start(&folder, &host, &[]);
    let add: Value = serde_json::from_str(crate::cli::support::ADD).unwrap();
    let run = start_run(&host, "", &add);
    let lines = read_until(&mut watcher.out, "run.finished");
    assert!(lines.lines().all(|line| line.contains(&run)), "{lines}");
    let received = events(&lines);
    let node = [pair("run.started", ""), pair("node.started", "sum"), pair("node.finished", "sum")];
    assert_eq!(received, [&node[..], &[pair("run.finished", "")]].concat());
    signal(&watcher.child.0, "-INT");
    assert_eq!(watcher.wait().code, 0);
}

#[test]
fn watcher_reconnects_to_a_restarted_host_and_follows_the_run_to_its_end() {
    let folder = Folder::new();
    let mut host = start_host(&folder, &[]);
    let document = json!({"format": "1.0", "name": "waits", "nodes": {
        "wait": {"type": "SignalWait", "config": {"signal_name": "go"}}}});
    let run = start_run(&host, "", &document);
    let mut watcher = WatchProcess::start(&folder, &host, &[&run]);
    host.kill_and_wait();
    read_until(&mut watcher.err, "retrying in ");
    let host = start_host(&folder, &["--listen", host.address()]);
    assert!(host.startup_log().contains("runs were recovered"), "{}", host.startup_log());
    read_until(&mut watcher.err, "watching http://");
    post(&host, &format!("/runs/{run}/signal"), "", &json!({"name": "go"}));
    let output = watcher.wait();
    assert_eq!(output.code, 0, "{output:?}");
    let received = events(&output.out);
    let last_events = [pair("node.finished", "wait"), pair("run.finished", "")];
    assert!(
        received.ends_with(&last_events) && received.contains(&pair("node.woken", "wait")),
        "{received:?}"
    );
}

#[test]
fn invalid_url_key_or_run_is_rejected_with_a_hint() {
    let folder = Folder::new();
    let refused = |arguments: &[&str], code: &str, hint: &str| {
        let output = folder.kailash(&[&["runs", "watch"], arguments].concat());
        assert_eq!((output.code, output.out.as_str()), (2, ""), "{output:?}");
        assert!(output.err.contains(&format!("error[{code}]")) && output.err.contains(hint), "{output:?}");
    };
    let url = format!("http://{}", kailash_core::testing::reserve_address());
    refused(&["--url", &url], "host.unreachable", "kailash serve");
    refused(&["--url", &url, "last"], "host.unreachable", "kailash serve");
    refused(&["--url", "ftp://x"], "url.invalid", "http://127.0.0.1:8470");
    refused(&["--key", "hunter2"], "key.reference", "env:NAME");
    let added = folder.kailash(&["keys", "add", "look", "--scopes", "execute"]);
    folder.write("key", &added.out);
    folder.write("wrong", added.out.trim().chars().rev().collect::<String>());
    let host = start_host(&folder, &["--set", "http.require_key=true"]);
    let url = host.url.as_str();
    refused(&["--url", url], "key.none", "--key env:NAME");
    refused(&["--url", url, "--key", "file:wrong"], "key.wrong", "--key env:NAME");
    refused(&["--url", url, "--key", "file:key"], "key.scope", "--scopes read");
    let added = folder.kailash(&["keys", "add", "see", "--scopes", "read"]);
    folder.write("key", &added.out);
    let unknown = "01890000-0000-7000-8000-000000000000";
    refused(&["--url", url, "--key", "file:key", unknown], "run.unknown", "runs list");
    refused(&["--url", url, "--key", "file:key", "last"], "run.unknown", "runs list");
}

#[test]
fn server_that_is_not_a_host_is_detected() {
    let other_server = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", other_server.local_addr().unwrap());
    let server_thread = std::thread::spawn(move || respond(accept_request(&other_server)));
    let output = Folder::new().kailash(&["runs", "watch", "--url", &url]);
    server_thread.join().unwrap();
    assert_eq!(output.code, 2, "{output:?}");
    assert!(output.err.contains("error[host.stranger]"), "{output:?}");
}

#[test]
fn host_logs_lifecycle_events_unless_configured_otherwise() {
    let folder = Folder::new();
    let host = start_host(&folder, &[]);
    assert!(
        host.startup_log().contains("INFO") && host.startup_log().contains("the host is up"),
        "{}",
        host.startup_log()
    );
    let startup_length = host.startup_log().len();
    let rest = host.stop_blocking().split_off(startup_length);
    assert!(rest.contains("stopping") && rest.contains("host stopped"), "{rest}");
    let quiet = start_host(&folder, &["--set", "telemetry.log=warn"]);
    assert_eq!(quiet.startup_log().lines().count(), 1, "{}", quiet.startup_log());
    drop(quiet);
    let host = start_host(
        &folder,
        &["--set", "telemetry.log_format=json", "--set", "telemetry.log=info,kailash::run=debug"],
    );
    let add: Value = serde_json::from_str(crate::cli::support::ADD).unwrap();
    let parent = "traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\r\n";
    let run = start_run(&host, parent, &add);
    let log = host.stop_blocking();
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    let message =
        |text: &str| lines.iter().any(|line| line["message"].as_str().is_some_and(|m| m.contains(text)));
    assert!(message("the host is up") && message("kailash serves") && message("host stopped"), "{log}");
    let span = lines.iter().find(|line| line["message"] == "close").expect(&log);
    assert_eq!((&span["span"]["run_id"], &span["span"]["status"]), (&json!(run), &json!("completed")));
    assert_eq!(span["span"]["trace_id"], "4bf92f3577b34da6a3ce929d0e0e4736", "{span}");
    let refused = folder.kailash(&["serve", "--check", "--set", "telemetry.log=kailash=loud"]);
    assert_eq!(refused.code, 2);
    assert!(refused.err.contains("error[config.log]"), "{refused:?}");
}
