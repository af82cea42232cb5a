//! Tests of schemas: Python's errors, references, and limits.

use kailash_core::{Map, value};

use super::*;

/// On each line a schema and data, with what Python's `jsonschema` 4.26.0 returned: the errors under draft 7, and the
/// text of the exception of `validate`.
const RECORDED: &str = include_str!("recorded.jsonl");

fn failure(schema: Value, data: &Value) -> Error {
    DataSchema::new(schema, SchemaDraft::Seven)
        .and_then(|schema| schema.violations(data, &|| Ok(())))
        .map(drop)
        .unwrap_err()
}

#[test]
fn violations_have_pythons_messages_order_and_layout() {
    for line in RECORDED.lines() {
        let case = Value::from_json(line).unwrap();
        let [schema, data, errors, report] =
            ["schema", "data", "errors", "report"].map(|name| case.get(name).unwrap());
        let violations = DataSchema::new(schema.clone(), SchemaDraft::Seven)
            .unwrap()
            .violations(data, &|| Ok(()))
            .unwrap();
        assert_eq!(&violations.iter().map(SchemaViolation::record).collect::<Value>(), errors);
        let violations = DataSchema::checked(schema.clone()).unwrap().violations(data, &|| Ok(())).unwrap();
        assert_eq!(best_match(&violations).map(|best| best.report().unwrap()).as_deref(), report.as_str());
    }
}

#[test]
fn drafts_escaped_references_and_unevaluated_members_decide_the_verdict() {
    for (schema, valid, invalid) in [
        (
            value!({"$schema": "http://json-schema.org/draft-07/schema#", "dependencies": {"a": ["b"]}}),
            value!({"a": 1, "b": 2}),
            value!({"a": 1}),
        ),
        (value!({"$defs": {"ü%": {"const": 1}}, "$ref": "#/$defs/%C3%BC%25"}), value!(1), value!(2)),
        (
            value!({"anyOf": [{"properties": {"a": {"const": 1}}}, true], "unevaluatedProperties": false}),
            value!({"a": 1}),
            value!({"a": 2}),
        ),
        (
            value!({"prefixItems": [true], "contains": {"const": 2}, "unevaluatedItems": false}),
            value!([1, 2]),
            value!([1, 2, 3]),
        ),
    ] {
        let compiled = DataSchema::new(schema.clone(), SchemaDraft::of(&schema).0).unwrap();
        let counts = [valid, invalid].map(|data| compiled.violations(&data, &|| Ok(())).unwrap().len());
        assert_eq!(counts, [0, 1], "{schema:?}");
    }
}

#[test]
fn references_to_files_and_urls_are_refused() {
    for target in ["file:///schemas/a.json", "https://schemas.invalid/a.json", "../a.json"] {
        let schema = value!({"properties": {"unused": {"$ref": target}}});
        assert_eq!(failure(schema, &value!(1)).code(), "pipeline.schema.reference");
    }
}

#[test]
fn malformed_schema_is_an_error_and_not_a_pass() {
    for schema in [value!({"type": "text"}), value!({"pattern": "(a)\\1"}), value!({"$ref": "#/gone"})] {
        assert_eq!(failure(schema, &value!("a")).code(), "pipeline.schema");
    }
    let error = DataSchema::checked(value!({"properties": {"a": {"required": true}}})).map(drop).unwrap_err();
    assert!(error.message().contains("/properties/a/required"), "{error}");
}

#[test]
fn cyclic_and_multiplying_references_end_at_a_limit() {
    assert_eq!(failure(value!({"$ref": "#"}), &value!(1)).kind(), ErrorKind::Limit);
    let mut levels = Map::new();
    for level in 0..40 {
        let next = value!({"$ref": (format!("#/levels/{}", level + 1))});
        levels.insert(level.to_string(), value!({"allOf": [(next.clone()), next]}));
    }
    levels.insert("40", value!({"pattern": "^x"}));
    let text = Value::from("x".repeat(100_000));
    assert_eq!(failure(value!({"$ref": "#/levels/0", "levels": levels}), &text).kind(), ErrorKind::Limit);
}

#[test]
fn long_type_lists_and_large_choices_count_as_work() {
    let mut names = vec![Value::from("null"); 20_000];
    names[0] = Value::from("string");
    let names = Value::list(names);
    let text = Value::from("x".repeat(1 << 20));
    let data = Value::list(vec![text.clone(); 4000]);
    let choices = Value::list(vec![text]);
    for schema in [value!({"items": {"type": names}}), value!({"items": {"enum": choices}})] {
        assert_eq!(failure(schema, &data).code(), "pipeline.work");
    }
}

#[test]
fn patterns_and_their_lookaheads_share_one_memory_limit() {
    let used = pattern::MAX_TOTAL_BYTES - SchemaPattern::compile("^(?=a)a", 0).unwrap().bytes;
    assert!(SchemaPattern::compile("^(?=a)a", used).unwrap().is_match("a").unwrap());
    for source in ["^(?=a)(?!b)a", "[ab]{9000}"] {
        assert_eq!(SchemaPattern::compile(source, used).map(drop).unwrap_err().code(), "pipeline.work");
    }
}

#[test]
fn only_a_costly_pattern_is_refused_on_a_long_text() {
    let is_match = |source, text: &str| SchemaPattern::compile(source, 0).unwrap().is_match(text);
    let text = "ab".repeat(50_000);
    assert!(is_match("^\\w+$", &text).unwrap());
    assert!(is_match("^.{1,4000}$", &text[..4000]).unwrap());
    assert!(is_match("\\bZoë\\b", "für Zoë").unwrap());
    assert_eq!(is_match("[ab]*a[ab]{20000}c", &text).unwrap_err().code(), "pipeline.work");
}

#[test]
fn cancellation_ends_a_validation_between_two_items() {
    let checks = std::cell::Cell::new(0);
    let cancel_later = || match checks.replace(checks.get() + 1) {
        0..3 => Ok(()),
        _ => Err(Error::internal("cancelled")),
    };
    let schema = DataSchema::new(value!({"items": {"type": "integer"}}), SchemaDraft::Seven).unwrap();
    assert!(schema.violations(&value!([1, 2, 3, 4, 5]), &cancel_later).is_err());
    assert_eq!(checks.get(), 4);
}
