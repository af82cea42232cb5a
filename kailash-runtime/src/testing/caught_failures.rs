//! Nested workflows that catch an inner failure and output it as a value.

use std::sync::{Arc, OnceLock};

use kailash_core::{
    Error, RunStatus, Value,
    exec::{FailurePolicy, RetryPolicy},
    node::OnItemError,
    value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, TestWorkflow, failures, out, skipped, unfinished},
    node::{FLAVOURS, Flavour, TestNode, one},
    probes::{Counter, Gate},
};
use crate::{NodeStatus, RunControl};

const POLICIES: [FailurePolicy; 3] =
    [FailurePolicy::FailFast, FailurePolicy::SkipDependents, FailurePolicy::Continue];

fn fails(flavour: Flavour) -> TestNode {
    TestNode::with(flavour, |_, _| Err(Error::invalid("test.refused", "it is refused").at("line 3")))
        .optional(&["x"])
}

/// `tried.out -> good`, `tried.error -> bad`, where `tried` runs `inner` and outputs `tap`.
fn catching_harness(make: &RuntimeFactory, inner: TestWorkflow, tap: &str) -> Harness {
    let mut harness = Harness::new(make);
    harness
        .node("tried", inner.catching(&[], tap))
        .node("good", TestNode::pass())
        .node("bad", TestNode::pass());
    harness.wire("tried.out", "good.x").wire("tried.error", "bad.x");
    harness
}

/// Returns the code and the node of the error that `bad` received.
fn caught_error(results: &crate::Results) -> (&str, &str) {
    let text = |name| out(results, "bad").get(name).and_then(Value::as_str).expect("a text");
    (text("code"), text("node"))
}

pub(super) async fn inner_failure_is_returned_as_a_value(make: RuntimeFactory) {
    for (policy, flavour) in POLICIES.iter().flat_map(|policy| FLAVOURS.map(|flavour| (*policy, flavour))) {
        let mut inner = TestWorkflow::new();
        inner.node("fails", fails(flavour)).node("then", TestNode::pass()).wire("fails.out", "then.x");
        let mut harness = catching_harness(&make, inner, "then.out");
        harness.settings.on_failure = policy;
        let results = harness.ok().await;
        let error = value!({
            "kind": "invalid", "code": "test.refused", "message": "line 3: it is refused", "node": "tried/fails",
        });
        assert_eq!(*out(&results, "bad"), error, "{policy:?} {flavour:?}");
        assert_eq!(skipped(&results), ["good"], "{policy:?} {flavour:?}");
        assert_eq!(results.status("tried"), Some(NodeStatus::Done), "{policy:?} {flavour:?}");
    }
}

pub(super) async fn error_output_is_an_untaken_branch_without_a_failure(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut inner = TestWorkflow::new();
        inner.node("works", TestNode::with(flavour, |_, _| one(7)));
        let results = catching_harness(&make, inner, "works.out").ok().await;
        assert_eq!((out(&results, "good"), skipped(&results)), (&value!(7), vec!["bad"]), "{flavour:?}");
    }
}

pub(super) async fn independent_inner_nodes_finish_before_the_failure_is_returned(make: RuntimeFactory) {
    for policy in POLICIES {
        let failed = Gate::default();
        let calls = Counter::default();
        let fail = failed.clone();
        let waited = failed;
        let counted = calls.clone();
        let mut inner = TestWorkflow::new();
        inner.node(
            "fails",
            TestNode::future(move |_, _| {
                let opener = fail.on_drop();
                async move {
                    drop(opener);
                    Err(Error::node("test.fails", "at once"))
                }
            }),
        );
        inner.node(
            "slow",
            TestNode::future(move |_, _| {
                let failed = waited.clone();
                async move {
                    failed.pass().await;
                    for _ in 0..20 {
                        tokio::task::yield_now().await;
                    }
                    one(1)
                }
            }),
        );
        let counting = TestNode::inline(move |_, _| one(i64::try_from(counted.hit()).unwrap_or(0)));
        inner.node("behind", counting.required(&["x"])).wire("slow.out", "behind.x");
        let mut harness = catching_harness(&make, inner, "behind.out");
        harness.settings.on_failure = policy;
        let seen = calls.clone();
        let observer = TestNode::inline(move |_, _| one(i64::try_from(seen.get()).unwrap_or(0)));
        harness.node("looks", observer.required(&["x"])).wire("tried.error", "looks.x");
        assert_eq!(
            *out(&harness.ok().await, "looks"),
            value!(1),
            "{policy:?}: `behind` ran before the error was returned"
        );
    }
}

pub(super) async fn first_failure_by_unit_id_is_returned(make: RuntimeFactory) {
    for late in ["a", "b"] {
        let order = Gate::default();
        let mut inner = TestWorkflow::new();
        for (id, code) in [("a", "test.a"), ("b", "test.b")] {
            let gate = order.clone();
            inner.node(
                id,
                TestNode::future(move |_, _| {
                    let gate = gate.clone();
                    async move {
                        if id == late {
                            gate.pass().await;
                        } else {
                            gate.open(1);
                        }
                        Err(Error::node(code, "it fails"))
                    }
                }),
            );
        }
        let results = catching_harness(&make, inner, "b.out").ok().await;
        assert_eq!(caught_error(&results), ("test.a", "tried/a"), "`{late}` fails last");
    }
}

pub(super) async fn failure_at_any_depth_is_caught(make: RuntimeFactory) {
    for policy in POLICIES {
        let mut deepest = TestWorkflow::new();
        let third = TestNode::inline(|inputs, _| match inputs.int(0)? {
            Some(2) => Err(Error::node("test.third", "in the third iteration")),
            iteration => one(iteration.unwrap_or(0) + 1),
        });
        deepest.node("turn", third.optional(&["x"]).set("x", 0)).back(
            "turn.out",
            "turn.x",
            CycleDraft::new(9),
        );
        let mut item = TestWorkflow::new();
        item.node("nest", deepest.nested(&[], &["turn.out"], None)).node("item", TestNode::pass());
        let mut inner = TestWorkflow::new();
        inner.node("items", TestNode::constant(value!([1])));
        inner.node("each", item.each(&[(0, "item.x")], "nest.out", 1, OnItemError::Fail));
        inner.wire("items.out", "each.items");
        let mut harness = catching_harness(&make, inner, "each.out");
        harness.settings.on_failure = policy;
        assert_eq!(caught_error(&harness.ok().await), ("test.third", "tried/each/nest/turn#2"), "{policy:?}");
    }
}

pub(super) async fn innermost_handler_catches_a_failure(make: RuntimeFactory) {
    // An item that becomes null leaves no failure to catch.
    let mut item = TestWorkflow::new();
    item.node("item", fails(Flavour::Later));
    let mut inner = TestWorkflow::new();
    inner.node("items", TestNode::constant(value!([1, 2])));
    inner.node("each", item.each(&[(0, "item.x")], "item.out", 2, OnItemError::Null));
    inner.wire("items.out", "each.items");
    let results = catching_harness(&make, inner, "each.out").ok().await;
    assert_eq!((out(&results, "good"), skipped(&results)), (&value!([null, null]), vec!["bad"]));
    // A failure that is caught inside an item does not fail the item.
    let mut caught = TestWorkflow::new();
    caught.node("fails", fails(Flavour::Later));
    let mut item = TestWorkflow::new();
    item.node("tried", caught.catching(&[(0, "fails.x")], "fails.out").optional(&["x"]));
    let mut harness = Harness::new(&make);
    harness.node("items", TestNode::constant(value!([1, 2])));
    harness.node("each", item.each(&[(0, "tried.x")], "tried.error.node", 2, OnItemError::Null));
    harness.wire("items.out", "each.items");
    let nodes = value!(["each/tried/fails", "each/tried[1]/fails"]);
    assert_eq!(*out(&harness.ok().await, "each"), nodes);
}

pub(super) async fn missing_path_in_an_inner_output_is_caught(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("data", TestNode::constant(value!({"a": 1})));
    assert_eq!(
        caught_error(&catching_harness(&make, inner, "data.out.b").ok().await),
        ("connection.path", "tried")
    );
}

pub(super) async fn node_is_retried_before_its_failure_is_caught(make: RuntimeFactory) {
    let calls = Counter::default();
    let counted = calls.clone();
    let mut inner = TestWorkflow::new();
    let failing = TestNode::future(move |_, _| {
        counted.hit();
        async { Err(Error::node("test.again", "it never works")) }
    });
    let retry = RetryPolicy { max_attempts: 3, ..RetryPolicy::default() };
    inner.node("again", failing.retry(retry));
    let results = catching_harness(&make, inner, "again.out").ok().await;
    assert_eq!((caught_error(&results), calls.get()), (("test.again", "tried/again"), 3));
}

pub(super) async fn failure_outside_the_nested_workflow_fails_the_run(make: RuntimeFactory) {
    let mut inner = TestWorkflow::new();
    inner.node("fails", fails(Flavour::Inline));
    let mut harness = catching_harness(&make, inner, "fails.out");
    harness.settings.on_failure = FailurePolicy::SkipDependents;
    harness.node("beside", TestNode::fail("test.beside"));
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("beside", "test.beside")]);
    assert_eq!(caught_error(&ended.results), ("test.refused", "tried/fails"));
}

pub(super) async fn cancellation_is_not_caught(make: RuntimeFactory) {
    let start = Gate::default();
    let calls = Counter::default();
    let control = Arc::new(OnceLock::<RunControl>::new());
    let node_control = Arc::clone(&control);
    let gate = start.clone();
    let counted = calls.clone();
    let mut inner = TestWorkflow::new();
    inner.node(
        "asks",
        TestNode::future(move |_, cx| {
            let node_control = Arc::clone(&node_control);
            let gate = gate.clone();
            async move {
                gate.pass().await;
                node_control.get().expect("the control is set").cancel();
                cx.check()?;
                one(1)
            }
        }),
    );
    let mut harness = catching_harness(&make, inner, "asks.out");
    let counting = TestNode::inline(move |_, _| one(i64::try_from(counted.hit()).unwrap_or(0)));
    harness.node("after", counting.required(&["x"])).wire("tried.error", "after.x");
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    assert!(control.set(handle.control()).is_ok(), "it is set once");
    start.open(1);
    assert_eq!(unfinished(handle.await).status, RunStatus::Cancelled);
    assert_eq!(calls.get(), 0, "the error branch does not start");
}
