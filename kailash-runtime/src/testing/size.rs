//! Very large workflows, which must cause no stack overflow and no quadratic cost.

use kailash_core::{Value, value, workflow::CycleDraft};

use super::{
    RuntimeFactory,
    harness::{Harness, codes, out},
    node::{Flavour, TestNode, one},
};

fn chain(make: &RuntimeFactory, flavour: Flavour, length: usize) -> Harness {
    let mut harness = Harness::new(make);
    harness.node("n0", TestNode::constant(0));
    for n in 1..length {
        let node = TestNode::with(flavour, |inputs, _| one(inputs.int(0)?.unwrap_or(0) + 1));
        harness
            .node(&format!("n{n}"), node.required(&["x"]))
            .wire(&format!("n{}.out", n - 1), &format!("n{n}.x"));
    }
    harness
}

pub(super) async fn chain_of_a_hundred_thousand_nodes_runs_and_is_dropped(make: RuntimeFactory) {
    // Bodies that may run on a worker cost far more. A recursion of 20,000 levels still overflows a stack of 2 MiB.
    for (flavour, length) in
        [(Flavour::Inline, 100_000), (Flavour::Compute, 20_000), (Flavour::Future, 20_000)]
    {
        let harness = chain(&make, flavour, length);
        let results = harness.ok().await;
        assert_eq!(
            *out(&results, &format!("n{}", length - 1)),
            Value::from(length as i64 - 1),
            "{flavour:?}"
        );
        drop(results);
        drop(harness);
    }
}

pub(super) async fn chain_of_a_hundred_thousand_nodes_is_skipped(make: RuntimeFactory) {
    let mut harness = chain(&make, Flavour::Inline, 100_000);
    harness.node("dead", TestNode::inline(|_, _| Ok(kailash_core::node::Outputs::none(1).into())));
    let mut document = harness.builder.document().clone();
    document.connections[0].from = "dead".into();
    harness.builder = document.into();
    assert_eq!(harness.ok().await.skipped().count(), 99_999);
}

pub(super) async fn fan_out_and_fan_in_of_ten_thousand_nodes_complete(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let width = 10_000;
    harness.node("from", TestNode::constant(1));
    harness.node(
        "to",
        TestNode::inline(|inputs, _| {
            let all = (0..inputs.len()).map(|index| inputs.int(index).map(Option::unwrap_or_default));
            one(all.sum::<kailash_core::Result<i64>>()?)
        })
        .open(),
    );
    for n in 0..width {
        harness.node(&format!("n{n}"), TestNode::pass()).wire("from.out", &format!("n{n}.x"));
        harness.wire(&format!("n{n}.out"), &format!("to.i{n}"));
    }
    assert_eq!(*out(&harness.ok().await, "to"), value!(10_000));
}

pub(super) async fn cycle_of_ten_thousand_nodes_iterates(make: RuntimeFactory) {
    let length = 10_000;
    let mut harness = chain(&make, Flavour::Inline, length);
    let add = TestNode::add().set("b", 0);
    harness.node("first", add).wire("first.out", "n1.x");
    let mut document = harness.builder.document().clone();
    document.connections.remove(0);
    harness.builder = document.into();
    harness.back(&format!("n{}.out", length - 1), "first.a", CycleDraft::new(3));
    assert_eq!(*out(&harness.ok().await, "first"), Value::from(2 * (length as i64 - 1)));
}

pub(super) async fn cycle_of_a_hundred_thousand_iterations_ends(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("turn", TestNode::add().set("b", 1)).back("turn.out", "turn.a", CycleDraft::new(100_000));
    assert_eq!(*out(&harness.ok().await, "turn"), value!(100_000));
}

pub(super) async fn deeply_nested_cycles_are_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("node", TestNode::add());
    for n in 0..1000 {
        let id = Some(format!("c{n}").into());
        let parent = Some(format!("c{}", n + 1).into());
        harness.back("node.out", "node.a", CycleDraft { id, parent, ..CycleDraft::new(2) });
    }
    harness.back("node.out", "node.a", CycleDraft { id: Some("c1000".into()), ..CycleDraft::new(2) });
    let issues = harness.build().expect_err("far too deep");
    assert!(codes(&issues).contains(&"cycle.depth"), "{:?}", codes(&issues));
}
