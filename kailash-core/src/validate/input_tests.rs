//! Tests of declared inputs: rejected targets and defaults, and the result of a valid declaration.

use super::{
    Issues,
    tests::{OpenNode, WorkNode},
};
use crate::{
    Registry, Value, Workflow, WorkflowBuilder,
    format::document_of,
    value,
    workflow::{Closed, OpenInputs},
};

fn build(inputs: Value) -> Result<Workflow, Issues> {
    let mut registry = Registry::new();
    registry.register::<WorkNode>().unwrap();
    registry.register::<OpenNode>().unwrap();
    let document = value!({
        "format": "1.1", "inputs": inputs,
        "nodes": {
            "first": {"type": "Work", "config": {"text": "configured"}},
            "last": {"type": "Work"},
            "open": {"type": "Open"},
        },
        "connections": [
            {"from": "first.result", "to": "last.data"},
            {"from": "last.result", "to": "first.data", "cycle": {"max_iterations": 2}},
        ],
    });
    WorkflowBuilder::from(document_of(&document)?).build(&registry)
}

#[test]
fn invalid_targets_and_values_are_reported_with_location_and_hint() {
    let issues = build(value!({
        "node": {"to": "lsat.text"},
        "name": {"to": "last.txt"},
        "fixed": {"to": "last.level"},
        "connected": {"to": "last.data"},
        "kind": {"type": "integer", "to": "last.text"},
        "good": {"to": ["open.x", "open.x"]},
        "again": {"to": "open.x"},
        "default": {"type": "integer", "default": "a", "to": "open.y"},
        "enum": {"type": "integer", "enum": [1, "b"], "default": 3, "to": "open.z"},
        "a.b": {"to": "open.w"},
    }))
    .unwrap_err();
    let actual: Vec<_> =
        issues.errors().map(|issue| (issue.code.as_str(), issue.place.as_deref().unwrap())).collect();
    let expected = [
        ("input.node.unknown", "inputs.node.to"),
        ("input.target.unknown", "inputs.name.to"),
        ("input.target.static", "inputs.fixed.to"),
        ("input.target.connected", "inputs.connected.to"),
        ("input.kind", "inputs.kind.to"),
        ("input.target.duplicate", "inputs.good.to"),
        ("input.target.duplicate", "inputs.again.to"),
        ("input.default", "inputs.default.default"),
        ("input.enum", "inputs.enum.enum[1]"),
        ("input.default", "inputs.enum.default"),
        ("input.name", "inputs.a.b"),
    ];
    assert_eq!(actual, expected);
    assert!(issues.errors().all(|issue| issue.hint.is_some()), "{issues}");
}

#[test]
fn declaration_resolves_targets_and_required_inputs() {
    let workflow = build(value!({
        "start": {"type": "integer", "required": true, "to": ["first.data", "open.x"]},
        "text": {"required": true, "to": "first.text"},
    }))
    .unwrap();
    let inputs = workflow.inputs().unwrap();
    assert_eq!((&inputs[0].ends[..], inputs[0].required), (&[(0, 0), (2, 0)][..], true));
    assert!(!inputs[1].required, "the config has a value");
    assert_eq!(workflow.warnings().iter().filter(|issue| issue.code == "input.required").count(), 1);
    assert_eq!(workflow.input_schema()["required"], serde_json::json!(["start"]));
    assert!(build(value!({})).unwrap().inputs().unwrap().is_empty(), "callers may set nothing");
}

#[test]
fn callers_can_only_set_declared_inputs() {
    let workflow = build(value!({"text": {"to": "last.text"}})).unwrap();
    let rejection = |params: Value| {
        let issues = workflow.declared_params(params.into_map().unwrap()).unwrap_err();
        let issue = issues.0[0].clone();
        (issue.code.to_string(), issue.hint.unwrap())
    };
    assert_eq!(rejection(value!({"last": {"text": 1}})), ("param.closed".into(), "send it as `text`".into()));
    let declared_hint = "the document declares: text";
    assert_eq!(rejection(value!({"first": {"text": 1}})), ("param.closed".into(), declared_hint.into()));
    assert_eq!(rejection(value!({"data": 1})), ("param.closed".into(), declared_hint.into()));
    assert_eq!(rejection(value!({"txt": 1})), ("param.unknown".into(), "did you mean `text`?".into()));
    assert!(workflow.declared_params(value!({"text": 1}).into_map().unwrap()).is_ok());
}

#[test]
fn connections_and_configs_close_inputs_but_back_edges_do_not() {
    let workflow = build(value!({"text": {"to": "last.text"}})).unwrap();
    let open = OpenInputs::of(&workflow);
    assert_eq!(open.closed(0, "text"), Some(Closed::Configured));
    assert_eq!(open.closed(1, "data"), Some(Closed::Connected));
    assert_eq!([open.closed(0, "data"), open.closed(1, "items"), open.closed(2, "any")], [None, None, None]);
}
