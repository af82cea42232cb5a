//! Signals to `kailash run`: the first cancels the run and prints partial results, the second ends the process.

use std::{
    io::{BufRead, BufReader, Read},
    net::TcpListener,
    process::{Child, ChildStderr, Stdio},
};

use kailash_test_support::process::signal;
use serde_json::json;

use crate::cli::support::{CommandOutput, Folder};

/// Starts a run and waits until it blocks on a response that never arrives. Also returns the rest of its stderr. The
/// node `first` returns `first_result`.
fn start_blocked_run(
    arguments: &[&str],
    first_result: &str,
) -> (Folder, Child, BufReader<ChildStderr>, TcpListener) {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let document = json!({"format": "1.0", "nodes": {
        "first": {"type": "Expression", "config": {"expression": "item", "item": first_result}},
        "get": {"type": "HTTPRequest", "config": {"url": url, "method": "POST"}},
        "after": {"type": "Expression", "config": {"expression": "1"}}},
        "connections": [{"from": "first.result", "to": "get.body"}, {"from": "get.status_code", "to": "after.item"}]});
    let folder = Folder::with("f.json", document.to_string());
    let mut command = folder.command(&[&["run", "f.json", "--events"], arguments].concat());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut events = BufReader::new(child.stderr.take().unwrap());
    let mut line = String::new();
    while !(line.contains("node.started") && line.contains("\"get\"")) {
        line.clear();
        assert!(events.read_line(&mut line).unwrap() > 0, "the run ended before it waited");
    }
    (folder, child, events, silent)
}

#[test]
fn sigint_cancels_the_run_and_its_partial_results_are_printed() {
    for (runtime, name) in [("local", "-INT"), ("parallel", "-INT"), ("local", "-TERM")] {
        let (_folder, child, _events, _silent) = start_blocked_run(&["--json", "--runtime", runtime], "done");
        signal(&child, name);
        let output = CommandOutput::from_output(child.wait_with_output().unwrap());
        assert_eq!(output.code, 1, "{output:?}");
        let response = output.json();
        assert_eq!(response["status"], "cancelled");
        assert_eq!(response["results"], json!({"first": {"result": "done"}}));
        assert!(response["skipped"].as_array().unwrap().contains(&json!("after")));
        let errors = response["errors"].as_array().unwrap();
        let run_error = errors.iter().find(|error| error["node"].is_null()).unwrap();
        assert_eq!((&run_error["kind"], &run_error["code"]), (&json!("cancelled"), &json!("run.cancelled")));
    }
}

#[test]
fn human_output_reports_the_cancellation() {
    let (_folder, child, mut events, _silent) = start_blocked_run(&[], "done");
    signal(&child, "-INT");
    let mut output = CommandOutput::from_output(child.wait_with_output().unwrap());
    events.read_to_string(&mut output.err).unwrap();
    assert_eq!(output.code, 1);
    assert!(output.out.contains("✓ first") && output.out.contains("cancelled in "), "{}", output.out);
    assert!(output.err.contains("error[run.cancelled]"), "{}", output.err);
}

#[test]
fn second_signal_ends_a_process_blocked_on_stdout() {
    // The result is larger than the pipe buffer, so the cancelled run blocks while it prints.
    let (_folder, mut child, mut events, _silent) = start_blocked_run(&["--json"], &"x".repeat(1 << 20));
    signal(&child, "-INT");
    let mut line = String::new();
    while !line.contains("run.finished") {
        line.clear();
        assert!(events.read_line(&mut line).unwrap() > 0, "stderr closed without a `run.finished` event");
    }
    assert!(child.try_wait().unwrap().is_none(), "the process is blocked on stdout");
    signal(&child, "-INT");
    assert_eq!(child.wait().unwrap().code(), Some(1));
}

#[test]
fn run_that_waits_for_a_signal_prints_a_note_once() {
    let document = json!({"format": "1.0", "nodes": {
        "ask": {"type": "SignalWait", "config": {"signal_name": "approved"}},
        "again": {"type": "SignalWait", "config": {"signal_name": "approved"}}}});
    let folder = Folder::with("f.json", document.to_string());
    let mut command = folder.command(&["run", "f.json"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stderr = BufReader::new(child.stderr.take().unwrap());
    let mut first = String::new();
    stderr.read_line(&mut first).unwrap();
    assert!(
        ["waits for the signal `approved`", "kailash serve"].iter().all(|part| first.contains(part)),
        "{first}"
    );
    signal(&child, "-INT");
    assert_eq!(child.wait().unwrap().code(), Some(1));
    let mut rest = String::new();
    stderr.read_to_string(&mut rest).unwrap();
    assert!(!rest.contains("waits for the signal"), "the note is printed once: {rest}");
}
