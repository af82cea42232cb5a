//! Invalid documents are rejected before the run starts, with exit code 2 and a location.

use serde_json::json;

use crate::cli::support::{ADD, Folder};

/// Returns the error codes with which `run --json` rejects `document`.
fn codes(name: &str, document: &[u8]) -> Vec<String> {
    let folder = Folder::with(name, document);
    let output = folder.kailash(&["run", name, "--json"]);
    assert_eq!(output.code, 2, "{output:?}");
    let response = output.json();
    assert_eq!((&response["run_id"], &response["status"]), (&json!(null), &json!("refused")));
    assert_eq!((&response["results"], &response["skipped"]), (&json!({}), &json!([])));
    assert_eq!(response["duration_ms"], 0.0);
    for error in response["errors"].as_array().unwrap() {
        assert_eq!((&error["kind"], &error["retry"]), (&json!("invalid"), &json!("never")));
        assert!(error["message"].is_string() && error.get("node").is_some());
    }
    assert!(output.err.starts_with("error["), "{}", output.err);
    let checked = folder.kailash(&["validate", name, "--json"]);
    assert_eq!(
        (checked.code, checked.codes()),
        (2, output.codes()),
        "`validate` and `run` report the same errors"
    );
    output.codes()
}

fn codes_for_nodes(nodes: &str) -> Vec<String> {
    codes("f.json", format!(r#"{{"format": "1.0", "nodes": {nodes}}}"#).as_bytes())
}

#[test]
fn each_kind_of_invalid_document_has_its_error_code() {
    assert_eq!(codes("f.json", b"{"), ["document.syntax"]);
    assert_eq!(codes("f.json", b""), ["document.syntax"]);
    assert_eq!(codes("f.yaml", b"a: [1"), ["document.syntax"]);
    assert_eq!(codes("f.json", br#"{"format": "1.0", "nodes": {}}"#), ["workflow.empty"]);
    assert_eq!(codes_for_nodes(r#"{"a": {"type": "CSVRaeder"}}"#), ["node.type.unknown"]);
    assert_eq!(codes_for_nodes(r#"{"a": {"type": "KubernetesNode"}}"#), ["node.type.not_built"]);
    assert_eq!(codes_for_nodes(r#"{"a": {"type": "TextReader"}}"#), ["input.missing"]);
    assert_eq!(
        codes_for_nodes(r#"{"a": {"type": "TextReader", "config": {"file_path": 1}}}"#),
        ["config.kind"]
    );
    assert_eq!(
        codes_for_nodes(r#"{"a": {"type": "Expression", "config": {"expr": "1"}}}"#),
        ["config.unknown"]
    );
    let duplicate_ids = r#"[{"id": "a", "type": "Expression", "config": {"expression": "1"}},
                    {"id": "a", "type": "Expression", "config": {"expression": "1"}}]"#;
    assert_eq!(codes_for_nodes(duplicate_ids), ["node.id.duplicate"]);
}

#[test]
fn unmarked_cycle_and_dangling_connection_are_rejected() {
    let ab = r#""nodes": {"a": {"type": "Expression", "config": {"expression": "1"}},
                          "b": {"type": "Expression", "config": {"expression": "1"}}}"#;
    let with = |connections: &str| {
        codes("f.json", format!(r#"{{"format": "1.0", {ab}, "connections": {connections}}}"#).as_bytes())
    };
    let cycle = r#"[{"from": "a.result", "to": "b.item"}, {"from": "b.result", "to": "a.item"}]"#;
    assert_eq!(with(cycle), ["cycle.unmarked"]);
    assert_eq!(with(r#"[{"from": "a.result", "to": "c.item"}]"#), ["connection.node.unknown"]);
    assert_eq!(with(r#"[{"from": "a.resutl", "to": "b.item"}]"#), ["connection.output.unknown"]);
}

#[test]
fn invalid_utf_8_is_rejected_with_its_line() {
    let folder = Folder::with("f.json", b"{\n \"name\": \"\xff\"}");
    let output = folder.kailash(&["run", "f.json", "--json"]);
    assert_eq!((output.code, output.codes()), (2, vec!["document.encoding".to_owned()]));
    assert!(output.err.contains("line 2 column 11"), "{}", output.err);
}

#[test]
fn deep_nesting_is_rejected_without_a_stack_overflow() {
    let deep = format!("{}{}", "[".repeat(200_000), "]".repeat(200_000));
    assert_eq!(codes("f.json", deep.as_bytes()), ["document.limit"]);
    let deep = format!("a: {}{}", "[".repeat(100_000), "]".repeat(100_000));
    assert!(codes("f.yaml", deep.as_bytes())[0].starts_with("document."));
}

#[test]
fn missing_file_is_rejected_with_a_similar_name_as_hint() {
    let folder = Folder::with("workflow.json", ADD);
    let output = folder.kailash(&["run", "worklfow.json", "--json"]);
    assert_eq!((output.code, output.codes()), (2, vec!["io.not_found".to_owned()]));
    assert_eq!(output.json()["errors"][0]["hint"], "did you mean `workflow.json`?");
    let output = folder.kailash(&["run", "."]);
    assert_eq!(output.code, 2, "a folder is not a document: {output:?}");
}

#[test]
fn invalid_flags_are_reported_as_json() {
    let folder = Folder::with("add.json", ADD);
    for flags in
        [&["--runtime", "elsewhere"][..], &["--timeout", "0"], &["--max-concurrency", "0"], &["--bogus"]]
    {
        let output = folder.kailash(&[&["run", "add.json", "--json"], flags].concat());
        assert_eq!((output.code, output.codes()), (2, vec!["cli.usage".to_owned()]), "{flags:?}");
    }
    let output = folder.kailash(&["validate", "add.json", "--json", "--bogus"]);
    assert_eq!((output.code, &output.json()["valid"]), (2, &json!(false)));
    assert_eq!(folder.kailash(&["frobnicate"]).code, 2);
}

#[test]
fn document_cannot_inject_terminal_escapes() {
    let document = r#"{"format": "1.0", "nodes": {"a": {"type": "\u001b[31mred"}}}"#;
    let output = Folder::with("f.json", document).kailash(&["run", "f.json"]);
    assert_eq!(output.code, 2);
    assert!(!output.err.contains('\u{1b}'), "{:?}", output.err);
}
