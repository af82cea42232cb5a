//! Failure policies: how a failed node affects the rest of its run.

use kailash_core::{
    RunStatus,
    exec::FailurePolicy,
    value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, failures, out, skipped, unfinished},
    node::{FLAVOURS, TestNode, one},
    probes::{Counter, Gate},
};
use crate::NodeStatus;

pub(super) async fn fail_fast_cancels_running_nodes_and_starts_no_more(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let dropped = Gate::default();
    let after = Counter::default();
    let on_drop = dropped.clone();
    let counted = after.clone();
    let started = Gate::default();
    let node_started = started.clone();
    harness.node("first", TestNode::constant(1));
    harness.node(
        "waits",
        TestNode::future(move |_, _| {
            let guard = on_drop.on_drop();
            let node_started = node_started.clone();
            async move {
                node_started.open(1);
                std::future::pending::<()>().await;
                drop(guard);
                one(1)
            }
        }),
    );
    harness.node(
        "fails",
        TestNode::future(move |_, _| {
            let started = started.clone();
            async move {
                started.pass().await;
                Err(kailash_core::Error::node("test.fails", "on purpose"))
            }
        }),
    );
    harness.node(
        "after",
        TestNode::inline(move |_, _| {
            counted.hit();
            one(1)
        })
        .optional(&["x"]),
    );
    harness.wire("fails.out", "after.x");
    let ended = harness.unfinished().await;
    dropped.pass().await;
    assert_eq!(ended.status, RunStatus::Failed);
    assert_eq!(failures(&ended), [("fails", "test.fails")]);
    assert_eq!(*out(&ended.results, "first"), value!(1), "partial results are kept");
    assert_eq!(skipped(&ended.results), ["waits", "after"]);
    assert_eq!(ended.results.status("fails"), Some(NodeStatus::Failed));
    assert_eq!(after.get(), 0);
}

pub(super) async fn skip_dependents_skips_the_dependents_and_runs_the_rest(make: RuntimeFactory) {
    for flavour in FLAVOURS {
        let mut harness = Harness::new(&make);
        harness.settings.on_failure = FailurePolicy::SkipDependents;
        let fails =
            TestNode::with(flavour, |_, _| Err(kailash_core::Error::node("test.fails", "on purpose")));
        harness.node("fails", fails).node("after", TestNode::add()).node("last", TestNode::add());
        harness
            .node("beside", TestNode::constant(1))
            .node("joined", TestNode::add())
            .node("free", TestNode::pass());
        harness.wire("fails.out", "after.a").wire("after.out", "last.a").wire("beside.out", "free.x");
        harness.wire("beside.out", "joined.a").wire("last.out", "joined.b");
        let ended = harness.unfinished().await;
        assert_eq!(failures(&ended), [("fails", "test.fails")], "{flavour:?}");
        assert_eq!(skipped(&ended.results), ["after", "last", "joined"], "{flavour:?}");
        assert_eq!(*out(&ended.results, "free"), value!(1));
        assert_eq!(ended.status, RunStatus::Failed);
    }
}

pub(super) async fn continue_runs_nodes_that_do_not_need_the_failed_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.on_failure = FailurePolicy::Continue;
    harness.node("fails", TestNode::fail("test.fails")).node("one", TestNode::constant(1));
    harness.node("optional", TestNode::add()).wire("fails.out", "optional.a").wire("one.out", "optional.b");
    harness.node("alone", TestNode::add()).wire("fails.out", "alone.a");
    harness.node("config", TestNode::pass().set("x", "config")).wire("fails.out", "config.x");
    harness.node("required", TestNode::pass()).wire("fails.out", "required.x");
    harness.node("behind", TestNode::add()).wire("required.out", "behind.a");
    let ended = harness.unfinished().await;
    assert_eq!(ended.status, RunStatus::Failed, "a run with a failed node is never reported as completed");
    assert_eq!(failures(&ended), [("fails", "test.fails")]);
    assert_eq!(*out(&ended.results, "optional"), value!(1));
    assert_eq!(*out(&ended.results, "alone"), value!(0), "its only input is optional: it runs");
    assert_eq!(*out(&ended.results, "config"), value!("config"));
    assert_eq!(skipped(&ended.results), ["required", "behind"]);
}

pub(super) async fn continue_runs_a_cycle_after_a_failed_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.on_failure = FailurePolicy::Continue;
    let step = TestNode::inline(|inputs, _| one(inputs.int(0)?.unwrap_or(0) + 1)).optional(&["x", "from"]);
    harness.node("fails", TestNode::fail("test.fails")).node("step", step);
    harness.wire("fails.out", "step.from").back("step.out", "step.x", CycleDraft::new(3));
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("fails", "test.fails")]);
    assert_eq!(
        *out(&ended.results, "step"),
        value!(3),
        "it runs in every iteration, as it would outside a cycle"
    );
}

pub(super) async fn failing_leaf_fails_the_run(make: RuntimeFactory) {
    for policy in [FailurePolicy::FailFast, FailurePolicy::SkipDependents, FailurePolicy::Continue] {
        let mut harness = Harness::new(&make);
        harness.settings.on_failure = policy;
        harness
            .node("fine", TestNode::constant(1))
            .node("leaf", TestNode::fail("test.leaf"))
            .wire("fine.out", "leaf.x");
        let ended = harness.unfinished().await;
        assert_eq!((ended.status, ended.error.code()), (RunStatus::Failed, "test.leaf"), "{policy:?}");
        assert_eq!(*out(&ended.results, "fine"), value!(1));
    }
}

pub(super) async fn every_failure_is_reported(make: RuntimeFactory) {
    for policy in [FailurePolicy::SkipDependents, FailurePolicy::Continue] {
        let mut harness = Harness::new(&make);
        harness.settings.on_failure = policy;
        harness
            .node("a", TestNode::fail("test.a"))
            .node("b", TestNode::fail("test.b"))
            .node("c", TestNode::constant(1));
        let outcome = harness.run_with(Params::new()).await;
        let message = outcome.as_ref().expect_err("the run fails").to_string();
        assert!(message.contains("(and 1 more)"), "{message}");
        assert_eq!(failures(&unfinished(outcome)), [("a", "test.a"), ("b", "test.b")], "{policy:?}");
    }
}

pub(super) async fn workflow_policy_overrides_the_settings(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("fails", TestNode::fail("test.fails"))
        .node("mid", TestNode::constant(1))
        .node("after", TestNode::pass());
    harness.wire("mid.out", "after.x");
    harness.builder.on_failure(FailurePolicy::SkipDependents);
    assert_eq!(*out(&harness.unfinished().await.results, "after"), value!(1));
}

pub(super) async fn consumed_values_are_dropped_on_failure_too(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.on_failure = FailurePolicy::Continue;
    harness.settings.keep = crate::OutputRetention::Leaves;
    harness
        .node("value", TestNode::constant(5))
        .node("fails", TestNode::fail("test.fails"))
        .node("pass", TestNode::pass());
    harness.wire("value.out", "fails.x").wire("value.out", "pass.x");
    let ended = harness.unfinished().await;
    assert_eq!(*out(&ended.results, "pass"), value!(5));
    assert_eq!(ended.results.get("value", "out"), None, "consumed");
}
