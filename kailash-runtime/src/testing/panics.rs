//! A body that panics fails only its own node.

use kailash_core::{Error, ErrorKind, exec::FailurePolicy, value, workflow::Params};

use super::{
    RuntimeFactory,
    harness::{Harness, failures, out},
    node::{FLAVOURS, TestNode, one},
    probes::Gate,
};

async fn expect_isolated_panic(make: &RuntimeFactory, node: TestNode, case: &str) -> Error {
    let mut harness = Harness::new(make);
    harness.settings.on_failure = FailurePolicy::SkipDependents;
    harness
        .node("panics", node)
        .node("beside", TestNode::constant(1))
        .node("after", TestNode::pass())
        .wire("beside.out", "after.x");
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("panics", "node.panic")], "{case}");
    assert_eq!(*out(&ended.results, "after"), value!(1), "{case}: the rest runs");
    assert_eq!(ended.error.kind(), ErrorKind::Node, "{case}");
    ended.error
}

fn bang(
    _: kailash_core::node::Inputs,
    _: &kailash_core::node::Context,
) -> kailash_core::Result<kailash_core::node::Outcome> {
    panic!("bang at {}", 7)
}

pub(super) async fn panic_fails_its_node_in_every_kind_of_body(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        for limited in [false, true] {
            let mut node = TestNode::with(flavour, bang);
            if limited {
                node = node.timeout_ms(60_000);
            }
            let error = expect_isolated_panic(&make, node, &format!("{flavour:?}")).await;
            assert!(error.message().contains("bang at 7"), "the message is kept: {error}");
        }
    }
}

pub(super) async fn panic_before_the_future_exists_fails_its_node(make: RuntimeFactory) {
    fn never(
        _: kailash_core::node::Inputs,
        _: kailash_core::node::Context,
    ) -> std::future::Ready<kailash_core::Result<kailash_core::node::Outcome>> {
        panic!("no future")
    }
    expect_isolated_panic(&make, TestNode::future(never), "making the future").await;
}

pub(super) async fn panic_in_blocking_code_fails_its_node(make: RuntimeFactory) {
    let node = TestNode::future(|_, cx| async move {
        let n: i64 = cx.blocking(|| panic!("in blocking code")).await?;
        one(n)
    });
    expect_isolated_panic(&make, node, "blocking").await;
}

pub(super) async fn blocking_code_returns_its_result(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("node", TestNode::future(|_, cx| async move { one(cx.blocking(|| Ok(6 * 7)).await?) }));
    assert_eq!(*out(&harness.ok().await, "node"), value!(42));
}

pub(super) async fn panic_does_not_affect_other_runs(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let started = Gate::default();
    let go = Gate::default();
    let node_started = started.clone();
    let node_go = go.clone();
    let waits = TestNode::future(move |inputs, _| {
        let started = node_started.clone();
        let go = node_go.clone();
        async move {
            let n = inputs.int(0)?.unwrap_or(0);
            if n == 0 {
                started.open(1);
                go.pass().await;
            }
            one(n)
        }
    });
    let panics = TestNode::compute(|inputs, _| match inputs.int(0)? {
        Some(0) => one(0),
        n => panic!("{n:?}"),
    });
    harness
        .node("waits", waits.required(&["x"]))
        .node("panics", panics.required(&["x"]))
        .wire("waits.out", "panics.x");
    let (runtime, workflow) = harness.ready();
    let healthy = runtime.start(&workflow, Params::new().with("waits", "x", 0)).expect("it starts");
    started.pass().await;
    for n in 1..20 {
        let outcome = runtime.execute_async(&workflow, Params::new().with("waits", "x", n)).await;
        assert_eq!(outcome.expect_err("it panics").errors()[0].error.code(), "node.panic");
    }
    go.open(1);
    let (results, _) = healthy.await.expect("the other run completes");
    assert_eq!(*out(&results, "panics"), value!(0));
}

pub(super) async fn panicking_hook_does_not_affect_the_run(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.hooks = vec![std::sync::Arc::new(|event| panic!("hook at {}", event.seq))];
    for flavour in FLAVOURS {
        harness.node(&format!("{flavour:?}"), TestNode::with(flavour, |_, _| one(1)));
    }
    assert_eq!(harness.ok().await.to_map().len(), FLAVOURS.len());
}
