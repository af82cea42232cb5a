//! Declared inputs of a workflow: listing them, their schema, and setting them by name.

use serde_json::json;

use crate::cli::support::{ADD, Folder};

const WEATHER: &str = r#"
format: "1.1"
inputs:
  zip: { type: string, required: true, description: Where to look, to: find.zip }
  unit: { enum: [C, F], default: C, to: [find.unit] }
nodes:
  find: { type: Expression, config: { expression: "[zip, unit]" } }
"#;

#[test]
fn declared_inputs_are_listed_and_set_by_name() {
    let folder = Folder::with("w.yaml", WEATHER);
    let listed = folder.kailash(&["run", "w.yaml", "--inputs"]);
    let expected = "zip   string     required     Where to look\nunit  \"C\" | \"F\"  default \"C\"\n";
    assert_eq!((listed.code, listed.out.as_str()), (0, expected), "{listed:?}");
    for schema in [&["run", "w.yaml", "--inputs", "--json"][..], &["schema", "--inputs", "w.yaml"]] {
        let schema = folder.kailash(schema).json();
        assert_eq!(
            (&schema["required"][0], &schema["properties"]["unit"]["default"]),
            (&"zip".into(), &"C".into())
        );
    }
    let run = |params: &[&str]| folder.kailash(&[&["run", "w.yaml", "--json"], params].concat());
    // Digits stay a string if the input is declared as one. Node inputs can still be set directly.
    let response = run(&["--param", "zip=0150", "--param", "find.unit=K"]).json();
    assert_eq!(response["results"]["find"]["result"], serde_json::json!(["0150", "K"]));
    assert_eq!(run(&["--param", "zip=1010"]).json()["results"]["find"]["result"][0], "1010");
    let refused = run(&[]);
    assert_eq!((refused.code, refused.codes()), (2, vec!["input.missing".to_owned()]), "{refused:?}");
    assert_eq!(run(&["--param", "zip=1", "--param", "unit=K"]).codes(), ["param.enum"]);
}

#[test]
fn enum_limits_the_values_passed_to_a_nested_workflow() {
    let run = |kind: &str, config: &str| {
        let node = format!("{{ type: {kind}, config: {{ workflow_file: w.yaml, {config} }} }}");
        let folder = Folder::with("w.yaml", WEATHER);
        folder.write("outer.yaml", format!("format: \"1.0\"\nnodes:\n  inner: {node}\n"));
        folder.kailash(&["run", "outer.yaml", "--json"])
    };
    let each = "item: find.unit, input_mapping: { z: find.zip }, z: a, items: [F, UNIT, C]";
    for (kind, config) in [
        ("Workflow", "zip: a, unit: UNIT"),
        ("Workflow", "input_mapping: { z: find.zip, u: find.unit }, z: a, u: UNIT"),
        ("ForEach", each),
    ] {
        let accepted = run(kind, &config.replace("UNIT", "F"));
        assert_eq!(accepted.code, 0, "{accepted:?}");
        let refused = run(kind, &config.replace("UNIT", "K"));
        assert_eq!(refused.codes(), ["param.enum"], "{refused:?}");
    }
    let skipped = run("ForEach", &format!("on_error: \"null\", {each}")).json();
    assert_eq!(skipped["results"]["inner"]["results"], serde_json::json!([["a", "F"], null, ["a", "C"]]));
}

#[test]
fn without_a_declaration_open_inputs_are_listed() {
    let document = r#"{"format": "1.0", "nodes": {
        "read": {"type": "TextReader", "config": {"encoding": "utf-8"}},
        "split": {"type": "TextSplitter", "config": {"chunk_size": 9}}},
        "connections": [{"from": "read.text", "to": "split.text"}]}"#;
    let listed = Folder::with("f.json", document).kailash(&["run", "f.json", "--inputs"]);
    let names: Vec<_> =
        listed.out.lines().filter_map(|line| line.split_once(' ')).map(|(name, _)| name).collect();
    assert_eq!(names[..3], ["read.file_path", "split.chunk_overlap", "split.separators"], "{listed:?}");
    let open = Folder::with("add.json", ADD).kailash(&["run", "add.json", "--inputs"]);
    assert!(open.out.contains("sum.*"), "{open:?}");
}

#[test]
fn conversion_that_would_lose_inputs_is_rejected() {
    let folder = Folder::with("w.yaml", WEATHER);
    let own = folder.kailash(&["convert", "w.yaml", "--to", "own", "-o", "own.json"]);
    assert_eq!(own.code, 0, "{own:?}");
    let back = folder.kailash(&["convert", "own.json", "--to", "own", "--yaml"]);
    assert!(back.out.contains("zip:") && back.out.contains("format: \"1.1\""), "{back:?}");
    let lost = folder.kailash(&["convert", "w.yaml", "--to", "export"]);
    assert_eq!(lost.code, 2, "{lost:?}");
    assert!(lost.err.contains("document.format") && lost.err.contains("--to own"), "{lost:?}");
}

#[test]
fn listed_inputs_show_no_secret_of_a_form() {
    let inputs = json!({"data": {"default": "user=ada&password=hunter2", "to": "call.data"}});
    let call = json!({"type": "HTTPRequest", "config": {"url": "http://127.0.0.1/", "method": "POST"}});
    let document = json!({"format": "1.1", "inputs": inputs, "nodes": {"call": call}});
    let listed = Folder::with("w.json", document.to_string()).kailash(&["run", "w.json", "--inputs"]);
    assert!(listed.out.contains("user=ada&password=***"), "{listed:?}");
}
