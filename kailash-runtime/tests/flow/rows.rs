//! Rows of pure nodes, which pass their items without their links.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use kailash_core::{
    Error,
    locks::MutexExt,
    node::{Body, Context, Inputs},
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    DeadLetters, Flow, FlowControl, FlowRuntime,
    testing::{TestNode, TestWorkflow, one},
};
use kailash_test_support::wait::wait_until;

use super::durable::{endless_steps, steps};

const ITEMS: i64 = 3000;

type Seen = Arc<Mutex<Vec<i64>>>;

/// Returns a node that adds its input `plus`, and fails for the multiples of `bad`.
fn adding(plus: i64, bad: i64) -> TestNode {
    let add = Body::compute(move |inputs: Inputs, _: &Context| {
        let number = inputs.int(0)?.unwrap_or(0);
        if number % bad == 0 {
            return Err(Error::invalid("test.bad", "a bad number"));
        }
        one(number + inputs.int(1)?.unwrap_or(0))
    });
    TestNode::from_body(add.bounded()).required(&["x"]).optional(&["plus"]).set("plus", plus)
}

/// Returns `source ──> a ──> b ──> c ──> see`.
fn row(source: TestNode, middle: TestNode, link: Link, seen: &Seen) -> TestWorkflow {
    let seen = Arc::clone(seen);
    let see = TestNode::inline(move |inputs: Inputs, _: &Context| {
        seen.locked().extend(inputs.int(0)?);
        one(0)
    });

    let mut flow = TestWorkflow::new();
    flow.node("source", source)
        .node("a", adding(0, i64::MAX))
        .node("b", middle)
        .node("c", adding(0, i64::MAX))
        .node("see", see.required(&["x"]));
    for (from, to) in [("source.out", "a.x"), ("a.out", "b.x"), ("b.out", "c.x"), ("c.out", "see.x")] {
        flow.builder.connect(from, to).link(link);
    }
    flow
}

fn start(flow: &TestWorkflow, folder: &Path) -> Flow {
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder);
    runtime.start(&flow.workflow(), &Params::new()).expect("it starts")
}

async fn run(flow: &TestWorkflow, folder: &Path) -> FlowControl {
    let started = start(flow, folder);
    let control = started.control();
    started.wait().await.expect("it ends");
    control
}

/// Returns whether the middle of a row writes next to nothing, compared with its end.
async fn skips_inner_ledger(link: Link) -> bool {
    let folder = tempfile::tempdir().expect("a folder");
    let seen = Seen::default();
    let flow = start(&row(endless_steps(ITEMS), adding(0, i64::MAX), link, &seen), folder.path());
    wait_until("the items arrive", || seen.locked().iter().copied().eq(1..=ITEMS)).await;

    // A stop would add the files of the ledgers, which get only the records that are still needed then.
    let writes = flow.control().disk_writes();
    20 * writes[2].bytes < writes[3].bytes
}

#[tokio::test]
async fn inner_links_of_a_row_store_nothing() {
    // A preemption makes a node look slow, and it then leaves its row for a while.
    let mut attempts = 0;
    while !skips_inner_ledger(Qos::Durable.into()).await {
        attempts += 1;
        assert!(attempts < 20);
    }
}

#[tokio::test]
async fn link_with_a_capacity_ends_the_row() {
    assert!(!skips_inner_ledger(Link { qos: Qos::Durable, capacity: Some(1000) }).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_of_a_row_keeps_its_counters_and_its_dead_letters() {
    for qos in [Qos::Reliable, Qos::Durable] {
        let folder = tempfile::tempdir().expect("a folder");
        let seen = Seen::default();

        let control = run(&row(steps(ITEMS), adding(0, 300), qos.into(), &seen), folder.path()).await;

        assert!(seen.locked().iter().copied().eq((1..=ITEMS).filter(|number| number % 300 != 0)));
        let counts = control.stats().into_iter().map(|node| [node.taken, node.given, node.failed]);
        assert_eq!(counts.collect::<Vec<_>>()[1..4], [[3000, 3000, 0], [3000, 2990, 10], [2990, 2990, 0]]);

        let letters = DeadLetters::in_folder(folder.path());
        let ids = letters.ids().expect("the letters");
        let nodes: Vec<_> = ids.iter().map(|id| letters.get(id).expect("a letter").node).collect();
        assert_eq!(nodes, vec!["b"; if qos == Qos::Durable { 10 } else { 0 }]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_in_a_row_can_be_tapped_reloaded_and_given_a_test_item() {
    let folder = tempfile::tempdir().expect("a folder");
    let seen = Seen::default();
    let version = |plus| row(endless_steps(ITEMS), adding(plus, i64::MAX), Qos::Durable.into(), &seen);
    let started = start(&version(0), folder.path());
    let control = started.control();
    wait_until("the items arrive", || seen.locked().last() == Some(&ITEMS)).await;

    let changed = version(10);
    let runtime = FlowRuntime::new(changed.services());
    assert!(runtime.reload(&control, &changed.workflow(), &Params::new()).await.expect("it is valid"));
    let mut tap = control.tap("b", None).expect("a tap");
    control.inject("a", None, 1.into()).expect("a test item");
    assert_eq!(tap.next().await.expect("an item").value.as_i64(), Some(11));
    control.inject("b", None, 2.into()).expect("a test item");

    wait_until("the test items arrive", || seen.locked().ends_with(&[ITEMS, 11, 12])).await;
    control.stop();
    started.wait().await.expect("it stops");
}
