//! Function nodes: their ports, calls, errors and side effects, in runs, streams and flows.

use std::{
    error::Error as _,
    num::ParseIntError,
    sync::{Arc, Mutex},
};

use anyhow::Context as _;
use kailash::{
    AsItem, Error, ErrorKind, FlowRuntime, Graph, Kind, NodeFunction, NodeResult, Params, Registry, Result,
    Retry, Services, Value,
    node::{Context, Effect},
    value,
};

#[kailash::data]
#[derive(Debug, PartialEq)]
struct Order {
    id: String,
    amount: f64,
}

/// Adds the tax
/// to orders.
///
/// More text.
#[kailash::data]
struct Vat {
    /// The orders, without tax.
    orders: Vec<Order>,
    #[serde(default = "standard_rate")]
    rate: f64,
    note: Option<String>,
}

fn standard_rate() -> f64 {
    0.25
}

fn vat(Vat { orders, rate, .. }: Vat) -> Vec<Order> {
    orders.into_iter().map(|order| Order { amount: order.amount * (1.0 + rate), ..order }).collect()
}

/// Runs `function` with `item`, and returns its result or its own error.
fn call<M>(function: impl NodeFunction<M>, item: impl Into<Value>) -> Result<Value> {
    let node = Graph::new("call").function("Function", function).set("item", item);
    match kailash::runtime()?.execute(&node.build()?, Params::new()) {
        Ok((results, _)) => results.read(&node),
        Err(error) => Err(error.errors().first().expect("a node failed").error.clone()),
    }
}

#[test]
fn ports_and_schema_follow_from_the_types() -> Result<()> {
    let mut registry = Registry::new();
    registry.function("Vat", vat)?;
    let registered = registry.get("Vat")?;
    let spec = registered.spec();
    let inputs: Vec<_> = spec.ports.inputs.iter().map(|i| (i.name.as_str(), i.kind, i.required)).collect();
    assert_eq!(
        inputs,
        [("orders", Kind::List, true), ("rate", Kind::Number, false), ("note", Kind::Text, false)]
    );
    assert_eq!((spec.summary, spec.ports.outputs[0].kind), ("Adds the tax to orders.", Kind::List));
    let properties = &registered.schema()["properties"];
    assert_eq!(properties["orders"]["description"], "The orders, without tax.");
    assert_eq!(properties["orders"]["items"]["properties"]["amount"]["type"], "number");
    assert_eq!(properties["rate"]["default"], 0.25);
    Ok(())
}

#[test]
fn recursive_type_has_a_schema_whose_references_resolve() -> Result<()> {
    #[kailash::data]
    struct Tree {
        children: Vec<Tree>,
    }
    let mut registry = Registry::new();
    registry.function("Count", |tree: Tree| tree.children.len())?;
    let schema = registry.get("Count")?.schema();
    let reference = schema["properties"]["children"]["items"]["$ref"].as_str().expect("a reference");
    assert!(schema.pointer(&reference[1..]).is_some(), "{schema}");
    Ok(())
}

#[test]
fn function_has_side_effects_unless_it_is_declared_pure() -> Result<()> {
    let mut registry = Registry::new();
    registry.function("Send", |_: String| ())?;
    registry.function("Vat", vat)?.pure().version(2);
    registry.function("Read", async || 1)?.idempotent();
    let effects = ["Send", "Vat", "Read"].map(|name| registry.get(name).expect("a type").spec().effect);
    assert_eq!(effects, [Effect::Effectful, Effect::Pure, Effect::Idempotent]);
    assert_eq!(registry.get("Vat")?.spec().version, 2);
    assert_eq!(registry.function("Vat", vat).err().expect("a duplicate").code(), "registry.duplicate");
    Ok(())
}

#[test]
fn rows_of_a_csv_file_become_structs() -> Result<()> {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("orders.csv");
    std::fs::write(&file, "id,amount\n007,10\n8,2.4\n").expect("a file");
    let read = Graph::new("vat").add("CSVReader", ()).set("file_path", file.display().to_string());
    let orders: Vec<Order> = read.then_fn("Vat", vat).execute()?;
    assert_eq!(orders, [Order { id: "007".into(), amount: 12.5 }, Order { id: "8".into(), amount: 3.0 }]);
    Ok(())
}

#[test]
fn missing_input_refuses_the_run_and_a_wrong_one_names_its_path() {
    let vat = || Graph::new("vat").function("Vat", vat);
    assert!(vat().execute::<Value>().expect_err("no orders").to_string().contains("`orders` has no value"));
    let wrong = vat().set("orders", value!([{"id": "a", "amount": 1}, {"id": "b", "amount": "much"}]));
    let error = wrong.execute::<Value>().expect_err("not a number");
    assert_eq!(error.code(), "input.kind");
    assert!(error.to_string().contains("orders[1].amount"), "{error}");
    let error = call(|numbers: Vec<u8>| numbers, value!([1, 300])).expect_err("out of range");
    assert_eq!(error.place(), Some("item[1]"));
}

#[test]
fn errors_of_other_crates_fail_the_node_and_stay_its_source() {
    let errors = [
        call(|text: String| text.parse::<u8>(), "x"),
        call(|text: String| -> NodeResult<u8> { Ok(text.parse()?) }, "x"),
        call(async |text: String| -> NodeResult<u8> { Ok(text.parse()?) }, "x"),
    ];
    for error in errors.map(|result| result.expect_err("not a number")) {
        assert_eq!((error.code(), error.message()), ("function.failed", "invalid digit found in string"));
        assert!(error.source().is_some_and(|source| source.is::<ParseIntError>()), "{error:#?}");
    }
    let error = call(|text: String| text.parse::<u8>().context("bad port"), "x").expect_err("not a number");
    assert_eq!(error.message(), "bad port: invalid digit found in string");
    let error = call(|text: String| Err::<u8, String>(text), "no").expect_err("an error");
    assert_eq!((error.code(), error.message()), ("function.failed", "no"));
    assert_eq!(call(|n: u8| Ok::<u8, String>(n), 7).expect("a result"), value!(7));
}

#[test]
fn kailash_error_keeps_its_class_through_wrappers() {
    let reject = || Err::<u8, _>(Error::reject("too many"));
    let errors = [
        call(move |_: u8| reject(), 1),
        call(move |_: u8| -> NodeResult<u8> { Ok(reject()? + 1) }, 1),
        call(move |_: u8| reject().map_err(anyhow::Error::from), 1),
        call(move |_: u8| reject().context("bad order"), 1),
    ];
    for error in errors.map(|result| result.expect_err("rejected")) {
        assert_eq!(
            (error.kind(), error.code(), error.retry()),
            (ErrorKind::Invalid, "input.rejected", Retry::Never)
        );
    }
}

#[test]
fn panic_fails_only_the_node() {
    assert_eq!(call(|n: i64| 1 / n, 0).expect_err("a panic").code(), "node.panic");
}

#[test]
fn none_is_a_branch_that_is_not_taken_and_unit_is_a_value() -> Result<()> {
    let graph = Graph::new("branches");
    let after_none = graph.function("Nothing", || None::<u8>).then_fn("A", |_: Value| 1);
    let after_unit = graph.function("Unit", || ()).then_fn("B", |_: Value| 2);
    let (results, _) = kailash::runtime()?.execute(&graph.build()?, Params::new())?;
    assert_eq!(
        (results.read_optional::<u8>(&after_none)?, results.read_optional::<u8>(&after_unit)?),
        (None, Some(2))
    );
    Ok(())
}

#[test]
fn value_passes_without_a_copy() -> Result<()> {
    let list = Arc::new(vec![value!(1)]);
    let node =
        Graph::new("pass").function("Pass", |value: Value| value).set("item", Value::List(Arc::clone(&list)));
    let (results, _) = kailash::runtime()?.execute(&node.build()?, Params::new())?;
    assert!(matches!(results.get("Pass", "result"), Some(Value::List(passed)) if Arc::ptr_eq(passed, &list)));
    Ok(())
}

#[tokio::test]
async fn async_closure_uses_its_captures_and_its_context_in_each_attempt() -> Result<()> {
    let keys = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&keys);
    let send = async move |n: u32, cx: Context| -> NodeResult<u32> {
        tokio::task::yield_now().await;
        seen.lock().expect("a lock").push(cx.idempotency_key());
        if cx.attempt() < 2 { Err("busy".into()) } else { Ok(n + 1) }
    };
    assert_eq!(
        Graph::new("send").function("Send", send).set("item", 1).attempts(2).execute_async::<u32>().await?,
        2
    );
    let keys = keys.lock().expect("a lock");
    assert!(keys.len() == 2 && keys[0] == keys[1], "{keys:?}");
    Ok(())
}

/// Returns a source of the items 1 to 5, and the folder of its file.
fn numbers(graph: &Graph) -> (kailash::NodeHandle, tempfile::TempDir) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("numbers.jsonl");
    std::fs::write(&file, "1\n2\n3\n4\n5\n").expect("a file");
    (graph.add("JSONLinesReader", ()).set("file_path", file.display().to_string()).stream(), folder)
}

#[test]
fn function_is_called_for_each_item_of_a_stream() -> Result<()> {
    let (source, _folder) = numbers(&Graph::new("stream"));
    let odd = source.then_fn("Odd", |n: u32| (n % 2 == 1).then_some(n));
    let squares = odd.stream().then_fn("Square", async |n: u32| n * n);
    assert_eq!(squares.then("Sort", value!({"reverse": true})).execute::<Vec<u32>>()?, [25, 9, 1]);
    Ok(())
}

#[tokio::test]
async fn functions_run_in_a_flow() -> Result<()> {
    let graph = Graph::new("flow");
    let (sender, receiver) = std::sync::mpsc::channel();
    let (source, _folder) = numbers(&graph);
    let odd = source.then_fn("Odd", |n: u32| (n % 2 == 1).then_some(n));
    odd.then_fn("Square", async |n: u32| n * n).then_fn("Collect", move |n: u32| sender.send(n));
    let services: Services = kailash::services_in(".")?;
    FlowRuntime::new(services).start(&graph.build()?, &Params::new())?.wait().await?;
    assert_eq!(receiver.try_iter().collect::<Vec<_>>(), [1, 9, 25]);
    Ok(())
}

#[test]
fn integers_and_booleans_are_read_from_text() -> Result<()> {
    assert_eq!((call(|n: u32| n + 1, "3")?, call(|b: bool| !b, "true")?), (value!(4), value!(false)));
    assert_eq!(call(|n: u32| n, 1.5).expect_err("a fraction").code(), "input.kind");
    Ok(())
}

#[test]
fn struct_passes_between_functions_as_an_item() -> Result<()> {
    let order = || Graph::new("orders").function("Order", || Some(Order { id: "a".into(), amount: 2.0 }));
    assert_eq!(order().then_fn("Amount", |AsItem(order): AsItem<Order>| order.amount).execute::<f64>()?, 2.0);
    assert_eq!(order().then_fn("Amount", |order: Order| order.amount).execute::<f64>()?, 2.0);
    assert_eq!(order().then_fn("Amount", async |order: Order| order.amount).execute::<f64>()?, 2.0);
    Ok(())
}

#[test]
fn struct_that_arrives_whole_does_so_again_from_the_stored_document() -> Result<()> {
    let mut registry = Registry::new();
    registry.function("Order", || Order { id: "a".into(), amount: 2.0 })?;
    registry.function("Amount", |order: Order| order.amount)?;
    let mut builder = kailash::WorkflowBuilder::new("orders");
    builder.add_node("Order", "order", ()).add_node("Amount", "amount", ()).connect("order", "amount");

    let stored = builder.build(&registry)?.document().clone();
    let workflow = kailash::WorkflowBuilder::from(stored).build(&registry)?;
    let (results, _) = kailash::runtime()?.execute(&workflow, Params::new())?;

    assert_eq!(results.read::<f64>("amount")?, 2.0);
    Ok(())
}

#[test]
fn struct_is_refused_where_a_field_is_set_too() {
    let order = Graph::new("orders").function("Order", || Order { id: "a".into(), amount: 2.0 });

    let issues = order.then_fn("Amount", |order: Order| order.amount).set("id", "b").build().unwrap_err();

    assert!(issues.to_string().contains("set none of its fields"), "{issues}");
}

#[test]
fn lists_of_other_items_are_reported_when_the_workflow_is_built() -> Result<()> {
    let numbers = Graph::new("lists").function("Numbers", || vec![1.5]);
    let issues = numbers.then_fn("Glue", |words: Vec<String>| words.concat()).build().unwrap_err();
    assert!(
        issues.to_string().contains("returns a list of number, but `Glue` takes a list of text"),
        "{issues}"
    );

    // Text that holds a number is read as one, so this is only a warning.
    let texts = Graph::new("lists").function("Texts", || vec!["1.5".to_owned()]);
    let workflow = texts.then_fn("Sum", |numbers: Vec<f64>| numbers.iter().sum::<f64>()).build()?;
    assert_eq!(workflow.warnings()[0].code, "connection.kind");
    Ok(())
}

#[test]
fn declared_input_leaves_the_other_one_to_the_connection() -> Result<()> {
    let amount = Graph::new("order").function("Amount", || 2.0);
    let label = amount.then_fn("Label", |Order { id, amount }: Order| format!("{id}: {amount}"));
    let workflow = label.declare_input("id", "id").declare_output("label").build()?;
    let (results, _) = kailash::runtime()?.execute(&workflow, Params::new().at("id", "a"))?;
    assert_eq!(results.read::<String>("label")?, "a: 2");
    Ok(())
}

#[test]
fn fields_get_their_inputs_with_every_serde_attribute() -> Result<()> {
    #[kailash::data]
    struct Skipping {
        z: u8,
        #[serde(skip)]
        skipped: u8,
        #[serde(rename = "a", default)]
        renamed: u8,
    }
    #[kailash::data]
    struct Aliased {
        #[serde(alias = "b")]
        z: u8,
        a: u8,
    }
    #[kailash::data]
    struct Flattened {
        #[serde(flatten)]
        inner: Aliased,
    }
    let graph = Graph::new("attributes");
    let nodes = [
        graph.function("Skipping", |s: Skipping| [s.z + s.skipped, s.renamed]),
        graph.function("Aliased", |a: Aliased| [a.z, a.a]),
        graph.function("Flattened", |f: Flattened| [f.inner.z, f.inner.a]),
    ];
    let (results, _) = kailash::runtime()?.execute(&graph.build()?, Params::new().at("z", 1).at("a", 2))?;
    for node in &nodes {
        assert_eq!(results.read::<[u8; 2]>(node)?, [1, 2], "{node}");
    }
    Ok(())
}

#[tokio::test]
async fn timeout_around_a_run_fires_while_a_usually_quick_function_blocks() -> Result<()> {
    let (release, released) = std::sync::mpsc::channel::<()>();
    let released = Mutex::new(released);
    let limit = std::time::Duration::from_secs(20);
    let price = move |blocks: bool| {
        blocks && released.lock().is_ok_and(|released| released.recv_timeout(limit).is_ok())
    };
    let workflow = Graph::new("order").function("Price", price).build()?;
    let runtime = kailash::ParallelRuntime::new(Services::default());
    let run = |blocks: bool| runtime.execute_async(&workflow, Params::new().at("Price.item", blocks));
    for _ in 0..200 {
        run(false).await?;
    }

    let outcome = tokio::time::timeout(std::time::Duration::from_millis(10), run(true)).await;

    assert!(outcome.is_err(), "the function has run on this task");
    drop(release);
    Ok(())
}
