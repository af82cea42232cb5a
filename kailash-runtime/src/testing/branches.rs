//! Branches: which nodes an untaken branch skips, and which still run.

use kailash_core::{Value, value};

use super::{
    RuntimeFactory,
    harness::{Harness, out, skipped},
    node::{FLAVOURS, TestNode, one, only},
    probes::Counter,
};
use crate::NodeStatus;

/// Returns a node that emits on `yes` or on `no`.
fn switch(yes: bool) -> TestNode {
    TestNode::inline(move |_, _| only(usize::from(!yes), "taken")).outputs(&["yes", "no"])
}

pub(super) async fn untaken_branch_is_skipped_with_its_dependents(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        let calls = Counter::default();
        let counted = calls.clone();
        let node = move || {
            let counted = counted.clone();
            TestNode::with(flavour, move |_, _| {
                counted.hit();
                one(1)
            })
            .optional(&["x"])
        };
        harness
            .node("switch", switch(true))
            .node("yes", node())
            .node("no", node())
            .node("after", node())
            .node("last", node());
        harness
            .wire("switch.yes", "yes.x")
            .wire("switch.no", "no.x")
            .wire("no.out", "after.x")
            .wire("after.out", "last.x");
        let results = harness.ok().await;
        assert_eq!(skipped(&results), ["no", "after", "last"], "{flavour:?}");
        assert_eq!(results.status("last"), Some(NodeStatus::Skipped));
        assert_eq!(results.node("no"), None, "a skipped node has no outputs");
        assert_eq!(results.get("switch", "no"), None);
        assert_eq!(calls.get(), 1, "only the branch taken ran");
    }
}

pub(super) async fn join_of_both_branches_runs(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("switch", switch(false)).node("yes", TestNode::pass()).node("no", TestNode::pass());
    let join =
        TestNode::inline(|inputs, _| one(value!([(inputs.get(0).is_some()), (inputs.get(1).is_some())])));
    harness.node("join", join.optional(&["a", "b"]));
    harness
        .wire("switch.yes", "yes.x")
        .wire("switch.no", "no.x")
        .wire("yes.out", "join.a")
        .wire("no.out", "join.b");
    let results = harness.ok().await;
    assert_eq!(*out(&results, "join"), value!([false, true]));
    assert_eq!(skipped(&results), ["yes"]);
}

pub(super) async fn required_input_on_an_untaken_branch_skips_its_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("switch", switch(true)).node("source", TestNode::constant(1));
    harness
        .node("both", TestNode::add().required(&["a", "b"]).optional(&[]))
        .wire("source.out", "both.a")
        .wire("switch.no", "both.b");
    assert_eq!(skipped(&harness.ok().await), ["both"]);
}

pub(super) async fn input_on_an_untaken_branch_falls_back_to_its_config(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("switch", switch(true)).node("join", TestNode::add().set("b", 40));
    harness.node("two", TestNode::constant(2)).wire("two.out", "join.a").wire("switch.no", "join.b");
    assert_eq!(*out(&harness.ok().await, "join"), value!(42));
}

pub(super) async fn open_input_on_an_untaken_branch_is_null(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let open = TestNode::inline(|inputs, _| {
        one((0..inputs.len()).map(|index| value!(inputs.get(index).cloned())).collect::<Value>())
    });
    harness.node("switch", switch(true)).node("open", open.open());
    harness.wire("switch.yes", "open.yes").wire("switch.no", "open.no");
    assert_eq!(*out(&harness.ok().await, "open"), value!(["taken", null]));
}

pub(super) async fn node_fed_only_by_untaken_branches_is_skipped_despite_its_config(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("switch", switch(true))
        .node("node", TestNode::pass().set("x", "config"))
        .wire("switch.no", "node.x");
    assert_eq!(skipped(&harness.ok().await), ["node"]);
}
