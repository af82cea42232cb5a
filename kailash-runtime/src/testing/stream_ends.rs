//! Where streams end and begin: lists of what flowed, and nodes that are skipped beside others that run.

use kailash_core::{
    Value,
    exec::FailurePolicy,
    node::{Outputs, StreamAdapter},
    value,
};

use super::{
    Make,
    lab::{Lab, failures, out, skipped},
    node::{FLAVOURS, Node, one, only},
    streams::{count_to, stage, sum},
};

/// Passes odd numbers on.
fn odd() -> Node {
    let keep = |items: Vec<Value>| items.into_iter().filter(|n| n.as_i64().is_some_and(|n| n % 2 == 1));
    Node::compute(move |mut inputs, _| one(keep(inputs.list(0)?).collect::<Value>()))
        .needs(&["items"])
        .lifted(StreamAdapter::PerBatch)
}

/// A branch that is never taken, as output `out`.
fn dead() -> Node {
    Node::inline(|_, _| Ok(Outputs::none(1).into()))
}

pub(super) async fn the_last_node_of_a_stream_gives_a_list(make: Make) {
    for flavour in FLAVOURS {
        let mut lab = Lab::new(&make);
        let double = Node::with(flavour, |inputs, _| one(inputs.int(0)?.unwrap_or(0) * 2));
        lab.node("count", count_to().set("to", 5)).node("odd", odd()).stream("count.out", "odd.items");
        lab.node("double", double.needs(&["x"]).lifted(StreamAdapter::PerItem)).stream("odd.out", "double.x");
        lab.node("after", Node::pass()).wire("double.out", "after.x");
        let results = lab.ok().await;
        assert_eq!(*out(&results, "after"), value!([2, 6, 10]), "{flavour:?}");
        assert_eq!(*out(&results, "double"), value!([2, 6, 10]), "{flavour:?}");
        assert_eq!(results.get("odd", "out"), None, "{flavour:?}: what flows on is no result");
    }
}

pub(super) async fn a_stream_without_items_ends_in_an_empty_list(make: Make) {
    let mut lab = Lab::new(&make);
    lab.node("count", count_to().set("to", 0)).node("odd", odd()).stream("count.out", "odd.items");
    lab.node("after", Node::pass()).wire("odd.out", "after.x");
    assert_eq!(*out(&lab.ok().await, "after"), value!([]));
}

pub(super) async fn a_connection_beside_a_stream_brings_the_whole_list(make: Make) {
    let mut lab = Lab::new(&make);
    lab.node("count", count_to().set("to", 5)).node("odd", odd()).node("sum", sum());
    lab.node("after", Node::pass()).stream("count.out", "odd.items").stream("odd.out", "sum.items");
    lab.wire("odd.out", "after.x");
    let results = lab.ok().await;
    assert_eq!((out(&results, "sum"), out(&results, "after")), (&value!(9), &value!([1, 3, 5])));
    assert_eq!(results.get("odd", "out"), None, "it flows on as well");
    assert_eq!(results.node("odd").map(|outputs| outputs.len()), Some(0));
}

pub(super) async fn each_output_of_a_body_that_takes_items_streams(make: Make) {
    let mut lab = Lab::new(&make);
    let split = Node::inline(|inputs, _| {
        let n = inputs.int(0)?.unwrap_or(0);
        only(usize::from(n > 3), n)
    });
    lab.node("count", count_to().set("to", 5)).node("low", sum()).node("high", sum());
    lab.node("split", split.needs(&["x"]).gives(&["low", "high"]).lifted(StreamAdapter::PerItem));
    lab.stream("count.out", "split.x").stream("split.low", "low.items").stream("split.high", "high.items");
    let results = lab.ok().await;
    assert_eq!((out(&results, "low"), out(&results, "high")), (&value!(6), &value!(9)));
}

pub(super) async fn a_stream_flows_though_an_optional_input_is_on_an_untaken_branch(make: Make) {
    let mut lab = Lab::new(&make);
    let times = Node::inline(|inputs, _| one(inputs.int(0)?.unwrap_or(0) * inputs.int(1)?.unwrap_or(10)));
    lab.node("dead", dead()).node("count", count_to().set("to", 4)).node("sum", sum());
    lab.node("times", times.needs(&["x"]).takes(&["by"]).lifted(StreamAdapter::PerItem));
    lab.stream("count.out", "times.x").stream("times.out", "sum.items").wire("dead.out", "times.by");
    let results = lab.ok().await;
    assert_eq!(*out(&results, "sum"), value!(100));
    assert!(skipped(&results).is_empty());
}

pub(super) async fn a_node_of_a_stream_is_skipped_alone(make: Make) {
    let mut lab = Lab::new(&make);
    let needs = Node::add().needs(&["items", "by"]).takes(&[]).lifted(StreamAdapter::PerItem);
    lab.node("dead", dead()).node("count", count_to().set("to", 4)).node("sum", sum());
    lab.node("needs", needs).node("behind", stage(|| |_, _| Ok(Vec::new()), None));
    lab.stream("count.out", "sum.items").stream("count.out", "needs.items").wire("dead.out", "needs.by");
    lab.stream("needs.out", "behind.items").node("after", Node::pass()).wire("behind.out", "after.x");
    let results = lab.ok().await;
    assert_eq!(*out(&results, "sum"), value!(10));
    assert_eq!(skipped(&results), ["needs", "behind", "after"]);
}

pub(super) async fn a_wrong_input_of_a_node_in_a_stream_names_that_node(make: Make) {
    let mut lab = Lab::new(&make);
    lab.settings.on_failure = FailurePolicy::SkipDependents;
    lab.node("one", Node::give(value!({"a": 1}))).node("count", count_to().set("to", 4));
    lab.node("sum", sum().takes(&["items", "extra"])).wire("one.out.b", "sum.extra");
    lab.stream("count.out", "sum.items");
    assert_eq!(failures(&lab.unfinished().await), [("sum", "connection.path")]);
}
