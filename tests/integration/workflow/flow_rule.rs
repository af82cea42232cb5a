//! The rule that every node type that has an input or can be called works on each item of a flow, on every kind of link.

use std::sync::Arc;

use kailash::{
    FlowRuntime, Params, Registry, Value, Workflow, WorkflowBuilder,
    format::{self, Syntax},
    node::{Body, Context, Effect, Inputs, Outputs, Spec, Stage, Streaming},
    validate::Issues,
    value,
    workflow::Qos,
};
use serde_json::{Value as Json, json};

/// The types that the test leaves out, with the reason.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("AlarmEvents", "only a source"),
    ("FaceDetector", "within the rule, but each check would load its model"),
    ("HTTPRequests", "only a source"),
    ("MJPEGCamera", "only a source"),
    ("ONNXModel", "within the rule, but each check would load its model"),
    ("Panel", "only a source"),
    ("RedisReader", "only a source"),
    ("Timer", "only a source"),
    ("VideoReader", "only a source"),
    ("Subflow", "its nodes take its place"),
    ("SignalWait", "a signal is sent to a run, which StartRun starts for an item"),
];

/// Puts the node from the example of a type behind a source.
fn behind_source(spec: &Spec, qos: Qos, registry: &Registry) -> Result<Workflow, Issues> {
    let mut document =
        format::read(kailash_nodes::examples::find(spec.name).expect("an example"), Syntax::Yaml)?;
    let nodes = std::mem::take(&mut document.nodes);
    let mut node = nodes.into_iter().find(|node| node.type_name == spec.name).expect("a node of the type");
    let connections = std::mem::take(&mut document.connections).into_iter();
    let mut inputs: Vec<_> = connections.filter(|link| link.to == node.id).map(|link| link.input).collect();
    // `after` only orders two nodes, and carries no items.
    inputs.retain(|input| input != "after");
    if inputs.is_empty() {
        // Without a streaming input, the link leaves its input out.
        let streaming = spec.ports.inputs.iter().find(|input| input.streams);
        inputs.push(streaming.map(|input| input.name.clone()).unwrap_or_default());
        node.config.remove(&inputs[0]);
    }
    let mut builder = WorkflowBuilder::from(document);
    builder.short_form().default_link(qos).add_node("Timer", "source", value!({"every": 1}));
    builder.add_node(spec.name, node.id, Value::from(node.config));
    for input in inputs {
        builder.source_of(input, "source");
    }
    builder.build(registry)
}

#[tokio::test]
async fn every_type_takes_items_on_every_kind_of_link() {
    let folder = tempfile::tempdir().unwrap();
    let registry = kailash_nodes::catalog();
    let services = kailash_nodes::default_services_in(folder.path().to_owned()).unwrap();
    let runtime = FlowRuntime::new(services).in_folder(folder.path().join("flow"));
    let mut refusals = Vec::new();
    let specs = registry.types().into_iter().map(|registered| registered.spec());
    for spec in specs.filter(|spec| EXCEPTIONS.iter().all(|(name, _)| *name != spec.name)) {
        for qos in [Qos::Durable, Qos::Reliable, Qos::Balanced, Qos::Realtime] {
            let checked =
                behind_source(spec, qos, &registry).and_then(|flow| runtime.check(&flow, &Params::new()));
            refusals.extend(checked.err().map(|issues| format!("{} on {qos:?}: {issues}", spec.name)));
        }
    }
    assert!(refusals.is_empty(), "{}", refusals.join("\n"));
}

/// Returns whether the stage of the example of a type keeps state. The stage is only opened, and gets no item.
#[expect(clippy::unwrap_used, reason = "a test fails by panicking, in its helpers too")]
async fn stage_keeps_state(spec: &Spec, registry: &Registry) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let services = kailash_nodes::default_services_in(folder.path().to_owned()).unwrap();
    let workflow = behind_source(spec, Qos::Durable, registry).unwrap();
    let node = workflow.nodes().iter().find(|node| node.id != "source").unwrap();
    let Some(Streaming::Stage(factory)) = node.build(&services).unwrap().streaming else {
        return false;
    };

    let (sender, mut answers) = tokio::sync::mpsc::unbounded_channel();
    let probe = move |inputs: Inputs, cx: &Context| {
        let keeps_state = factory.open(inputs, cx).is_ok_and(|mut stage| stage.state().is_some());
        sender.send(keeps_state).unwrap();
        Err::<Box<dyn Stage>, _>(kailash::Error::invalid("test.opened", "the stage has been looked at"))
    };
    let with_probe = move |path: &[kailash::Text], build: &dyn Fn() -> kailash::Result<Body>| match path {
        [id] if id == "source" => build(),
        _ => Ok(build()?.with_stage(probe.clone())),
    };

    let clock = Arc::new(kailash_core::exec::SystemClock::default());
    let runtime = FlowRuntime::for_tests(services, clock, Arc::new(with_probe), Arc::new(|_, _, _| ()));
    let _flow = runtime.in_folder(folder.path().join("flow")).start(&workflow, &Params::new()).unwrap();
    answers.recv().await.unwrap()
}

/// A change of a flow can refuse, convert or reset only a state that its type declares.
#[tokio::test]
async fn every_type_that_saves_what_it_computes_declares_that_state() {
    let registry = kailash_nodes::catalog();
    let mut undeclared = Vec::new();
    for spec in registry.types().into_iter().map(|registered| registered.spec()) {
        // The state of a writer is only its position.
        let is_exempt = spec.effect != Effect::Pure || EXCEPTIONS.iter().any(|(name, _)| *name == spec.name);
        if !is_exempt && spec.state.is_none() && stage_keeps_state(spec, &registry).await {
            undeclared.push(spec.name);
        }
    }
    assert_eq!(undeclared, [""; 0]);
}

const NESTED: &str = r#"
format: "2.0"
nodes:
  clock: { type: Timer, config: { every: 0.001, count: 3 } }
  double:
    type: Workflow
    from: clock
    into: double
    config:
      code: "{{ tick }}"
      input_mapping: { code: calculate.number }
      output_mapping: { result: calculate.result }
      workflow: { nodes: { calculate: { type: Expression, config: { expression: number * 2 } } } }
  each:
    type: ForEach
    from: double
    into: next
    config:
      items: "{{ [tick, double.result] }}"
      item: calculate.number
      workflow: { nodes: { calculate: { type: Expression, config: { expression: number + 1 } } } }
  saga:
    type: SagaCoordinator
    from: each
    into: saga
    config:
      numbers: "{{ next }}"
      steps:
        - id: add
          action:
            type: Expression
            config: { item: "{{ numbers|sum }}", expression: item }
            inputs: { numbers: inputs.numbers }
  write: { type: JSONLinesWriter, from: saga, config: { file_path: items.jsonl } }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn nested_workflows_answer_each_item_on_durable_links() {
    let folder = tempfile::tempdir().unwrap();
    let document = format::read(NESTED, Syntax::Yaml).unwrap();
    let workflow = WorkflowBuilder::from(document).build(&kailash_nodes::catalog()).unwrap();
    let services = kailash_nodes::default_services_in(folder.path().to_owned()).unwrap();
    let runtime = FlowRuntime::new(services).in_folder(folder.path().join("flow"));
    assert!(runtime.nodes_with_memory_links(&workflow, &Params::new()).unwrap().is_empty());
    runtime.start(&workflow, &Params::new()).unwrap().wait().await.unwrap();

    let written = std::fs::read_to_string(folder.path().join("items.jsonl")).unwrap();
    let answers = written.lines().map(|line| {
        let item: Json = serde_json::from_str(line).unwrap();
        json!([item["tick"], item["next"], item["saga"]["completed"]["add"]["result"]])
    });
    assert_eq!(answers.collect::<Json>(), json!([[1, [2, 3], 5], [2, [3, 5], 8], [3, [4, 7], 11]]));
}

#[test]
fn own_type_replaces_a_newer_built_in_one_in_either_order() {
    let own: fn(&mut Registry) -> kailash::Result<()> = |registry| {
        registry.register_body(Spec::new("Split", "own", "Does nothing."), |_| {
            Ok(Body::inline(|_: Inputs, _: &Context| Ok(Outputs::default().into())))
        })
    };
    for order in [[own, kailash::register_all], [kailash::register_all, own]] {
        let mut registry = Registry::new();
        order.iter().try_for_each(|register| register(&mut registry)).unwrap();
        assert_eq!(registry.get("Split").unwrap().spec().category, "own");
        assert_eq!(registry.types().iter().filter(|registered| registered.spec().name == "Split").count(), 1);
    }
}
