//! Tests of mapping issue locations to lines and columns.

use kailash_core::format::{Position, Syntax, locate};

const JSON: &str = r#"{
  "name": "x", "odd \"key\"": {"b": 1},
  "nodes": {
    "a.b": {"type": "T", "config": {"file_path": "}{\"", "list": [1, {"z": 2}]}},
    "a": {"b": {"c": 1}, "node_type": "é", "last": 1}
  },
  "connections": [{"from": "a"}, {"from": "b",
    "to": "c"}]
}"#;

fn line_and_column(text: &str, syntax: Syntax, location: &str) -> Option<(usize, usize)> {
    locate(text, syntax, location).map(|Position { line, column }| (line, column))
}

#[test]
fn locations_in_json_are_found() {
    let at = |location| line_and_column(JSON, Syntax::Json, location);
    assert_eq!(at("nodes"), Some((3, 3)));
    assert_eq!(at("nodes.a.b.config.file_path"), Some((4, 37)), "the longest key wins");
    assert_eq!(at("nodes.a.b.config.list[1].z"), Some((4, 71)));
    assert_eq!(at("nodes.a.last"), Some((5, 44)), "columns count characters");
    assert_eq!(at("connections[1].to"), Some((8, 5)));
    assert_eq!(at("connections[1]"), Some((7, 34)));
    assert_eq!(at("odd \"key\".b"), Some((2, 32)));
}

#[test]
fn missing_location_falls_back_to_the_longest_prefix() {
    let at = |location| line_and_column(JSON, Syntax::Json, location);
    assert_eq!(at("nodes.a.b.retry.delay"), Some((4, 5)));
    assert_eq!(at("connections[7].to"), Some((7, 3)));
    assert_eq!(at("nodes.a.type"), Some((5, 26)), "exports name the field `node_type`");
    assert_eq!(at("nowhere.at.all"), None);
    assert_eq!(at("line 3 column 9"), Some((3, 9)));
}

#[test]
fn malformed_json_is_searched_as_far_as_possible() {
    assert_eq!(line_and_column("{\"a\": {\"b\": \"x", Syntax::Json, "a.b"), Some((1, 8)));
    assert_eq!(line_and_column("{\"a\" {\"b\" 1}, ]}", Syntax::Json, "a.b"), Some((1, 7)));
    assert_eq!(line_and_column("\"\\", Syntax::Json, "a"), None);
    assert_eq!(line_and_column("", Syntax::Json, "a"), None);
}

#[test]
fn locations_in_yaml_are_found() {
    let text = "name: x\nnodes:\n  a.b:\n    type: T\n  a: {é: 1, config: {k: [1, 2]}}\nconnections:\n  - from: x\n    to: y\n  - {from: z}\n";
    let at = |location| line_and_column(text, Syntax::Yaml, location);
    assert_eq!(at("nodes.a.b.type"), Some((4, 5)));
    assert_eq!(at("nodes.a.config.k[1]"), Some((5, 29)));
    assert_eq!(at("connections[0].to"), Some((8, 5)));
    assert_eq!(at("connections[1].from"), Some((9, 6)));
    assert_eq!(at("connections[1].to"), Some((9, 5)));
}
