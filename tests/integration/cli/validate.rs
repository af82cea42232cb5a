//! `kailash validate`: reports all problems at once, each with its location.

use serde_json::json;

use crate::cli::support::{ADD, Folder};

const INVALID: &str = r#"format: "1.0"
nodes:
  read:
    type: CSVReader
    config:
      file_path: in.csv
      delimter: ";"
  large:
    type: Filtre
connections:
  - { from: read.data, to: large.data }
  - { from: raed.data, to: large.data }
"#;

#[test]
fn valid_document_is_confirmed_and_exits_with_0() {
    let folder = Folder::with("add.json", ADD);
    let output = folder.kailash(&["validate", "add.json"]);
    assert_eq!((output.code, output.out.as_str()), (0, "add.json: valid (1 node, 0 connections)\n"));
    let output = folder.kailash(&["validate", "add.json", "--json"]);
    assert_eq!(output.json(), json!({"valid": true, "issues": []}));
}

#[test]
fn every_problem_is_shown_with_its_line_and_hint() {
    let output = Folder::with("flow.yaml", INVALID).kailash(&["validate", "flow.yaml"]);
    assert_eq!((output.code, output.out.as_str()), (2, ""));
    insta::assert_snapshot!(output.err);
}

#[test]
fn json_issues_have_code_node_message_hint_and_location() {
    let output = Folder::with("flow.yaml", INVALID).kailash(&["validate", "flow.yaml", "--json"]);
    assert_eq!(output.code, 2);
    let response = output.json();
    assert_eq!(response["valid"], false);
    let issue = &response["issues"][0];
    assert_eq!((&issue["code"], &issue["node"]), (&json!("config.unknown"), &json!("read")));
    assert_eq!((&issue["line"], &issue["column"]), (&json!(7), &json!(7)));
    assert_eq!(
        (&issue["severity"], &issue["place"]),
        (&json!("error"), &json!("nodes.read.config.delimter"))
    );
    assert_eq!(issue["hint"], "did you mean `delimiter`?");
}

#[test]
fn a_warning_does_not_make_a_document_invalid() {
    let document = r#"{"nodes": {
        "a": {"type": "Expression", "config": {"expression": "1"}},
        "b": {"type": "Expression", "config": {"expression": "2"}},
        "c": {"type": "Expression", "config": {"expression": "item"}}},
      "connections": [{"from": "a.result", "to": "c.item"}, {"from": "b.result", "to": "c.item"}]}"#;
    let output = Folder::with("f.json", document).kailash(&["validate", "f.json", "--json"]);
    assert_eq!((output.code, output.codes()), (0, vec!["connection.several".to_owned()]));
    assert_eq!(output.json()["issues"][0]["severity"], "warning");
}

#[test]
fn run_parameters_are_validated() {
    let document = r#"{"format": "1.0", "nodes": {"read": {"type": "TextReader"}}}"#;
    let folder = Folder::with("f.json", document);
    assert_eq!(folder.kailash(&["validate", "f.json"]).code, 2);
    assert_eq!(folder.kailash(&["validate", "f.json", "--param", "read.file_path=x"]).code, 0);
    let output = folder.kailash(&["validate", "f.json", "--param", "read.file_path=1"]);
    assert!(output.err.contains("--> run parameters"), "{}", output.err);
}
