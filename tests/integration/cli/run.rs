//! `kailash run`: the JSON output contract and the human-readable output.

use std::net::TcpListener;

use serde_json::{Value, json};

use crate::cli::support::{ADD, Folder};

const KEYS: [&str; 6] = ["duration_ms", "errors", "results", "run_id", "skipped", "status"];

fn keys(response: &Value) -> Vec<&str> {
    let mut keys: Vec<&str> = response.as_object().unwrap().keys().map(String::as_str).collect();
    keys.sort_unstable();
    keys
}

#[test]
fn completed_run_prints_one_object_and_exits_with_0() {
    let output = Folder::with("add.json", ADD).kailash(&["run", "add.json", "--json"]);
    assert_eq!((output.code, output.err.as_str()), (0, ""));
    let response = output.json();
    assert_eq!(keys(&response), KEYS);
    assert_eq!(response["status"], "completed");
    assert_eq!(response["results"], json!({"sum": {"result": 3}}));
    assert_eq!((&response["errors"], &response["skipped"]), (&json!([]), &json!([])));
    assert_eq!(response["run_id"].as_str().unwrap().len(), 36);
    assert!(response["duration_ms"].as_f64().unwrap() > 0.0);
    assert!(output.out.ends_with("}\n") && output.out.lines().count() == 1);
}

#[test]
fn failed_run_prints_partial_results_and_exits_with_1() {
    let document = r#"{"format": "1.0", "nodes": {
        "ok": {"type": "Expression", "config": {"expression": "40 + 2"}},
        "read": {"type": "TextReader", "config": {"file_path": "missing.txt"}},
        "after": {"type": "Template", "config": {"template": "{{ item }}"}}},
      "connections": [{"from": "read.text", "to": "after.item"}], "on_failure": "skip_dependents"}"#;
    let output = Folder::with("f.json", document).kailash(&["run", "f.json", "--json"]);
    assert_eq!(output.code, 1, "{output:?}");
    let response = output.json();
    assert_eq!(keys(&response), KEYS);
    assert_eq!(response["status"], "failed");
    assert_eq!(response["results"], json!({"ok": {"result": 42}}));
    assert_eq!(response["skipped"], json!(["after"]));
    let error = &response["errors"][0];
    assert_eq!(
        (&error["node"], &error["kind"], &error["retry"]),
        (&json!("read"), &json!("missing"), &json!("never"))
    );
    assert!(error["message"].as_str().unwrap().contains("missing.txt"), "{error}");
    assert_eq!(response["errors"].as_array().unwrap().len(), 1);
}

#[test]
fn failure_policy_flag_overrides_the_document() {
    let document = r#"{"format": "1.0", "on_failure": "fail_fast", "nodes": {
        "bad": {"type": "Expression", "config": {"expression": "nothing + 1"}},
        "next": {"type": "Expression", "config": {"expression": "1", "item": 0}},
        "last": {"type": "Expression", "config": {"expression": "2"}}},
      "connections": [{"from": "bad.result", "to": "next.item"}, {"from": "next.result", "to": "last.item"}]}"#;
    let folder = Folder::with("f.json", document);
    let results = |policy| {
        let output = folder.kailash(&["run", "f.json", "--json", "--on-failure", policy]);
        assert_eq!(output.code, 1);
        output.json()["results"].clone()
    };
    assert_eq!(results("skip-dependents"), json!({}));
    assert_eq!(results("continue")["last"], json!({"result": 2}));
}

#[test]
fn timed_out_run_has_an_error_without_a_node() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let document =
        json!({"format": "1.0", "nodes": {"get": {"type": "HTTPRequest", "config": {"url": url}}}})
            .to_string();
    let output = Folder::with("f.json", document).kailash(&["run", "f.json", "--json", "--timeout", "0.3"]);
    assert_eq!(output.code, 1, "{output:?}");
    let response = output.json();
    assert_eq!(response["status"], "failed");
    let errors = response["errors"].as_array().unwrap();
    let run_error = errors.iter().find(|error| error["node"].is_null()).unwrap();
    assert_eq!((&run_error["kind"], &run_error["code"]), (&json!("timeout"), &json!("run.timeout")));
}

#[test]
fn non_finite_numbers_become_null_with_a_warning() {
    let document = r#"{"format": "1.0", "nodes": {
        "x": {"type": "Expression", "config": {"expression": "[1e308 * 10, 1.5]"}}}}"#;
    let output = Folder::with("f.json", document).kailash(&["run", "f.json", "--json"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(output.json()["results"]["x"]["result"], json!([null, 1.5]));
    assert!(output.err.contains("NaN or infinite"), "{}", output.err);
}

#[test]
fn both_runtimes_return_the_same_results() {
    let folder = Folder::with("add.json", ADD);
    let results = |runtime| {
        folder.kailash(&["run", "add.json", "--json", "--runtime", runtime]).json()["results"].clone()
    };
    assert_eq!(results("local"), results("parallel"));
}

#[test]
fn document_is_read_from_stdin_as_json_or_yaml() {
    let folder = Folder::new();
    let yaml = "format: \"1.0\"\nnodes:\n  one:\n    type: Expression\n    config: { expression: \"1\" }\n";
    for input in [ADD, yaml] {
        let output = folder.kailash_with_stdin(&["run", "-", "--json"], input.as_bytes());
        assert_eq!((output.code, &output.json()["status"]), (0, &json!("completed")), "{output:?}");
    }
}

#[test]
fn events_are_json_lines_on_stderr_with_consecutive_numbers() {
    let output = Folder::with("add.json", ADD).kailash(&["run", "add.json", "--json", "--events"]);
    let events: Vec<Value> = output.err.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let numbers: Vec<u64> = events.iter().map(|event| event["seq"].as_u64().unwrap()).collect();
    assert_eq!(numbers, (0..numbers.len() as u64).collect::<Vec<_>>());
    assert_eq!(events.first().unwrap()["type"], "run.started");
    assert_eq!(events.last().unwrap()["type"], "run.finished");
    assert!(events.iter().any(|event| event["type"] == "node.finished" && event["unit"] == "sum"));
    assert_eq!(events[0]["run"], output.json()["run_id"]);
}

#[test]
fn dir_flag_applies_to_node_paths_but_not_to_the_document_path() {
    let document = r#"{"format": "1.0", "nodes": {
        "read": {"type": "TextReader", "config": {"file_path": "in.txt"}}}}"#;
    let folder = Folder::with("f.json", document);
    std::fs::create_dir(folder.path("data")).unwrap();
    folder.write("data/in.txt", "hello");
    let output = folder.kailash(&["run", "f.json", "--json", "--dir", "data"]);
    assert_eq!(output.json()["results"]["read"]["text"], "hello", "{output:?}");
    let output = folder.kailash(&["run", "f.json", "--json", "--dir", "nowhere"]);
    assert_eq!((output.code, output.codes()), (2, vec!["cli.dir".to_owned()]));
}

#[test]
fn human_output_abbreviates_results_and_has_no_colours_in_a_pipe() {
    let document = r#"{"format": "1.0", "nodes": {
        "many": {"type": "Expression", "config": {"expression": "range(1000)|list"}},
        "bad": {"type": "Expression", "config": {"expression": "nothing + 1"}}}, "on_failure": "continue"}"#;
    let output = Folder::with("f.json", document).kailash(&["run", "f.json"]);
    assert_eq!(output.code, 1);
    assert!(output.out.contains("1,000 items: [0, 1, 2, … 997 more]"), "{}", output.out);
    assert!(output.out.contains("✗ bad") && output.out.contains("failed in "), "{}", output.out);
    assert!(output.out.contains("1 done, 1 failed"), "{}", output.out);
    assert!(output.err.contains("\nerror[expression.eval]: node `bad`"), "{}", output.err);
    assert!(!output.out.contains('\u{1b}') && !output.err.contains('\u{1b}'));
}

#[test]
fn logs_are_off_by_default() {
    let folder = Folder::with("add.json", ADD);
    assert_eq!(folder.kailash(&["run", "add.json"]).err, "");
    assert_eq!(folder.kailash(&["-vvv", "run", "add.json", "--json"]).code, 0);
}

#[test]
fn nested_workflows_resolve_against_dir_and_errors_name_their_file() {
    let folder = Folder::new();
    std::fs::create_dir(folder.path("project")).unwrap();
    let inner = r#"{"nodes": [{"id": "n", "type": "Expression", "config": {"expression": "x + 1"}}], "connections": []}"#;
    folder.write("project/inner.json", inner);
    let outer = |file: &str| {
        format!(
            r#"{{"format": "1.0", "nodes": {{"w": {{"type": "Workflow", "config": {{"workflow_file": "{file}", "input_mapping": {{"x": "n.x"}}, "x": 41}}}}}}}}"#
        )
    };
    folder.write("outer.json", outer("inner.json"));
    let output = folder.kailash(&["run", "outer.json", "--dir", "project", "--json"]);
    assert_eq!(output.code, 0, "{output:?}");
    folder.write("project/wrong.json", "{\"nodes\": [{\"id\": \"n\", \"type\": \"Nothing\"}]}");
    folder.write("outer.json", outer("wrong.json"));
    let output = folder.kailash(&["run", "outer.json", "--dir", "project", "--json"]);
    assert_eq!(output.code, 2);
    let error = &output.json()["errors"][0];
    assert_eq!(error["place"], "nodes.w.config.workflow_file");
    assert!(
        error["message"].as_str().unwrap().starts_with("wrong.json nodes[0].type: inner node `n`"),
        "{error}"
    );
    folder.write("outer.json", outer("/dev/zero"));
    assert_eq!(folder.kailash(&["run", "outer.json"]).code, 2, "an endless file is rejected");
}

#[test]
fn events_flag_writes_only_events_to_stderr() {
    let document = r#"{"nodes": {
        "a": {"type": "Expression", "config": {"expression": "1"}}, "b": {"type": "Expression", "config": {"expression": "2"}},
        "c": {"type": "Expression", "config": {"expression": "item"}}},
        "connections": [{"from": "a.result", "to": "c.item"}, {"from": "b.result", "to": "c.item"}]}"#;
    let folder = Folder::with("warned.json", document);
    assert!(folder.kailash(&["run", "warned.json"]).err.contains("warning[connection.several]"));
    let output = folder.kailash(&["run", "warned.json", "--events", "--json"]);
    assert_eq!(output.code, 0);
    for line in output.err.lines() {
        assert!(serde_json::from_str::<Value>(line).is_ok(), "{line}");
    }
}

#[test]
fn timeout_interrupts_a_slow_expression() {
    let slow = "range(10000)|select('in', range(10000)|list)|list|length";
    let document = format!(
        r#"{{"format": "1.0", "nodes": {{"a": {{"type": "Expression", "config": {{"expression": "{slow}"}}}}}}}}"#
    );
    let folder = Folder::with("slow.json", document);
    for runtime in ["local", "parallel"] {
        let output =
            folder.kailash(&["run", "slow.json", "--json", "--timeout", "0.2", "--runtime", runtime]);
        assert_eq!(output.code, 1, "{output:?}");
        let duration_ms = output.json()["duration_ms"].as_f64().unwrap();
        println!("{runtime}: a run with a timeout of 200 ms ended after {duration_ms} ms");
        assert!(duration_ms < 600.0, "{duration_ms}");
    }
}

#[test]
fn template_that_would_exhaust_the_stack_or_memory_is_rejected() {
    for template in
        ["{{ ".to_owned() + &"-".repeat(20_000) + "1 }}", "{{ 1".to_owned() + &"+1".repeat(30_000) + " }}"]
    {
        let folder = Folder::new();
        let config = serde_json::json!({"template": template});
        let document =
            serde_json::json!({"format": "1.0", "nodes": {"t": {"type": "Template", "config": config}}});
        folder.write("t.json", document.to_string());
        let output = folder.kailash(&["validate", "t.json", "--json"]);
        assert_eq!((output.code, output.codes()), (2, vec!["expression.operators".to_owned()]));
    }
    let template = "{% for i in range(9000) %}{{ 'x' * 100000 }}{% endfor %}";
    let document = serde_json::json!({"format": "1.0", "nodes": {"t": {"type": "Template", "config": {"template": template}}}});
    let folder = Folder::with("t.json", document.to_string());
    assert_eq!(folder.kailash(&["run", "t.json", "--json"]).codes(), ["template.text"]);
}
