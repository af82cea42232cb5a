//! Streams that fail, are cancelled, or are rejected as invalid.

use kailash_core::{
    Error, RunStatus,
    node::StreamAdapter,
    value,
    workflow::{CycleDraft, Params},
};

use super::{
    RuntimeFactory,
    harness::{Harness, codes, failures, out, unfinished},
    node::{TestNode, one},
    probes::{Counter, Gate},
    streams::{count_to, counted, failing_after, stage, sum},
};

pub(super) async fn failed_consumer_stops_its_producer_and_is_named(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.on_failure = kailash_core::exec::FailurePolicy::SkipDependents;
    let sent = Counter::default();
    harness.node("count", counted(&sent).set("to", 1_000_000_000_i64)).node("also", sum());
    harness
        .node("fails", failing_after(2, || Err(Error::node("test.stage", "two are enough"))))
        .node("after", TestNode::add());
    harness.stream("count.out", "also.items").stream("count.out", "fails.items").wire("also.out", "after.a");
    harness.node("beside", TestNode::constant(1));
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("fails", "test.stage")], "not the producer whose link was closed");
    assert!(sent.get() < 100, "the producer stopped: {}", sent.get());
    assert_eq!(super::harness::skipped(&ended.results), ["after"]);
    assert_eq!(*out(&ended.results, "beside"), value!(1));
}

pub(super) async fn failed_source_is_named(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    // A value that is not an integer makes the source fail to open.
    harness.node("count", count_to().set("to", "text")).node("sum", sum()).stream("count.out", "sum.items");
    assert_eq!(failures(&harness.unfinished().await), [("count", "input.kind")]);
}

/// A writer replaces its file when its stream ends, so a stream that broke off must not look complete.
pub(super) async fn stream_of_a_failed_producer_does_not_end(make: RuntimeFactory) {
    let ends = Counter::default();
    let counter = ends.clone();
    let count_ends = move || {
        let counter = counter.clone();
        move |port: usize, _| {
            if port == usize::MAX {
                counter.hit();
            }
            Ok(Vec::new())
        }
    };
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 100)).node("sink", stage(count_ends, None));
    harness.node("fails", failing_after(2, || Err(Error::node("test.stage", "two are enough"))));
    harness.stream("count.out", "fails.items").stream("fails.out", "sink.items");
    let (runtime, workflow) = harness.ready();
    // The sink races with its own cancellation.
    for _ in 0..200 {
        let ended = unfinished(runtime.start(&workflow, Params::new()).expect("it starts").await);
        assert_eq!(failures(&ended), [("fails", "test.stage")]);
    }
    assert_eq!(ends.get(), 0);
}

pub(super) async fn panic_in_a_stage_fails_its_node(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("count", count_to().set("to", 1_000_000_000_i64))
        .node("panics", failing_after(3, || panic!("in a stage")));
    harness.stream("count.out", "panics.items");
    let ended = harness.unfinished().await;
    assert_eq!(failures(&ended), [("panics", "node.panic")]);
    assert!(ended.error.message().contains("in a stage"), "{}", ended.error);
}

pub(super) async fn failed_stream_adapted_body_is_named(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let fails = TestNode::inline(|inputs, _| match inputs.int(0)? {
        Some(5) => Err(Error::node("test.five", "no fives")),
        n => one(n.unwrap_or(0)),
    });
    harness
        .node("count", count_to().set("to", 1_000_000_000_i64))
        .node("fails", fails.required(&["x"]).lifted(StreamAdapter::PerItem));
    harness.node("sum", sum()).stream("count.out", "fails.x").stream("fails.out", "sum.items");
    assert_eq!(failures(&harness.unfinished().await), [("fails", "test.five")]);
}

pub(super) async fn stream_can_be_cancelled_midway(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    let started = Gate::default();
    let dropped = Gate::default();
    let opened = started.clone();
    let on_drop = dropped.clone();
    let each = move || {
        let opened = opened.clone();
        let guard = on_drop.on_drop();
        move |_: usize, _| {
            let _held = &guard;
            opened.open(1);
            Ok(Vec::new())
        }
    };
    harness
        .node("count", count_to().set("to", i64::MAX - 1))
        .node("sink", stage(each, None))
        .stream("count.out", "sink.items");
    let (runtime, workflow) = harness.ready();
    let handle = runtime.start(&workflow, Params::new()).expect("it starts");
    started.pass().await;
    handle.cancel();
    assert_eq!(unfinished(handle.await).status, RunStatus::Cancelled);
    dropped.pass().await;
}

pub(super) async fn stream_ends_at_the_time_limit_of_its_run(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.settings.timeout = Some(std::time::Duration::from_millis(100));
    harness
        .node("count", count_to().set("to", i64::MAX - 1))
        .node("sum", sum())
        .stream("count.out", "sum.items");
    let start = std::time::Instant::now();
    let ended = harness.unfinished().await;
    println!("a run with a limit of 100 ms returned after {:?}", start.elapsed());
    assert!(start.elapsed() < std::time::Duration::from_millis(300));
    assert_eq!(ended.error.kind(), kailash_core::ErrorKind::Timeout);
}

pub(super) async fn stream_that_bypasses_a_non_streaming_node_is_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 3)).node("between", TestNode::pass());
    harness.node("sum", sum().optional(&["items", "extra"])).node("behind", TestNode::pass());
    harness.stream("count.out", "sum.items").wire("count.out", "between.x").wire("between.out", "sum.extra");
    harness.wire("sum.out", "behind.x");
    let issues = harness.expect_rejected(Params::new()).await;
    assert_eq!(codes(&issues), ["connection.stream"]);
    let location = issues.0[0].place.as_deref().unwrap_or("");
    assert!(!location.contains("behind"), "a node of the loop is named, not a node after it: {issues:?}");
}

pub(super) async fn plain_and_stream_connections_between_the_same_nodes_are_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("count", count_to().set("to", 3)).node("sum", sum().optional(&["items", "extra"]));
    harness.stream("count.out", "sum.items").wire("count.out", "sum.extra");
    let issues = harness.expect_rejected(Params::new()).await;
    assert_eq!(codes(&issues), ["connection.stream"]);
    assert_eq!(issues.0[0].place.as_deref(), Some("node `sum`"));
}

pub(super) async fn stream_into_a_cycle_is_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("count", count_to().set("to", 3))
        .node("sum", sum().optional(&["items", "extra"]))
        .node("back", TestNode::pass());
    harness.stream("count.out", "sum.items").wire("sum.out", "back.x").back(
        "back.out",
        "sum.extra",
        CycleDraft::new(3),
    );
    assert_eq!(codes(&harness.expect_rejected(Params::new()).await), ["connection.stream"]);
}

pub(super) async fn stream_adapted_body_accepts_only_one_stream(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("a", count_to().set("to", 3)).node("b", count_to().set("to", 3));
    harness.node("add", TestNode::add().lifted(StreamAdapter::PerItem)).node("sum", sum());
    harness.stream("a.out", "add.a").stream("b.out", "add.b").stream("add.out", "sum.items");
    assert_eq!(codes(&harness.expect_rejected(Params::new()).await), ["connection.stream"]);
}

pub(super) async fn node_that_cannot_stream_is_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness.node("whole", TestNode::constant(1)).node("sum", sum()).stream("whole.out", "sum.items");
    assert_eq!(codes(&harness.expect_rejected(Params::new()).await), ["connection.stream"]);
    let mut harness = Harness::new(&make);
    harness
        .node("count", count_to().set("to", 3))
        .node("whole", TestNode::pass())
        .stream("count.out", "whole.x");
    assert_eq!(codes(&harness.expect_rejected(Params::new()).await), ["connection.stream"]);
}

pub(super) async fn options_that_a_stage_cannot_honour_are_rejected(make: RuntimeFactory) {
    let mut harness = Harness::new(&make);
    harness
        .node("count", count_to().set("to", 3).timeout_ms(50))
        .node("sum", sum())
        .stream("count.out", "sum.items");
    assert_eq!(codes(&harness.expect_rejected(Params::new()).await), ["node.options"]);
}
