//! The ends of streams: items collected into lists, and stream nodes that are skipped while others run.

use kailash_core::{
    Value,
    exec::FailurePolicy,
    node::{Outputs, StreamAdapter},
    value,
};

use super::{
    RuntimeFactory,
    harness::{Harness, failures, out, skipped},
    node::{FLAVOURS, TestNode, one, only},
    streams::{count_to, stage, sum},
};

/// Returns a stage that forwards odd numbers.
fn odd() -> TestNode {
    let keep = |items: Vec<Value>| items.into_iter().filter(|n| n.as_i64().is_some_and(|n| n % 2 == 1));
    TestNode::compute(move |mut inputs, _| one(keep(inputs.list(0)?).collect::<Value>()))
        .required(&["items"])
        .lifted(StreamAdapter::PerBatch)
}

/// Returns a node whose output `out` is a branch that is never taken.
fn untaken_branch() -> TestNode {
    TestNode::inline(|_, _| Ok(Outputs::none(1).into()))
}

pub(super) async fn last_node_of_a_stream_returns_a_list(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let double = TestNode::with(flavour, |inputs, _| one(inputs.int(0)?.unwrap_or(0) * 2));
        harness.node("count", count_to().set("to", 5)).node("odd", odd()).stream("count.out", "odd.items");
        harness
            .node("double", double.required(&["x"]).lifted(StreamAdapter::PerItem))
            .stream("odd.out", "double.x");
        harness.node("after", TestNode::pass()).wire("double.out", "after.x");
        let results = harness.ok().await;
        assert_eq!(*out(&results, "after"), value!([2, 6, 10]), "{flavour:?}");
        assert_eq!(*out(&results, "double"), value!([2, 6, 10]), "{flavour:?}");
        assert_eq!(results.get("odd", "out"), None, "{flavour:?}: a streamed output is not a result");
    }
}

pub(super) async fn empty_stream_ends_in_an_empty_list(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 0)).node("odd", odd()).stream("count.out", "odd.items");
    harness.node("after", TestNode::pass()).wire("odd.out", "after.x");
    assert_eq!(*out(&harness.ok().await, "after"), value!([]));
}

pub(super) async fn plain_connection_next_to_a_stream_receives_the_whole_list(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 5)).node("odd", odd()).node("sum", sum());
    harness.node("after", TestNode::pass()).stream("count.out", "odd.items").stream("odd.out", "sum.items");
    harness.wire("odd.out", "after.x");
    let results = harness.ok().await;
    assert_eq!((out(&results, "sum"), out(&results, "after")), (&value!(9), &value!([1, 3, 5])));
    assert_eq!(results.get("odd", "out"), None, "the output is streamed as well");
    assert_eq!(results.node("odd").map(|outputs| outputs.len()), Some(0));
}

pub(super) async fn every_output_of_a_per_item_body_streams(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let split = TestNode::inline(|inputs, _| {
        let n = inputs.int(0)?.unwrap_or(0);
        only(usize::from(n > 3), n)
    });
    harness.node("count", count_to().set("to", 5)).node("low", sum()).node("high", sum());
    harness.node("split", split.required(&["x"]).outputs(&["low", "high"]).lifted(StreamAdapter::PerItem));
    harness
        .stream("count.out", "split.x")
        .stream("split.low", "low.items")
        .stream("split.high", "high.items");
    let results = harness.ok().await;
    assert_eq!((out(&results, "low"), out(&results, "high")), (&value!(6), &value!(9)));
}

pub(super) async fn stream_runs_with_an_optional_input_on_an_untaken_branch(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let times = TestNode::inline(|inputs, _| one(inputs.int(0)?.unwrap_or(0) * inputs.int(1)?.unwrap_or(10)));
    harness.node("dead", untaken_branch()).node("count", count_to().set("to", 4)).node("sum", sum());
    harness.node("times", times.required(&["x"]).optional(&["by"]).lifted(StreamAdapter::PerItem));
    harness.stream("count.out", "times.x").stream("times.out", "sum.items").wire("dead.out", "times.by");
    let results = harness.ok().await;
    assert_eq!(*out(&results, "sum"), value!(100));
    assert!(skipped(&results).is_empty());
}

pub(super) async fn skipped_stream_node_does_not_skip_its_siblings(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let needs = TestNode::add().required(&["items", "by"]).optional(&[]).lifted(StreamAdapter::PerItem);
    harness.node("dead", untaken_branch()).node("count", count_to().set("to", 4)).node("sum", sum());
    harness.node("needs", needs).node("behind", stage(|| |_, _| Ok(Vec::new()), None));
    harness.stream("count.out", "sum.items").stream("count.out", "needs.items").wire("dead.out", "needs.by");
    harness.stream("needs.out", "behind.items").node("after", TestNode::pass()).wire("behind.out", "after.x");
    let results = harness.ok().await;
    assert_eq!(*out(&results, "sum"), value!(10));
    assert_eq!(skipped(&results), ["needs", "behind", "after"]);
}

pub(super) async fn invalid_input_of_a_stream_node_names_that_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.on_failure = FailurePolicy::SkipDependents;
    harness.node("one", TestNode::constant(value!({"a": 1}))).node("count", count_to().set("to", 4));
    harness.node("sum", sum().optional(&["items", "extra"])).wire("one.out.b", "sum.extra");
    harness.stream("count.out", "sum.items");
    assert_eq!(failures(&harness.unfinished().await), [("sum", "connection.path")]);
}
