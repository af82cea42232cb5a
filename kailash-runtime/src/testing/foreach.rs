//! Nested workflows that run once for each item of a list.

use kailash_core::{
    Error, Value,
    exec::FailurePolicy,
    node::OnItemError,
    value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, TestWorkflow, failures, out, unfinished},
    node::{FLAVOURS, Flavour, TestNode, one},
    probes::{Counter, Gate, Gauge},
};
use crate::NodeStatus;

/// Returns a node that fails if `x` is odd, and otherwise multiplies it by ten.
fn even(flavour: Flavour) -> TestNode {
    TestNode::with(flavour, |inputs, _| match inputs.int(0)?.unwrap_or(0) {
        n if n % 2 == 1 => Err(Error::node("test.odd", format!("{n} is odd"))),
        n => one(n * 10),
    })
    .required(&["x"])
}

fn numbers(count: i64) -> TestNode {
    TestNode::constant((0..count).map(Value::from).collect::<Value>())
}

/// `items -> each(inner)`.
fn foreach_harness(
    make: &RuntimeFactory,
    items: TestNode,
    inner: TestNode,
    max_concurrency: usize,
    on_error: OnItemError,
) -> Harness {
    let mut flow = TestWorkflow::new();
    flow.node("inner", inner);
    let mut harness = Harness::new(make);
    harness
        .node("items", items)
        .node("each", flow.each(&[(0, "inner.x")], "inner.out", max_concurrency, on_error));
    harness.wire("items.out", "each.items");
    harness
}

pub(super) async fn results_are_in_the_order_of_the_items(make: RuntimeFactory) {
    // Each item waits for the next one, so that they finish in reverse order.
    let gates: std::sync::Arc<Vec<Gate>> = std::sync::Arc::new((0..8).map(|_| Gate::default()).collect());
    let inner = TestNode::future(move |inputs, _| {
        let gates = std::sync::Arc::clone(&gates);
        async move {
            let n = inputs.int(0)?.unwrap_or(0);
            let index = usize::try_from(n).unwrap_or(0);
            if let Some(next) = gates.get(index + 1) {
                next.pass().await;
            }
            gates[index].open(1);
            one(n * n)
        }
    });
    let harness = foreach_harness(&make, numbers(8), inner.required(&["x"]), 8, OnItemError::Fail);
    assert_eq!(*out(&harness.ok().await, "each"), value!([0, 1, 4, 9, 16, 25, 36, 49]));
}

pub(super) async fn items_in_flight_stay_within_the_limit(make: RuntimeFactory) {
    let gauge = Gauge::default();
    let watched = gauge.clone();
    let inner = TestNode::future(move |_, _| {
        let inside = watched.enter();
        let watched = watched.clone();
        async move {
            // Some runtimes start items one by one, so the first items wait until the limit is reached.
            let mut yields = 0;
            while yields < 5 || watched.peak() < 3 {
                yields += 1;
                tokio::task::yield_now().await;
            }
            drop(inside);
            one(1)
        }
    });
    let harness = foreach_harness(&make, numbers(40), inner.required(&["x"]), 3, OnItemError::Fail);
    harness.ok().await;
    assert_eq!(gauge.peak(), 3, "as many as allowed, and no more");
}

pub(super) async fn empty_list_returns_an_empty_list(make: RuntimeFactory) {
    let harness = foreach_harness(&make, numbers(0), even(Flavour::Inline), 3, OnItemError::Fail);
    assert_eq!(*out(&harness.ok().await, "each"), value!([]));
}

pub(super) async fn failed_item_fails_the_node_once_under_every_policy(make: RuntimeFactory) {
    for policy in [FailurePolicy::FailFast, FailurePolicy::SkipDependents, FailurePolicy::Continue] {
        for flavour in FLAVOURS {
            let mut harness = foreach_harness(&make, numbers(6), even(flavour), 6, OnItemError::Fail);
            harness.settings.on_failure = policy;
            harness
                .node("after", TestNode::pass())
                .wire("each.out", "after.x")
                .node("beside", TestNode::constant(1));
            let ended = harness.unfinished().await;
            let failed = failures(&ended);
            assert_eq!(
                failed.len(),
                1,
                "{policy:?} {flavour:?}: the first failed item ends the others: {failed:?}"
            );
            assert!(failed[0].0.starts_with("each/inner[") && failed[0].1 == "test.odd", "{failed:?}");
            assert_eq!(ended.results.status("each"), Some(NodeStatus::Failed), "{policy:?} {flavour:?}");
            assert_eq!(ended.results.status("after"), Some(NodeStatus::Skipped), "{policy:?} {flavour:?}");
        }
    }
}

pub(super) async fn failed_item_is_null_if_the_node_is_configured_so(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let harness = foreach_harness(&make, numbers(5), even(flavour), 2, OnItemError::Null);
        assert_eq!(*out(&harness.ok().await, "each"), value!([0, null, 20, null, 40]), "{flavour:?}");
    }
}

pub(super) async fn item_whose_output_lacks_the_path_fails(make: RuntimeFactory) {
    for on_error in [OnItemError::Null, OnItemError::Fail] {
        let mut flow = TestWorkflow::new();
        let maps = TestNode::inline(|inputs, _| {
            one(if inputs.int(0)? == Some(1) { value!({}) } else { value!({"v": 5}) })
        });
        flow.node("inner", maps.required(&["x"]));
        let mut harness = Harness::new(&make);
        harness.settings.on_failure = FailurePolicy::SkipDependents;
        harness
            .node("items", numbers(4))
            .node("each", flow.each(&[(0, "inner.x")], "inner.out.v", 4, on_error));
        harness.wire("items.out", "each.items");
        let outcome = harness.run_with(Params::new()).await;
        if on_error == OnItemError::Null {
            let (results, _) = outcome.expect("the run completes");
            assert_eq!(*out(&results, "each"), value!([5, null, 5, 5]));
        } else {
            assert_eq!(failures(&unfinished(outcome)), [("each", "connection.path")]);
        }
    }
}

pub(super) async fn failure_deep_inside_an_item_fails_that_item(make: RuntimeFactory) {
    for on_error in [OnItemError::Null, OnItemError::Fail] {
        let mut deepest = TestWorkflow::new();
        let fail = TestNode::inline(|inputs, _| match (inputs.int(0)?, inputs.int(1)?) {
            (Some(2), Some(7)) => Err(Error::node("test.deep", "item 2 in its third iteration")),
            (item, iteration) => one(item.unwrap_or(0) * 100 + iteration.unwrap_or(0)),
        });
        deepest.node("deep", fail.required(&["item"]).optional(&["turn"]));
        let mut inner = TestWorkflow::new();
        inner.node("turn", TestNode::add().set("a", 5));
        inner.node(
            "nest",
            deepest
                .nested(&[(0, "deep.item"), (1, "deep.turn")], &["deep.out"], None)
                .required(&["item"])
                .optional(&["turn"]),
        );
        inner.node("one", TestNode::inline(|_, _| one(1)).optional(&["x"])).wire("turn.out", "nest.turn");
        inner
            .wire("nest.out", "one.x")
            .node("back", TestNode::add())
            .wire("one.out", "back.a")
            .wire("turn.out", "back.b");
        inner.back("back.out", "turn.a", CycleDraft::new(4));
        let mut harness = Harness::new(&make);
        harness.settings.on_failure = FailurePolicy::SkipDependents;
        harness
            .node("items", numbers(4))
            .node("each", inner.each(&[(0, "nest.item")], "nest.out", 2, on_error));
        harness.wire("items.out", "each.items");
        let outcome = harness.run_with(Params::new()).await;
        if on_error == OnItemError::Null {
            let (results, _) = outcome.expect("the run completes");
            assert_eq!(*out(&results, "each"), value!([8, 108, null, 308]));
        } else {
            assert_eq!(failures(&unfinished(outcome)), [("each/nest[2]#2/deep", "test.deep")]);
        }
    }
}

pub(super) async fn ten_thousand_items_complete(make: RuntimeFactory) {
    for (flavour, max_concurrency) in
        [(Flavour::Inline, 10), (Flavour::Compute, 10_000), (Flavour::Later, 64)]
    {
        let calls = Counter::default();
        let counted = calls.clone();
        let inner = TestNode::with(flavour, move |inputs, _| {
            counted.hit();
            one(inputs.int(0)?.unwrap_or(0) + 1)
        });
        let harness = foreach_harness(
            &make,
            numbers(10_000),
            inner.required(&["x"]),
            max_concurrency,
            OnItemError::Fail,
        );
        let results = harness.ok().await;
        let expected: Value = (1..=10_000_i64).map(Value::from).collect();
        assert!(*out(&results, "each") == expected, "{flavour:?}: every item once and in order");
        assert_eq!(calls.get(), 10_000, "{flavour:?}");
    }
}

pub(super) async fn ten_thousand_failed_items_become_null(make: RuntimeFactory) {
    let items = TestNode::constant((0..10_000_i64).map(|n| Value::from(n * 2 + 1)).collect::<Value>());
    let harness = foreach_harness(&make, items, even(Flavour::Inline), 100, OnItemError::Null);
    let results = harness.ok().await;
    assert!(*out(&results, "each") == Value::list(vec![Value::Null; 10_000]));
}

pub(super) async fn non_list_input_fails_the_node(make: RuntimeFactory) {
    let harness =
        foreach_harness(&make, TestNode::constant("text"), even(Flavour::Inline), 2, OnItemError::Null);
    assert_eq!(failures(&harness.unfinished().await), [("each", "input.kind")]);
}

pub(super) async fn shared_inputs_are_the_same_for_every_item(make: RuntimeFactory) {
    let mut flow = TestWorkflow::new();
    flow.node("inner", TestNode::add());
    let mut harness = Harness::new(&make);
    harness.node("items", numbers(3)).node("shared", TestNode::constant(100));
    harness.node(
        "each",
        flow.each(&[(0, "inner.a"), (1, "inner.b")], "inner.out", 2, OnItemError::Fail)
            .required(&["items", "shared"]),
    );
    harness.wire("items.out", "each.items").wire("shared.out", "each.shared");
    assert_eq!(*out(&harness.ok().await, "each"), value!([100, 101, 102]));
}
