//! Tests of translation and of restoring the SDK's form, with a node type that uses every rule.

use schemars::JsonSchema;
use serde::Deserialize;

use super::{SdkConfig, SdkNode, translate};
use crate::{
    Kind, Registry, Result, Value, WorkflowBuilder,
    format::{document_of, write},
    node::{Body, BuildContext, Effect, Input, NodeType, Output, Outputs, Spec},
    value,
    workflow::{Dialect, Document, Params},
};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only the names matter")]
struct RequestNode {
    #[serde(default)]
    raise_for_status: bool,
    #[serde(default, alias = "wait")]
    seconds: f64,
    #[serde(default)]
    inner: Option<String>,
}

impl NodeType for RequestNode {
    fn spec() -> Spec {
        let token = Input::optional("token", Kind::Any, "The token.");
        Spec::new("Request", "http", "Sends a request.")
            .inputs([token])
            .outputs([Output::new("output", Kind::Any, "The response.")])
            .effect(Effect::Effectful)
            .aliases(&["AsyncRequest"])
    }

    fn sdk(type_name: &str) -> SdkNode {
        let sdk = SdkNode::new()
            .rename("auth_token", "token")
            .only("log_requests", false, "the host decides what is logged")
            .without_effect(&["log_level"])
            .unsupported(&["odd"])
            .set("raise_for_status", true)
            .rewrite(|config: &mut SdkConfig<'_>| {
                if let Some(millis) = config.take("timeout_ms").and_then(|value| value.as_f64()) {
                    config.set("seconds", millis / 1000.0);
                }
            });
        if type_name.starts_with("Async") { sdk.set("inner", "async") } else { sdk }
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outputs::one(1).into())))
    }
}

/// An SDK type that translates to the native request node.
#[derive(Deserialize, JsonSchema)]
#[expect(dead_code, reason = "only the name matters")]
struct RetypedNode {
    seconds: f64,
}

impl NodeType for RetypedNode {
    fn spec() -> Spec {
        Spec::new("Other", "test", "")
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(|config| config.set_type("Request"))
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outputs::one(1).into())))
    }
}

fn registry() -> Registry {
    let mut registry = Registry::new();
    registry.register::<RequestNode>().unwrap();
    registry.register::<RetypedNode>().unwrap();
    registry
}

fn builder(config: Value) -> Value {
    value!({
        "nodes": [
            {"id": "a", "type": "Request"},
            {"id": "b", "type": "AsyncRequestNode", "config": config},
        ],
        "connections": [{"from": "a", "from_output": "output", "to": "b", "to_input": "auth_token"}],
    })
}

fn translated(value: &Value) -> (Document, Vec<crate::validate::Issue>) {
    let mut document = document_of(value).unwrap();
    let issues = translate(&mut document, &registry());
    (document, issues)
}

#[test]
fn translation_adds_explicit_options_and_writing_back_removes_them() {
    let source = builder(value!({
        "name": "b", "timeout_ms": 1500, "log_requests": false, "log_level": "INFO", "_x": 1, "tags": null,
    }));
    let (document, issues) = translated(&source);
    assert_eq!(issues, []);
    let expected = value!({"seconds": 1.5, "raise_for_status": true, "inner": "async"});
    assert_eq!(Value::from(document.nodes[1].config.clone()), expected);
    assert_eq!(document.connections[0].input, "token");
    let native = write(&document, Dialect::Own).unwrap();
    let reloaded = document_of(&native).unwrap();
    for document in [document, reloaded] {
        assert_eq!(write(&document, Dialect::Builder).unwrap(), source);
    }
}

#[test]
fn changes_after_the_translation_are_written_back() {
    let (mut document, _) = translated(&builder(value!({"timeout_ms": 1500})));
    document.nodes[1].config.insert("raise_for_status", false);
    let written = write(&document, Dialect::Builder).unwrap();
    let config = written.get("nodes").unwrap().as_list().unwrap()[1].get("config").unwrap().clone();
    assert_eq!(config, value!({"timeout_ms": 1500, "raise_for_status": false}));
}

#[test]
fn parameters_of_older_exports_are_found_inside_config() {
    let (document, issues) =
        translated(&builder(value!({"config": {"seconds": 2, "inner": "x"}, "inner": "y"})));
    assert_eq!(issues, []);
    let expected = value!({"seconds": 2, "inner": "y", "raise_for_status": true});
    assert_eq!(Value::from(document.nodes[1].config.clone()), expected);
}

#[test]
fn unsupported_value_is_rejected_once_with_its_reason() {
    let source = builder(value!({"log_requests": true, "odd": 1, "token": "t", "auth_token": "u"}));
    let issues = WorkflowBuilder::from(document_of(&source).unwrap()).build(&registry()).unwrap_err();
    let actual: Vec<_> =
        issues.errors().map(|issue| (issue.code.as_str(), issue.place.as_deref().unwrap())).collect();
    let expected = [
        ("config.unsupported", "nodes[1].config.auth_token"),
        ("config.unsupported", "nodes[1].config.log_requests"),
        ("config.unknown", "nodes[1].config.odd"),
    ];
    assert_eq!(actual, expected, "{issues}");
    assert_eq!(issues.0[1].message, "`log_requests` cannot be `true`: the host decides what is logged");
}

#[test]
fn unknown_key_is_a_warning_that_names_the_nearest_key() {
    let source = builder(value!({"secnds": 1, "wait": 2}));
    let (document, issues) = translated(&source);
    let issues: Vec<_> = issues.iter().map(|issue| (issue.is_error(), issue.hint.as_deref())).collect();
    assert_eq!(issues, [(false, Some("did you mean `seconds`?"))]);
    assert_eq!(write(&document, Dialect::Builder).unwrap(), source);
    WorkflowBuilder::from(document).build(&registry()).unwrap();
}

#[test]
fn connection_to_an_undeclared_input_only_sets_the_order() {
    let source = |input: &str| {
        value!({
            "nodes": [{"id": "a", "type": "Request"}, {"id": "b", "type": "Request"}],
            "connections": [{"from_node": "a", "from_output": "output", "to_node": "b", "to_input": input}],
        })
    };
    let workflow = WorkflowBuilder::from(document_of(&source("after")).unwrap()).build(&registry()).unwrap();
    let warnings: Vec<_> = workflow.warnings().iter().map(|issue| issue.code.as_str()).collect();
    assert_eq!(warnings, ["connection.order"]);
    let native = write(workflow.document(), Dialect::Own).unwrap();
    let reloaded = WorkflowBuilder::from(document_of(&native).unwrap()).build(&registry()).unwrap();
    assert_eq!(
        write(reloaded.document(), Dialect::Builder).unwrap().get("connections"),
        source("after").get("connections")
    );
    // A key that accepts only certain values would change the behavior of the node.
    let issues =
        WorkflowBuilder::from(document_of(&source("log_requests")).unwrap()).build(&registry()).unwrap_err();
    assert_eq!(issues.errors().next().unwrap().code, "connection.input.unknown");
}

#[test]
fn translation_can_change_the_node_type() {
    let source =
        value!({"nodes": [{"id": "a", "type": "OtherNode", "config": {"seconds": 1}}], "connections": []});
    let (document, issues) = translated(&source);
    assert_eq!((issues, document.nodes[0].type_name.as_str()), (Vec::new(), "Request"));
    let native = write(&document, Dialect::Own).unwrap();
    for document in [document, document_of(&native).unwrap()] {
        assert_eq!(write(&document, Dialect::Builder).unwrap(), source);
    }
}

#[test]
fn run_parameters_are_translated_to_native_names() {
    let workflow =
        WorkflowBuilder::from(document_of(&builder(value!({}))).unwrap()).build(&registry()).unwrap();
    let params = |values: Value| workflow.params(values.into_map().unwrap());
    let token = Params::new().with("a", "token", "t");
    // The input of `b` is connected: only a parameter for this node replaces the connection.
    assert_eq!(params(value!({"auth_token": "t", "log_level": "INFO"})), token);
    assert_eq!(params(value!({"a": {"auth_token": "t", "log_requests": false}})), token);
    assert_eq!(params(value!({"b": {"auth_token": "t"}})), Params::new().with("b", "token", "t"));
    assert_eq!(*workflow.translate_params(&token), token);
    let unsupported = Params::new().with("a", "log_requests", true);
    assert_eq!(*workflow.translate_params(&unsupported), unsupported);
}

#[test]
fn native_documents_are_not_translated() {
    let native = value!({"format": "1.0", "nodes": {"a": {"type": "Request", "config": {"seconds": 1}}}});
    let (document, issues) = translated(&native);
    assert_eq!((document, issues), (document_of(&native).unwrap(), Vec::new()));
}

#[test]
fn a_built_workflow_holds_the_translated_document() {
    let workflow =
        WorkflowBuilder::from(document_of(&builder(value!({}))).unwrap()).build(&registry()).unwrap();
    let stored = write(workflow.document(), Dialect::Own).unwrap();
    let restored = WorkflowBuilder::from(document_of(&stored).unwrap()).build(&registry()).unwrap();
    assert_eq!(restored.document().nodes[1].config.get("inner"), Some(&value!("async")));
    assert_eq!(restored.fingerprint(), workflow.fingerprint());
}

/// A node with a state and a shared context, whose inputs are declared.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CounterNode {}

impl NodeType for CounterNode {
    fn spec() -> Spec {
        let inputs =
            ["value", "_state", "_context_a"].map(|name| Input::optional(name, Kind::Any, "A value."));
        let outputs = ["value", "_state", "_context"].map(|name| Output::new(name, Kind::Any, "A value."));
        Spec::new("Counter", "test", "Counts.").inputs(inputs).outputs(outputs).aliases(&["Main"])
    }

    fn sdk(type_name: &str) -> SdkNode {
        match type_name {
            "Main" => SdkNode::new().primary("value"),
            _ => SdkNode::new().rewrite(|config| {
                config.keep_state("_state");
                config.share_context();
            }),
        }
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outputs::none(3).into())))
    }
}

fn chain(last: &str, cycle: bool) -> Value {
    value!({
        "nodes": {
            "a": {"type": "Counter", "config": {}},
            "x": {"type": "Request", "config": {}},
            "b": {"type": last, "config": {}},
        },
        "connections": [
            {"from_node": "a", "from_output": "value", "to_node": "x", "to_input": "auth_token"},
            {"from_node": "x", "from_output": "output", "to_node": "b", "to_input": "after"},
            {"from_node": "b", "from_output": "value", "to_node": "a", "to_input": "value", "cycle": cycle},
        ],
    })
}

fn connections(source: &Value) -> (Vec<String>, Vec<crate::validate::Issue>, Document) {
    let mut registry = registry();
    registry.register::<CounterNode>().unwrap();
    let mut document = document_of(source).unwrap();
    let issues = translate(&mut document, &registry);
    let edges = document.connections.iter();
    let edges = edges.map(|c| format!("{}.{} -> {}.{}", c.from, c.output, c.to, c.input));
    (edges.collect(), issues, document)
}

#[test]
fn primary_input_receives_an_undeclared_connection() {
    for (last, expected) in [("Counter", "b.after"), ("Main", "b.value")] {
        let (edges, issues, document) = connections(&chain(last, true));
        assert_eq!((edges[1].as_str(), issues), (format!("x.output -> {expected}").as_str(), Vec::new()));
        assert_eq!(write(&document, Dialect::Builder).unwrap(), chain(last, true));
    }
}

#[test]
fn state_and_context_are_passed_over_connections() {
    let (edges, _, document) = connections(&chain("Counter", true));
    let expected = ["a._context -> b._context_a", "a._state -> a._state", "b._state -> b._state"];
    assert_eq!(edges[3..], expected);
    assert_eq!(document.connections[4].cycle.as_ref().unwrap().id.as_deref(), Some("b->a"));
    let native = write(&document, Dialect::Own).unwrap();
    let reloaded = document_of(&native).unwrap();
    assert_eq!(write(&reloaded, Dialect::Builder).unwrap(), chain("Counter", true));
}
