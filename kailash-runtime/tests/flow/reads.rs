//! A node that only reads waits for no disk.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use kailash_core::{
    Kind, Result, Value,
    node::{Body, BuildContext, Effect, Inputs, NodeType, Spec},
    ports, value,
    workflow::Params,
};
use kailash_runtime::{
    Flow, FlowRuntime,
    testing::{TestNode, TestWorkflow, one, registry},
};
use kailash_test_support::wait::{Wait, wait_until};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{durable::endless_steps, writers::DURABLE};

/// The number of calls of a [`Request`].
#[derive(Clone, Default)]
struct Calls(Arc<AtomicUsize>);

/// A node type whose verb decides whether it writes.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Request {}

ports! {
    inputs In {
        VERB as Selector: with_default(Kind::Any, "read", "What to do."),
        KEY as Data: optional(Kind::Any, "What to do it with."),
    }
    outputs Out {
        ANSWER: new(Kind::Any, "The answer."),
    }
}

impl NodeType for Request {
    fn spec() -> Spec {
        Spec::new("Request", "testing", "Counts its calls.").ports(In).ports(Out).effect(Effect::Effectful)
    }

    fn only_reads(&self, constants: &Inputs) -> bool {
        constants.get(In::VERB).and_then(Value::as_str) == Some("read")
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let calls = cx.services.require::<Calls>("calls")?.clone();
        Ok(Body::future(move |_, _| {
            calls.0.fetch_add(1, SeqCst);
            async { one(0) }
        }))
    }
}

/// Starts a flow that syncs nothing for a minute. Its source has links to `input` of a request and to a pure node, which
/// never waits for the disk. Returns when that node has had all three items.
async fn start(folder: &Path, verb: &str, input: &str, calls: &Calls) -> Flow {
    let passed = Calls::default();
    let counter = passed.clone();
    let pure = TestNode::inline(move |_, _| one(counter.0.fetch_add(1, SeqCst) as u64));

    let mut flow = TestWorkflow::new();
    flow.node("steps", endless_steps(3)).node("pure", pure.required(&["x"]));
    flow.node("after_request", TestNode::pass()).node("after_pure", TestNode::pass());
    flow.builder.add_node("Request", "request", value!({"verb": verb}));
    flow.builder.connect("steps.out", &format!("request.{input}")).link(DURABLE);
    flow.builder.connect("request.answer", "after_request.x").link(DURABLE);
    flow.builder.connect("steps.out", "pure.x").link(DURABLE);
    flow.builder.connect("pure.out", "after_pure.x").link(DURABLE);

    let mut registry = registry();
    registry.register::<Request>().expect("the name is unique");
    let workflow = flow.builder.build(&registry).expect("it is valid");
    let runtime = FlowRuntime::new(flow.services().overlaid(calls.clone())).in_folder(folder);
    let runtime = runtime.syncing_every(FlowRuntime::MAX_SYNC_INTERVAL);
    let running = runtime.start(&workflow, &Params::new()).expect("it starts");

    wait_until("the pure node has all items", || passed.0.load(SeqCst) == 3).await;
    running
}

#[tokio::test]
async fn read_gets_items_that_are_not_on_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let calls = Calls::default();

    let flow = start(folder.path(), "read", "key", &calls).await;

    let before_the_sync = Wait::new("the request has all items").within(FlowRuntime::MAX_SYNC_INTERVAL / 2);
    before_the_sync.until(async || calls.0.load(SeqCst) == 3).await;
    let stats = flow.control().stats();
    let last = stats.iter().find(|node| node.node == "after_pure").expect("a node");
    assert_eq!(last.taken, 0, "a last node gets what is on disk, and nothing is");
}

#[tokio::test]
async fn request_that_may_write_waits_for_the_disk() {
    // Over a link, any verb can arrive.
    for (verb, input) in [("write", "key"), ("read", "verb")] {
        let folder = tempfile::tempdir().expect("a folder");
        let calls = Calls::default();

        let _flow = start(folder.path(), verb, input, &calls).await;

        assert_eq!(calls.0.load(SeqCst), 0, "{verb} with a link to `{input}`");
    }
}
