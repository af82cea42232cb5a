//! Declared outputs in the library: validation, schemas, nested workflows and rejected inputs.

use kailash::{
    LocalRuntime, OutputRetention, Params, Results, RunError, Services, Settings, Value, Workflow,
    WorkflowBuilder, format::document_of, validate::Issues, value,
};
use serde_json::{Value as Json, json};

fn build(document: &Json) -> Result<Workflow, Issues> {
    let value = Value::from_json(&document.to_string()).expect("JSON");
    WorkflowBuilder::from(document_of(&value)?).build(&kailash::catalog())
}

async fn run_with(settings: Settings, document: &Json) -> Result<Results, RunError> {
    let workflow = build(document).expect("a valid document");
    let runtime = LocalRuntime::with_settings(Services::default(), settings).expect("valid settings");
    Ok(runtime.execute_async(&workflow, Params::new()).await?.0)
}

async fn outputs(document: &Json) -> Value {
    let results = run_with(Settings::default(), document).await.expect("the run completes");
    results.outputs().expect("declared outputs").into()
}

fn expression(text: &str) -> Json {
    json!({ "type": "Expression", "config": { "expression": text } })
}

/// A price, its text, and a branch that is not taken.
fn quote(outputs: &Json) -> Json {
    json!({
        "format": "1.1", "name": "quote", "outputs": outputs,
        "nodes": {
            "price": expression("{'total': 36, 'margin': 15}"),
            "show": { "type": "Template", "config": { "template": "{{ item.total }} EUR" } },
            "is.free": { "type": "Switch", "config": { "condition_field": "total", "value": 0 } },
            "gift": { "type": "Template", "config": { "template": "a gift" } },
        },
        "connections": [
            { "from": "price.result", "to": "show.item" },
            { "from": "price.result", "to": { "node": "is.free", "input": "input_data" } },
            { "from": { "node": "is.free", "output": "true_output" }, "to": "gift.item" },
        ],
    })
}

fn only_issue(document: &Json) -> [String; 3] {
    let issues = build(document).expect_err("an invalid document");
    let errors: Vec<_> = issues.errors().collect();
    assert_eq!(errors.len(), 1, "{errors:?}");
    [
        errors[0].code.to_string(),
        errors[0].place.clone().unwrap_or_default(),
        errors[0].hint.clone().unwrap_or_default(),
    ]
}

#[tokio::test]
async fn outputs_follow_paths_and_ids_with_dots_and_are_null_without_a_value() {
    let document = quote(&json!({
        "total": "price.result.total", "text": "show", "margin": "is.free.false_output.margin",
        "gift": "gift.text", "tax": "price.result.tax",
    }));
    let expected = value!({"total": 36, "text": "36 EUR", "margin": 15, "gift": null, "tax": null});
    assert_eq!(outputs(&document).await, expected);

    let results = run_with(Settings::default(), &document).await.expect("the run completes");
    let selected = build(&document).expect("a valid document").select_outputs(&results.to_map());
    assert_eq!(selected.map(Value::from), Some(expected));
}

#[tokio::test]
async fn declared_output_is_retained_after_its_last_read() {
    let settings = Settings { keep: OutputRetention::Leaves, ..Settings::default() };
    let results = run_with(settings, &quote(&json!({ "total": "price.result.total" }))).await;
    assert_eq!(results.expect("the run completes").outputs().map(Value::from), Some(value!({"total": 36})));
}

#[test]
fn mistakes_in_a_declaration_name_the_way_out() {
    for (output, code, place, hint) in [
        (json!("pirce.result"), "output.node.unknown", "outputs.x", "did you mean `price.result`?"),
        (json!(""), "output.node.unknown", "outputs.x", "write the source as `node.output`"),
        (json!("price.resutl.total"), "output.source.unknown", "outputs.x", "did you mean `price.result`?"),
        (json!("is.free"), "output.source.unknown", "outputs.x", "available outputs: true_output"),
        (json!("show.text.first"), "output.path", "outputs.x", "write `show.text`"),
        (
            json!({ "from": "show.text", "type": "array" }),
            "output.kind",
            "outputs.x.type",
            "write `type: string`",
        ),
    ] {
        let [actual_code, actual_place, actual_hint] = only_issue(&quote(&json!({ "x": output })));
        assert_eq!([actual_code, actual_place], [code, place], "{output}");
        assert!(actual_hint.starts_with(hint), "{output}: {actual_hint}");
    }
    assert_eq!(only_issue(&quote(&json!({ "a.b": "show.text" })))[0], "output.name");

    let mut ambiguous = quote(&json!({ "x": "price.result.result" }));
    ambiguous["nodes"]["price.result"] = expression("1");
    assert_eq!(only_issue(&ambiguous)[0], "output.ambiguous");

    let mut broken_source = quote(&json!({ "x": "gift.text" }));
    broken_source["nodes"]["gift"]["type"] = json!("Tempalte");
    assert_eq!(only_issue(&broken_source)[1], "nodes.gift.type", "the output adds no second error");
}

#[tokio::test]
async fn only_the_last_node_of_a_stream_can_be_a_source() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("names.csv");
    std::fs::write(&file, "name\nrope\nsaw\n").expect("a file");
    let document = |source: &str| {
        json!({
            "format": "1.1", "outputs": { "x": source },
            "nodes": {
                "read": { "type": "CSVReader", "config": { "file_path": file } },
                "show": { "type": "Template", "config": { "template": "a {{ item.name }}" } },
            },
            "connections": [{ "from": "read.data", "to": "show.item", "stream": true }],
        })
    };
    assert_eq!(only_issue(&document("read.data"))[0], "output.streamed");
    assert_eq!(outputs(&document("show.text")).await, value!({"x": ["a rope", "a saw"]}));
    let schema = build(&document("show.text")).expect("a valid document").output_schema();
    assert_eq!(schema["properties"]["x"], json!({}), "the list of all items is not a string");
}

#[test]
fn schema_has_the_type_of_the_port_and_allows_null_only_where_a_value_may_be_absent() {
    let document = quote(&json!({
        "text": { "from": "show.text", "description": "For people." },
        "gift": "gift.text",
        "price": { "from": "price.result", "type": "object" },
        "total": { "from": "price.result.total", "type": "integer" },
    }));
    let schema = build(&document).expect("a valid document").output_schema();
    let expected = json!({
        "text": { "type": "string", "description": "For people." },
        "gift": { "type": ["string", "null"] },
        "price": { "type": "object" },
        "total": { "type": ["integer", "null"] },
    });
    assert_eq!(schema["properties"], expected);
    assert_eq!(schema["required"].as_array().map(Vec::len), Some(4));
    assert_eq!(schema["additionalProperties"], false);

    let undeclared = json!({ "format": "1.0", "nodes": { "one": expression("1") } });
    let schema = build(&undeclared).expect("a valid document").output_schema();
    assert!(schema["properties"]["one"]["properties"]["result"].is_object(), "{schema}");
}

#[tokio::test]
async fn nested_workflow_has_only_its_declared_outputs() {
    let inner = quote(&json!({ "total": "price.result.total", "text": "show.text" }));
    let mut outer = json!({
        "format": "1.1", "outputs": { "sum": "inner.total" },
        "nodes": { "inner": { "type": "Workflow", "config": { "workflow": inner } } },
    });
    let results = run_with(Settings::default(), &outer).await.expect("the run completes");
    assert_eq!(results.node("inner").map(Value::from), Some(value!({"total": 36, "text": "36 EUR"})));

    outer["nodes"]["inner"]["config"]["output_mapping"] = json!({ "total": "text" });
    assert_eq!(outputs(&outer).await, value!({"sum": "36 EUR"}), "a mapping can name a declared output");
}

#[test]
fn stored_inner_document_of_another_dialect_opens_with_a_warning() {
    let inner = json!({
        "outputs": ["anything"], "connections": [],
        "nodes": [{ "id": "one", "type": "Expression", "config": { "expression": "1" } }],
    });
    let outer = json!({ "format": "1.0", "nodes": { "inner": { "type": "Workflow", "config": { "workflow": inner } } } });
    let workflow = build(&outer).expect("release 0.1.0 stored this document");
    assert!(workflow.warnings().iter().any(|warning| warning.code == "workflow.inner.outputs"));
    assert!(workflow.nodes()[0].config.ports.output("one_result").is_some());
}

#[tokio::test]
async fn for_each_collects_the_declared_output_and_passes_on_a_rejection() {
    let document = |items: Json| {
        let inner = json!({
            "format": "1.1", "outputs": { "checked": "check.result" },
            "nodes": {
                "check": { "type": "Reject", "config": { "when": "item < 1", "message": "{{ item }} is too few" } },
                "double": expression("item * 2"),
            },
            "connections": [{ "from": "check.result", "to": "double.item" }],
        });
        json!({
            "format": "1.1", "outputs": { "all": "each.results" },
            "nodes": { "each": { "type": "ForEach", "config": { "workflow": inner, "item": "check.item", "items": items } } },
        })
    };
    assert_eq!(outputs(&document(json!([1, 2]))).await, value!({"all": [1, 2]}));
    let error = run_with(Settings::default(), &document(json!([1, 0]))).await.expect_err("0 is rejected");
    let cause = &error.errors()[0].error;
    assert_eq!((cause.code(), cause.message()), ("input.rejected", "0 is too few"));
}

#[tokio::test]
async fn saga_passes_on_a_rejection_after_it_has_compensated() {
    let reject = json!({ "type": "Reject", "config": { "when": "true", "message": "sold out" } });
    let steps = json!([
        { "id": "reserve", "action": expression("1"), "compensation": expression("0") },
        { "id": "check", "action": reject },
    ]);
    let document = json!({ "format": "1.0", "nodes": { "trip": { "type": "SagaCoordinator", "config": { "steps": steps } } } });
    let error = run_with(Settings::default(), &document).await.expect_err("the second step rejects");
    let cause = &error.errors()[0].error;
    assert_eq!(cause.code(), "input.rejected");
    assert!(
        cause.message().contains("sold out") && cause.message().contains("compensated: reserve"),
        "{cause}"
    );
}
