//! Runtime behaviour that is specific to documents of the Kailash SDK for Python.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use serde_json::{Value, json};

use crate::cli::support::{CommandOutput, Folder};

fn python(code: &str) -> Value {
    json!({"type": "PythonCodeNode", "config": {"code": code}})
}

fn connection(from: &str, to: &str) -> Value {
    let from = from.split_once('.').unwrap();
    let to = to.split_once('.').unwrap();
    json!({"from_node": from.0, "from_output": from.1, "to_node": to.0, "to_input": to.1})
}

fn folder(nodes: &Value, connections: &[Value]) -> Folder {
    Folder::with("f.json", json!({"nodes": nodes, "connections": connections}).to_string())
}

fn run(folder: &Folder, arguments: &[&str]) -> CommandOutput {
    folder.kailash(&[&["run", "f.json", "--json"], arguments].concat())
}

fn results(folder: &Folder, arguments: &[&str]) -> Value {
    let output = run(folder, arguments);
    assert_eq!(output.code, 0, "{output:?}");
    output.json()["results"].clone()
}

/// A node that feeds itself up to 50 times under `limit`, and a node after it.
fn cycle(code: &str, limit: (&str, Value)) -> Folder {
    let mut back = connection("step.result", "step.state");
    (back["cycle"], back["max_iterations"], back[limit.0]) = (json!(true), json!(50), limit.1);
    let step = json!({"type": "PythonCodeNode", "config": {"code": code, "state": {"n": 0, "text": ""}}});
    let nodes = json!({"step": step, "z": python("result = n")});
    folder(&nodes, &[back, connection("step.result.n", "z.n")])
}

#[test]
fn unconnected_nodes_with_side_effects_run_in_the_order_of_their_ids() {
    let slow = "import time\ntime.sleep(0.3)\nresult = 'first'";
    let nodes = json!({
        "d": {"type": "TextWriterNode", "config": {"text": " second", "append": true}},
        "c": python("result = 'out.txt'"),
        "b": {"type": "TextWriterNode", "config": {"file_path": "out.txt"}},
        "a": python(slow),
    });
    let connections = [connection("a.result", "b.text"), connection("c.result", "d.file_path")];
    for runtime in ["local", "parallel"] {
        let folder = folder(&nodes, &connections);
        results(&folder, &["--runtime", runtime]);
        assert_eq!(folder.read("out.txt"), "first second", "{runtime}");
    }
}

#[test]
fn a_failed_node_does_not_skip_the_next_one_in_the_order() {
    let nodes = json!({
        "a": {"type": "TextReaderNode", "config": {"file_path": "missing.txt"}},
        "b": {"type": "TextWriterNode", "config": {"file_path": "out.txt", "text": "written"}},
    });
    let folder = folder(&nodes, &[]);
    let mut own = folder.kailash(&["convert", "f.json", "--to", "own"]).json();
    own["on_failure"] = json!("skip_dependents");
    folder.write("f.json", own.to_string());
    assert_eq!(run(&folder, &[]).code, 1);
    assert_eq!(folder.read("out.txt"), "written");
}

#[test]
fn a_run_parameter_replaces_a_connection() {
    let nodes = json!({"a": python("result = 1"), "b": python("result = v")});
    let folder = folder(&nodes, &[connection("a.result", "b.v")]);
    for parameter in ["b.v=5", "v=5"] {
        assert_eq!(results(&folder, &["--param", parameter])["b"]["result"], 5, "{parameter}");
    }
}

#[test]
fn a_connection_has_priority_in_a_workflow_with_a_cycle() {
    let folder = cycle("result = {'n': state['n'] + 1}", ("timeout", json!(600)));
    assert_eq!(results(&folder, &["--param", "z.n=-1"])["z"]["result"], 50);
}

#[test]
fn run_parameters_have_the_names_of_the_sdk() {
    let nodes = json!({
        "s": {"type": "SwitchNode", "config": {"condition_field": "x", "operator": "==", "value": 1}},
        "c": {"type": "ConvergenceCheckerNode", "config": {"value": 0.5, "threshold": 0.9}},
    });
    let results =
        results(&folder(&nodes, &[]), &["--param", r#"s.data={"x": 1}"#, "--param", "threshold=0.4"]);
    assert_eq!(results["s"]["true_output"], json!({"x": 1}));
    assert_eq!(results["c"]["converged"], true);
}

const SLOW_STEP: &str = "import time\ntime.sleep(0.1)\nresult = {'n': state['n'] + 1}";

#[test]
fn a_cycle_ends_at_its_timeout() {
    let output = run(&cycle(SLOW_STEP, ("timeout", json!(0.25))), &[]);
    assert!((1..=3).contains(&output.json()["results"]["z"]["result"].as_u64().unwrap()), "{output:?}");
    assert!(output.code == 0 && output.err.contains("exceeds its `timeout`"), "{output:?}");
}

#[test]
fn a_resumed_run_ends_a_cycle_after_the_same_iteration() {
    let folder = cycle(SLOW_STEP, ("timeout", json!(0.5)));
    let mut document: Value = serde_json::from_str(&folder.read("f.json")).unwrap();
    document["nodes"]["last"] = python("import time\ntime.sleep(2)\nresult = n");
    document["connections"].as_array_mut().unwrap().push(connection("z.result", "last.n"));
    folder.write("f.json", document.to_string());
    let mut command = folder.command(&["run", "f.json", "--events", "--journal", "j"]);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut events = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(events.any(|line| line.contains("node.started") && line.contains("\"last\"")));
    child.kill().unwrap();
    child.wait().unwrap();
    let output = folder.kailash(&["resume", "last", "--journal", "j", "--json"]);
    let results = output.json()["results"].clone();
    assert!(results["last"]["result"].is_u64(), "{output:?}");
    assert_eq!(results["step"]["result"]["n"], results["last"]["result"]);
}

#[test]
fn a_cycle_ends_at_its_memory_limit() {
    let code = "result = {'n': state['n'] + 1, 'text': state['text'] + 'x' * 400000}";
    assert_eq!(results(&cycle(code, ("memory_limit", json!(1))), &[])["z"]["result"], 3);
}

#[test]
fn nan_and_infinities_pass_between_python_nodes() {
    let nodes = json!({
        "a": python("result = {'v': [float('nan'), float('inf'), -float('inf'), 1.5]}"),
        "b": python("result = [repr(x) for x in v]"),
    });
    let results = results(&folder(&nodes, &[connection("a.result.v", "b.v")]), &["--journal", "j"]);
    assert_eq!(results["a"]["result"]["v"], json!([null, null, null, 1.5]));
    assert_eq!(results["b"]["result"], json!(["nan", "inf", "-inf", "1.5"]));
}

#[test]
fn configured_fields_of_an_audit_entry_go_to_the_log_only() {
    let config = json!({"event_data": {"ip": "x"}, "event_type": "error", "user_id": "ada"});
    let output = run(&folder(&json!({"a": {"type": "AuditLogNode", "config": config}}), &[]), &["-v"]);
    let entry = output.json()["results"]["a"]["audit_entry"].clone();
    assert_eq!((&entry["event_type"], &entry["user_id"]), (&json!("info"), &Value::Null));
    assert!(output.err.contains(r#""user_id":"ada""#), "{}", output.err);
}
