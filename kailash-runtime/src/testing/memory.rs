//! Which outputs a run retains, and that it does not copy values.

use kailash_core::{Value, value};

use super::{
    RuntimeFactory,
    harness::{Harness, out},
    node::{FLAVOURS, TestNode, one},
    probes::{Gauge, address, watched_bytes},
};
use crate::OutputRetention;

pub(super) async fn consumed_outputs_are_dropped_when_only_leaves_are_retained(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        harness.settings.keep = OutputRetention::Leaves;
        let alive = Gauge::default();
        let tracked = alive.clone();
        harness.node("n0", TestNode::with(flavour, move |_, _| one(watched_bytes(&tracked, 10))));
        let tracked = alive.clone();
        let watched = alive.clone();
        for n in 1..50 {
            let tracked = tracked.clone();
            let watched = watched.clone();
            let node = TestNode::with(flavour, move |mut inputs, _| {
                let before = inputs.value(0)?;
                assert_eq!(watched.current(), 1, "only the input is alive");
                drop(before);
                one(watched_bytes(&tracked, 10))
            });
            harness
                .node(&format!("n{n}"), node.required(&["x"]))
                .wire(&format!("n{}.out", n - 1), &format!("n{n}.x"));
        }
        let results = harness.ok().await;
        assert_eq!(alive.current(), 1, "{flavour:?}: the leaf is kept");
        assert!(results.get("n49", "out").is_some());
        assert_eq!(results.get("n48", "out"), None, "a dropped output is absent");
        drop(results);
        assert_eq!(alive.current(), 0, "{flavour:?}: nothing is left");
    }
}

pub(super) async fn all_outputs_are_retained_by_default_and_dropped_with_the_results(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let alive = Gauge::default();
    for n in 0..20 {
        let tracked = alive.clone();
        harness.node(
            &format!("n{n}"),
            TestNode::inline(move |_, _| one(watched_bytes(&tracked, 10))).optional(&["x"]),
        );
        if n > 0 {
            harness.wire(&format!("n{}.out", n - 1), &format!("n{n}.x"));
        }
    }
    let results = harness.ok().await;
    assert_eq!(alive.current(), 20);
    drop(results);
    assert_eq!(alive.current(), 0);
}

pub(super) async fn output_with_several_readers_lives_until_the_last(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.keep = OutputRetention::Leaves;
    let alive = Gauge::default();
    let tracked = alive.clone();
    let watched = alive.clone();
    harness.node("payload", TestNode::inline(move |_, _| one(watched_bytes(&tracked, 10))));
    let size = |n: Value| {
        TestNode::inline(move |mut inputs, _| {
            drop(inputs.value(0)?);
            one(n.clone())
        })
    };
    harness
        .node("first", size(value!(1)).required(&["x"]))
        .node("second", size(value!(2)).required(&["x", "order"]));
    harness.node(
        "last",
        TestNode::inline(move |inputs, _| {
            assert_eq!(watched.current(), 0, "both readers have finished");
            one(inputs.int(0)?.unwrap_or(0))
        })
        .required(&["x"]),
    );
    harness.wire("payload.out", "first.x").wire("payload.out", "second.x").wire("first.out", "second.order");
    harness.wire("second.out", "last.x");
    assert_eq!(*out(&harness.ok().await, "last"), value!(2));
}

pub(super) async fn payload_passes_through_a_hundred_nodes_without_a_copy(make: RuntimeFactory) {
    for (flavour, keep) in FLAVOURS
        .into_iter()
        .flat_map(|flavour| [(flavour, OutputRetention::All), (flavour, OutputRetention::Leaves)])
    {
        let mut harness = Harness::new(&make);
        harness.settings.keep = keep;
        let payload = Value::bytes(vec![7; 1 << 20]);
        let original = address(&payload);
        harness.node("n0", TestNode::constant(payload));
        for n in 1..100 {
            let node = TestNode::with(flavour, |mut inputs, _| one(inputs.value(0)?));
            harness
                .node(&format!("n{n}"), node.required(&["x"]))
                .wire(&format!("n{}.out", n - 1), &format!("n{n}.x"));
        }
        assert_eq!(
            address(out(&harness.ok().await, "n99")),
            original,
            "{flavour:?} {keep:?}: the same buffer"
        );
    }
}

pub(super) async fn last_reader_of_a_list_may_change_it_in_place(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.keep = OutputRetention::Leaves;
    harness.node("list", TestNode::inline(|_, _| one(Value::list((0..1000_i64).map(Value::from).collect()))));
    let grow = TestNode::inline(|mut inputs, _| {
        let Value::List(list) = inputs.value(0)? else { panic!("the input is a list") };
        let original = list.as_ptr();
        let list = std::sync::Arc::try_unwrap(list).expect("this is the only reference to the list");
        assert_eq!(list.as_ptr(), original, "the items have not moved");
        one(Value::list(list))
    });
    harness.node("grow", grow.required(&["x"])).wire("list.out", "grow.x");
    harness.ok().await;
}
