//! Variables before the start: which runs are rejected, which must not be, and what the schema lists.

use kailash::{
    LocalRuntime, Params, RunError, Services, Value, Workflow, WorkflowBuilder, expr::Variable,
    format::document_of, validate::Issue,
};
use serde_json::{Value as Json, json};

fn build(document: &Json) -> Workflow {
    let value = Value::from_json(&document.to_string()).expect("JSON");
    let document = document_of(&value).expect("a document");
    WorkflowBuilder::from(document).build(&kailash::catalog()).expect("a valid document")
}

fn expression(text: &str) -> Json {
    json!({ "type": "Expression", "config": { "expression": text } })
}

fn document(nodes: &Json, connections: &[(&str, &str)]) -> Json {
    let connections: Vec<Json> =
        connections.iter().map(|(from, to)| json!({ "from": from, "to": to })).collect();
    json!({ "format": "1.1", "outputs": {}, "nodes": nodes, "connections": connections })
}

/// An inner document without declared outputs, so that the enclosing node has its usual ones.
fn inner_document(nodes: &Json) -> Json {
    json!({ "format": "1.1", "nodes": nodes })
}

fn nested(inner: &Json, mapping: &Json) -> Json {
    json!({ "type": "Workflow", "config": { "workflow": inner, "input_mapping": mapping } })
}

/// Returns the issues for which the run is rejected, or none if it completes. A run that fails is a test failure.
#[track_caller]
fn rejection(document: &Json, params: Params) -> Vec<Issue> {
    let outcome = match LocalRuntime::new(Services::default()).execute(&build(document), params) {
        Ok(_) => Ok(Vec::new()),
        Err(RunError::Refused(issues)) => Ok(issues.0),
        Err(error) => Err(error),
    };
    outcome.expect("the run is rejected or completes")
}

#[track_caller]
fn messages(document: &Json, params: Params) -> Vec<String> {
    rejection(document, params).into_iter().map(|issue| issue.message).collect()
}

#[track_caller]
fn assert_completes(document: &Json) {
    assert_eq!(messages(document, Params::new()), [""; 0]);
}

fn warnings(document: &Json) -> Vec<String> {
    build(document).warnings().iter().map(|issue| format!("{}: {}", issue.code, issue.message)).collect()
}

#[test]
fn nodes_know_their_variables() {
    let template =
        json!({ "type": "Template", "config": { "template": "{% for x in xs %}{{ x ~ sep }}{% endfor %}" } });
    let workflow = build(&document(&json!({ "text": template }), &[]));
    assert_eq!(workflow.nodes()[0].variables(), [Variable::optional("sep"), Variable::required("xs")]);
}

#[test]
fn missing_variable_is_reported_with_those_that_exist() {
    let sort = json!({ "type": "Sort", "config": {} });
    let nodes =
        json!({ "list": expression("[2, 1]"), "sort": sort, "total": expression("prises|sum * rate") });
    let total = document(&nodes, &[("list.result", "sort.data"), ("sort.sorted_data", "total.prices")]);
    let issues = rejection(&total, Params::new().with("total", "rate", 2));
    let [issue] = &issues[..] else { panic!("{issues:?}") };
    assert_eq!((issue.code.as_str(), issue.node.as_deref()), ("input.missing", Some("total")));
    assert_eq!(issue.message, "the variable `prises` has no value");
    let hint = "did you mean `prices`? available variables: prices, rate; connect it, or pass the run parameter total.prises";
    assert_eq!(issue.hint.as_deref(), Some(hint));
    assert_eq!(rejection(&total, Params::new()).len(), 2);
}

#[test]
fn workflow_without_a_signature_warns_and_fails_only_at_the_node() {
    let mut plain =
        document(&json!({ "one": expression("1"), "sum": expression("a + b") }), &[("one.result", "sum.a")]);
    plain.as_object_mut().expect("a map").remove("outputs");
    let workflow = build(&plain);
    let warnings = workflow.variable_warnings(&Params::new());
    assert!(matches!(&warnings[..], [b] if !b.is_error() && b.message == "the variable `b` has no value"));
    assert_eq!(workflow.variable_warnings(&Params::new().at("sum.b", 1)), []);
    let error =
        LocalRuntime::new(Services::default()).execute(&workflow, Params::new()).expect_err("a failure");
    assert_eq!(error.partial().and_then(|results| results.get("one", "result")), Some(&Value::Int(1)));
}

#[test]
fn variable_behind_a_function_is_required_unless_the_function_may_return_none() {
    let outcome = |source: kailash::NodeHandle| {
        source
            .then("Expression", kailash::value!({"expression": "itme"}))
            .declare_output("out")
            .execute::<Value>()
    };
    let always = outcome(kailash::Graph::new("always").function("One", || 1));
    assert_eq!(always.expect_err("refused").code(), "input.missing");
    let never = outcome(kailash::Graph::new("never").function("Nothing", || None::<u8>));
    assert_eq!(never.expect_err("skipped").code(), "result.skipped");
}

#[test]
fn every_source_of_a_value_supplies_a_variable() {
    let plain = document(&json!({ "next": expression("[item, x]") }), &[]);
    let with = |key: &str, value: Json| {
        let mut document = plain.clone();
        document["nodes"]["next"]["config"]["item"] = 1.into();
        document[key] = value;
        document
    };
    assert_eq!(rejection(&plain, Params::new()).len(), 2);
    assert_eq!(rejection(&plain, Params::new().with("next", "x", Value::Null).with("next", "item", 1)), []);
    assert_completes(&with("parameters", json!({ "x": 1 })));
    assert_completes(&with("parameters", json!({ "next": { "x": 1 } })));
    assert_completes(&with("inputs", json!({ "number": { "default": 1, "to": "next.x" } })));
}

#[test]
fn declared_input_is_required_if_its_variable_is() {
    for required in [false, true] {
        let mut sum = document(&json!({ "sum": expression("a + b") }), &[]);
        sum["inputs"] = json!({ "number": { "required": required, "to": ["sum.a", "sum.b"] } });
        assert_eq!(messages(&sum, Params::new()), ["required input `number` has no value"]);
        assert_eq!(build(&sum).input_schema()["required"], json!(["number"]));
    }
}

#[test]
fn node_that_a_branch_may_skip_does_not_reject_the_run() {
    let switch = json!({ "type": "Switch", "config": { "input_data": 1, "operator": ">", "value": 5 } });
    let filter = json!({ "type": "Filter", "config": { "operator": ">" } });
    let nodes = json!({
        "switch": switch, "one": expression("1"), "near": expression("absent"), "far": expression("absent"),
        "filter": filter, "filtered": expression("absent"),
    });
    let mut connections = vec![
        ("switch.true_output", "near.item"),
        ("near.result", "far.item"),
        // The filter has a live connection, but is skipped without its required input.
        ("switch.true_output", "filter.data"),
        ("one.result", "filter.value"),
        ("filter.filtered_data", "filtered.item"),
    ];
    assert_completes(&document(&nodes, &connections));
    connections.push(("one.result", "far.other"));
    let issues = rejection(&document(&nodes, &connections), Params::new());
    assert_eq!(issues.iter().map(|issue| issue.node.as_deref()).collect::<Vec<_>>(), [Some("far")]);
}

#[test]
fn node_on_an_empty_stream_does_not_reject_the_run() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("empty.jsonl"), "").expect("a file");
    let read = json!({ "type": "JSONLinesReader", "config": { "file_path": "empty.jsonl" } });
    let mut streamed = document(&json!({ "read": read, "each": expression("absent") }), &[]);
    streamed["connections"] = json!([{ "from": "read.data", "to": "each.item", "stream": true }]);
    let runtime = LocalRuntime::new(kailash::services_in(folder.path()).expect("services"));
    runtime.execute(&build(&streamed), Params::new()).expect("the run completes");
}

#[test]
fn nested_workflow_rejects_the_run_for_a_variable_that_nothing_feeds() {
    let inner = inner_document(&json!({ "double": expression("numbr * 2") }));
    let middle = inner_document(&json!({ "deep": nested(&inner, &json!({ "n": "double.number" })) }));
    let outer = document(&json!({ "outer": nested(&middle, &json!({})) }), &[]);
    let issues = rejection(&outer, Params::new());
    let [issue] = &issues[..] else { panic!("{issues:?}") };
    assert_eq!(issue.message, "inner node `deep`: inner node `double`: the variable `numbr` has no value");
    assert!(
        issue.hint.as_deref().is_some_and(|hint| hint.starts_with("did you mean `number`?")),
        "{issue:?}"
    );
}

#[test]
fn input_of_a_nested_workflow_is_required_if_its_variable_is() {
    let inner = inner_document(&json!({ "double": expression("x * 2") }));
    let outer = document(&json!({ "outer": nested(&inner, &json!({ "n": "double.x" })) }), &[]);
    assert_eq!(messages(&outer, Params::new()), ["the variable `n` has no value"]);
    assert_eq!(rejection(&outer, Params::new().with("outer", "n", 1)), []);
    assert_eq!(build(&outer).input_schema()["properties"]["outer"]["required"], json!(["n"]));
}

#[test]
fn handled_failure_gives_a_warning_and_the_run_completes() {
    let inner = inner_document(&json!({ "each": expression("absent") }));
    let each = json!({ "type": "ForEach", "config": {
        "workflow": inner, "item": "each.item", "items": [1], "on_error": "null",
    } });
    let saga = json!({ "type": "SagaCoordinator", "config": {
        "on_failure": "branch", "steps": [{ "id": "step", "action": expression("absent") }],
    } });
    for node in [each, saga] {
        let handled = document(&json!({ "node": node }), &[]);
        assert_completes(&handled);
        let warnings = warnings(&handled);
        let [warning] = &warnings[..] else { panic!("{warnings:?}") };
        assert!(warning.starts_with("input.out_of_reach") && warning.contains("`absent`"), "{warning}");
    }
}

#[test]
fn variable_that_no_declared_input_reaches_gives_a_warning() {
    let mut weather = document(&json!({ "find": expression("city ~ unti|default('C')") }), &[]);
    assert_eq!(warnings(&weather), [""; 0]);
    weather["inputs"] = json!({ "city": { "to": "find.city" }, "unit": { "to": "find.unit" } });
    assert_eq!(warnings(&weather), ["input.out_of_reach: nothing provides the variable `unti`"]);
}

#[test]
fn schema_lists_unconnected_variables() {
    let nodes = json!({ "one": expression("1"), "sum": expression("a + b + c|default(0) + d + expression") });
    let mut sum = document(&nodes, &[("one.result", "sum.a")]);
    sum["parameters"] = json!({ "sum": { "d": 1 } });
    let schema = build(&sum).input_schema();
    let of_node = &schema["properties"]["sum"];
    let mut names: Vec<_> = of_node["properties"].as_object().expect("a map").keys().collect();
    names.sort();
    // No run parameter can have the name of a static parameter.
    assert_eq!(names, ["b", "c", "d", "item"]);
    assert_eq!((&schema["required"], &of_node["required"]), (&json!(["sum"]), &json!(["b"])));
}
