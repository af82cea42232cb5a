//! Tests of declared inputs in documents: which dialects support them, and that they round-trip.

use kailash_core::{
    Value,
    format::{Syntax, document_of, read, to_text, write},
    validate::Issues,
    workflow::{Dialect, InputType},
};

const REPORT: &str = r#"
format: "1.1"
name: report
inputs:
  city: { type: string, required: true, description: Where., to: find.city }
  unit: { enum: [C, F], default: C, to: [find.unit, { node: show.all, input: unit }] }
nodes: { find: { type: T }, show.all: { type: T } }
"#;

fn first_issue(issues: &Issues) -> (String, String, String) {
    let issue = &issues.0[0];
    let [location, hint] = [&issue.place, &issue.hint].map(|text| text.clone().unwrap_or_default());
    (location, issue.code.to_string(), hint)
}

#[test]
fn declared_inputs_round_trip() {
    let document = read(REPORT, Syntax::Yaml).unwrap();
    let inputs = document.inputs.as_ref().unwrap();
    assert_eq!(
        (inputs[0].name.as_str(), inputs[0].kind, inputs[0].required),
        ("city", InputType::String, true)
    );
    assert_eq!(inputs[1].to, [("find".into(), "unit".into()), ("show.all".into(), "unit".into())]);
    for syntax in [Syntax::Yaml, Syntax::Json] {
        let text = to_text(&document, Dialect::Own, syntax).unwrap();
        assert!(text.contains("1.1"), "{text}");
        assert_eq!(read(&text, syntax).unwrap(), document);
    }
    // Non-canonical spellings, and a document whose callers may set nothing.
    for inputs in [r#"{"a": {"required": false, "type": null, "to": ["n.a"]}}"#, "{}"] {
        let text = format!(r#"{{"format": "1.1", "inputs": {inputs}, "nodes": {{}}}}"#);
        let value = Value::from_json(&text).unwrap();
        let document = document_of(&value).unwrap();
        assert!(document.inputs.is_some());
        assert_eq!(write(&document, Dialect::Own).unwrap(), value);
    }
}

#[test]
fn inputs_are_rejected_in_formats_where_older_readers_would_ignore_them() {
    let older = read(&REPORT.replace("1.1", "1.0"), Syntax::Yaml).unwrap_err();
    let hint = r#"write `format: "1.1"`"#;
    assert_eq!(first_issue(&older), ("format".into(), "document.format".into(), hint.into()));
    for nodes in [r#"[{"id": "a", "type": "T"}]"#, r#"{"a": {"node_type": "T"}}"#] {
        for inputs in ["{}", "null", r#"{"x": {"to": "a.x"}}"#] {
            let text = format!(r#"{{"inputs": {inputs}, "nodes": {nodes}, "connections": []}}"#);
            let (location, code, hint) = first_issue(&read(&text, Syntax::Json).unwrap_err());
            assert_eq!((location.as_str(), code.as_str()), ("inputs", "document.format"), "{text}");
            assert!(hint.contains(r#"format: "1.1""#), "{hint}");
        }
    }
    let document = read(REPORT, Syntax::Yaml).unwrap();
    for dialect in [Dialect::Export, Dialect::Builder] {
        assert_eq!(write(&document, dialect).unwrap_err().code(), "document.format");
    }
}

#[test]
fn stored_document_with_extra_field_named_inputs_still_parses() {
    let text = r#"{"format": "1.0", "nodes": {"a": {"type": "T"}}, "extra": {"inputs": {"x": 1}}}"#;
    let document = read(text, Syntax::Json).unwrap();
    assert_eq!(document.inputs, None);
    assert_eq!(write(&document, Dialect::Own).unwrap(), Value::from_json(text).unwrap());
    for empty in ["{}", "null", "[]"] {
        assert!(read(&text.replace(r#"{"x": 1}"#, empty), Syntax::Json).is_ok(), "{empty}");
    }
}

#[test]
fn declaration_errors_are_reported_with_their_locations() {
    let text = r#"
format: "1.1"
nodes: { a: { type: T } }
inputs:
  one: { type: text, to: a.x }
  two: { type: string }
  three: { requird: true, to: a.x }
  four: { enum: [], to: a }
  five: a.x
"#;
    let issues = read(text, Syntax::Yaml).unwrap_err();
    let locations: Vec<_> = issues.0.iter().map(|issue| issue.place.as_deref().unwrap()).collect();
    let expected = [
        "inputs.one.type",
        "inputs.two",
        "inputs.three.requird",
        "inputs.four.enum",
        "inputs.four.to",
        "inputs.five",
    ];
    assert_eq!(locations, expected);
    assert_eq!(issues.0[0].hint.as_deref(), Some("did you mean `string`?"));
    let null = read("format: \"1.1\"\ninputs:\nnodes: {}", Syntax::Yaml).unwrap_err();
    assert_eq!(first_issue(&null).0, "inputs", "an empty `inputs:` is not a declaration");
}
