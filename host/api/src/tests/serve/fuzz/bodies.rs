//! The valid documents and bodies that mutations start from.

use rand::{RngExt, rngs::StdRng};
use serde_json::{Value as Json, json};

use super::mutate::pick;

/// The workflows that each host has.
pub(super) const WORKFLOWS: [&str; 3] = ["add", "wait", "tick"];

/// Fields of a flow that make a host dial addresses or start processes. No request names them.
pub(super) const FORBIDDEN: [&str; 2] = ["hosts", "isolate"];

pub(super) const YAML: &str = r#"format: "1.0"
name: add
nodes:
  sum: &node {type: Expression, config: {expression: "a + b"}}
  again: *node
  text:
    type: Template
    config:
      template: |
        {% for n in [1, 2] %}{{ item }}{% endfor %}
parameters:
  sum: &numbers {a: 1, b: 2.5}
  again: {<<: *numbers}
connections:
  - {from: sum.result, to: text.item}
"#;

/// YAML whose aliases expand to a billion items.
pub(super) fn alias_bomb() -> String {
    let level = |n: usize| format!("l{n}: &l{n} [{}]\n", format!("*l{},", n - 1).repeat(10));
    (1..10).map(level).fold("l0: &l0 x\n".to_owned(), |text, line| text + &line)
}

/// The document of one of [`WORKFLOWS`].
pub(super) fn document(name: &str) -> Json {
    match name {
        "wait" => json!({
            "format": "1.0", "name": name,
            "nodes": {
                "wait": {"type": "SignalWait", "config": {"signal_name": "go"}},
                "text": {"type": "Template", "config": {"template": "got {{ item }}"}},
            },
            "connections": [{"from": "wait.signal_data", "to": "text.item"}],
        }),
        "tick" => json!({
            "format": "1.0", "name": name, "on_failure": "fail_fast",
            "nodes": [
                {"id": "tick", "type": "Timer", "config": {"every": 0.001, "count": 3}},
                {"id": "next", "type": "Expression", "config": {"expression": "item.tick + 1"}},
            ],
            "connections": [{"from": "tick.ticks", "to": "next.item", "stream": true}],
        }),
        _ => json!({
            "format": "1.0", "name": name, "description": "adds two numbers",
            "nodes": {"sum": {"type": "Expression", "config": {"expression": "a + b"}}},
            "parameters": {"sum": {"a": 1, "b": 2}},
        }),
    }
}

/// A value that mostly fits `schema`, for the field or parameter `name` of a request about `workflow`.
pub(super) fn example(rng: &mut StdRng, openapi: &Json, schema: &Json, name: &str, workflow: &str) -> Json {
    if let Some(reference) = schema["$ref"].as_str() {
        if reference.ends_with("Document") || reference.ends_with("Registered") {
            return document(workflow);
        }
        return example(rng, openapi, openapi.pointer(&reference[1..]).unwrap(), name, workflow);
    }
    if let Some(choices) = schema["enum"].as_array() {
        return pick(rng, choices);
    }
    if let Some(choices) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        let choice = pick(rng, choices);
        return example(rng, openapi, &choice, name, workflow);
    }
    if let Some(properties) = schema["properties"].as_object() {
        let mut fields = serde_json::Map::new();
        for (field, inner) in properties.iter().filter(|(field, _)| !FORBIDDEN.contains(&field.as_str())) {
            let required = schema["required"].as_array().is_some_and(|all| all.contains(&json!(field)));
            if required || field == "workflow" || rng.random_ratio(1, 3) {
                fields.insert(field.clone(), example(rng, openapi, inner, field, workflow));
            }
        }
        return fields.into();
    }
    match (schema["type"].as_str().or(schema["type"][0].as_str()), name) {
        (Some("string"), "workflow") => workflow.into(),
        (Some("string"), _) => "go".into(),
        (Some("integer"), _) => 1.into(),
        (Some("number"), _) => 30.into(),
        (Some("boolean"), _) => rng.random::<bool>().into(),
        (Some("null"), _) => Json::Null,
        (_, "inputs") if workflow == "add" => json!({"a": 5}),
        (_, "parameters") if workflow == "add" => json!({"sum": {"b": 7}}),
        (Some("object"), _) => json!({}),
        _ => json!({"list": [1, "text"]}),
    }
}
