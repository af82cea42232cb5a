//! Nested cycles.

use std::sync::{Arc, Mutex};

use kailash_core::{Text, value, workflow::CycleDraft};

use super::{
    RuntimeFactory,
    harness::{Harness, out},
    node::{TestNode, one},
    probes::Counter,
};

fn cycle(id: &str, parent: Option<&str>, max_iterations: u32) -> CycleDraft {
    CycleDraft { id: Some(id.into()), parent: parent.map(Text::from), ..CycleDraft::new(max_iterations) }
}

pub(super) async fn inner_cycle_runs_fully_in_each_outer_iteration(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let inner_calls = Counter::default();
    let counted = inner_calls.clone();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&seen);
    let inner = TestNode::inline(move |inputs, cx| {
        counted.hit();
        recorded.lock().expect("no panic").push(cx.unit().to_string());
        one(inputs.int(0)?.unwrap_or(0) + inputs.int(1)?.unwrap_or(0) + 1)
    });
    harness.node("inner", inner.optional(&["own", "around"])).node("outer", TestNode::pass());
    harness.wire("inner.out", "outer.x");
    harness.back("inner.out", "inner.own", cycle("in", Some("out"), 3)).back(
        "outer.out",
        "inner.around",
        cycle("out", None, 2),
    );
    // Iteration 0: 1, 2, 3. Iteration 1, with 3 from the outer cycle: 4, 8, 12.
    assert_eq!(*out(&harness.ok().await, "outer"), value!(12));
    assert_eq!(inner_calls.get(), 6);
    let seen = seen.lock().expect("no panic");
    let mut names = seen.clone();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), 6, "every unit has a distinct name: {seen:?}");
    assert_eq!(seen[2], "inner#2");
    assert_eq!(seen[5], "inner#1/inner#2");
}

pub(super) async fn inner_cycle_receives_values_from_outside_both_cycles(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let sum = TestNode::inline(|inputs, _| {
        let input = |i| inputs.int(i).map(Option::unwrap_or_default);
        one(input(0)? + input(1)? + input(2)?)
    });
    harness.node("start", TestNode::constant(value!({"n": 100})));
    harness
        .node("inner", sum.optional(&["start", "own", "outer"]))
        .node("outer", TestNode::add().set("b", 1000));
    harness.wire("start.out.n", "inner.start").wire("inner.out", "outer.a");
    harness.back("inner.out", "inner.own", cycle("in", Some("out"), 2)).back(
        "outer.out",
        "inner.outer",
        cycle("out", None, 2),
    );
    // inner: 100, 200; outer: 1200; inner: 1300, 2600; outer: 3600.
    assert_eq!(*out(&harness.ok().await, "outer"), value!(3600));
}

pub(super) async fn iteration_counts_of_three_nested_cycles_multiply(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let calls = Counter::default();
    let counted = calls.clone();
    let node = TestNode::inline(move |_, _| one(i64::try_from(counted.hit()).unwrap_or(0)));
    harness.node("node", node.optional(&["a", "b", "c"]));
    harness.back("node.out", "node.a", cycle("one", Some("two"), 2));
    harness.back("node.out", "node.b", cycle("two", Some("three"), 3));
    harness.back("node.out", "node.c", cycle("three", None, 4));
    harness.ok().await;
    assert_eq!(calls.get(), 24);
}

pub(super) async fn two_cycles_through_the_same_nodes_iterate_together(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("a", TestNode::add().set("b", 1)).node("b", TestNode::pass());
    harness.wire("a.out", "b.x").back("a.out", "a.a", cycle("short", None, 5)).back(
        "b.out",
        "a.b",
        cycle("long", None, 3),
    );
    assert_eq!(*out(&harness.ok().await, "b"), value!(4), "the cycle with fewer iterations stops both");
}
