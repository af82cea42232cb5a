//! Tests of declared outputs in documents: which dialects support them, and that they round-trip.

use kailash_core::{
    Value,
    format::{Syntax, document_of, read, to_text, write},
    workflow::{Dialect, InputType, OutputDraft},
};

const REPORT: &str = r#"
format: "1.1"
outputs:
  total: sum.result
  rows: { from: sort.all.sorted_data, type: array, description: Sorted. }
nodes: { sum: { type: T }, sort.all: { type: T } }
"#;

/// Returns the location and the code of each issue.
fn issues(text: &str, syntax: Syntax) -> Vec<String> {
    let issues = read(text, syntax).unwrap_err().0;
    issues.iter().map(|issue| format!("{} {}", issue.place.as_deref().unwrap(), issue.code)).collect()
}

#[test]
fn declared_outputs_round_trip() {
    let document = read(REPORT, Syntax::Yaml).unwrap();
    let rows = OutputDraft::new("rows", "sort.all.sorted_data").with_type(InputType::Array);
    let expected = vec![OutputDraft::new("total", "sum.result"), rows.with_description("Sorted.")];
    assert_eq!(document.outputs, Some(expected));
    for syntax in [Syntax::Yaml, Syntax::Json] {
        assert_eq!(read(&to_text(&document, Dialect::Own, syntax).unwrap(), syntax).unwrap(), document);
    }
    for outputs in
        [r#"{"a": {"from": "n.a"}}"#, r#"{"a": {"type": "any", "description": null, "from": "n"}}"#, "{}"]
    {
        let text = format!(r#"{{"format": "1.1", "outputs": {outputs}, "nodes": {{}}}}"#);
        let value = Value::from_json(&text).unwrap();
        assert_eq!(write(&document_of(&value).unwrap(), Dialect::Own).unwrap(), value);
    }
}

#[test]
fn outputs_are_rejected_in_formats_where_older_readers_would_ignore_them() {
    assert_eq!(issues(&REPORT.replace("1.1", "1.0"), Syntax::Yaml), ["format document.format"]);
    for nodes in [r#"[{"id": "a", "type": "T"}]"#, r#"{"a": {"node_type": "T"}}"#] {
        let text = format!(r#"{{"outputs": {{}}, "nodes": {nodes}, "connections": []}}"#);
        assert_eq!(issues(&text, Syntax::Json), ["outputs document.format"]);
    }
    let document = read(REPORT, Syntax::Yaml).unwrap();
    for dialect in [Dialect::Export, Dialect::Builder] {
        let error = write(&document, dialect).unwrap_err();
        assert_eq!((error.code(), error.place()), ("document.format", Some("outputs")));
    }
}

#[test]
fn stored_document_with_extra_field_named_outputs_still_parses() {
    for extra in [r#"{"x": "a.result"}"#, "{}", "null", "[]"] {
        let text = format!(
            r#"{{"format": "1.0", "nodes": {{"a": {{"type": "T"}}}}, "extra": {{"outputs": {extra}}}}}"#
        );
        let document = read(&text, Syntax::Json).unwrap();
        assert_eq!(document.outputs, None);
        assert_eq!(write(&document, Dialect::Own).unwrap(), Value::from_json(&text).unwrap());
        let converted = write(&document, Dialect::Builder).unwrap();
        assert!(document_of(&converted).is_ok(), "{converted:?}");
    }
}

#[test]
fn declaration_errors_are_reported_with_their_locations() {
    let text = r#"
format: "1.1"
nodes: { a: { type: T } }
outputs:
  one: { type: list, from: a.x }
  two: { form: a.x }
  three: { from: { node: a, output: x } }
  four: [a.x]
"#;
    let expected = [
        "outputs.one.type output.type",
        "outputs.two.form document.field.unknown",
        "outputs.two document.field.missing",
        "outputs.three.from document.shape",
        "outputs.four document.shape",
    ];
    assert_eq!(issues(text, Syntax::Yaml), expected);
    assert_eq!(issues("format: \"1.1\"\noutputs:\nnodes: {}", Syntax::Yaml), ["outputs document.shape"]);
}
