//! The flow options of a node: `in_order`, `on_error`, `distinct` and `trace`.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Result, Value,
    exec::{Distinct, FailurePolicy, FlowOptions, OnError},
    node::{Context, Inputs},
    value,
    workflow::Qos,
};
use kailash_runtime::{
    FlowRuntime,
    testing::{TestNode, TestWorkflow, one},
};
use kailash_test_support::wait::wait_until;

use super::bodies::{ItemLog, count, record_items, run, start};

fn options() -> FlowOptions {
    FlowOptions::default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordered_replicas_run_in_parallel_and_preserve_the_order() {
    /// Every third item takes longer, so that others overtake it.
    async fn uneven(inputs: Inputs, _: Context) -> Result<kailash_core::node::Outcome> {
        let number = inputs.int(0)?.unwrap_or(0);
        tokio::time::sleep(Duration::from_millis(if number % 3 == 0 { 12 } else { 3 })).await;
        // Some items fail, which must not block the others.
        if number % 10 == 0 { Err(Error::node("test.ten", "no tens")) } else { one(number) }
    }
    for in_order in [true, false] {
        let seen = ItemLog::default();
        let mut flow = TestWorkflow::new();
        let options = FlowOptions { replicas: Some(4), in_order, ..options() };
        flow.node("count", count(200, Duration::ZERO))
            .node("uneven", TestNode::future(uneven).required(&["x"]).flow(options))
            .node("see", record_items(&seen, Duration::ZERO))
            .wire("count.out", "uneven.x")
            .stream("uneven.out", "see.items");
        let started = std::time::Instant::now();
        run(&flow).await.expect("it runs");
        println!("in order: {in_order}: {:?} for 1200 ms of work at 4 replicas", started.elapsed());
        let mut numbers = seen.numbers();
        assert_eq!(numbers.is_sorted(), in_order);
        numbers.sort_unstable();
        assert_eq!(numbers, (1..=200).filter(|n| n % 10 > 0).collect::<Vec<_>>());
        if in_order {
            flow.builder.connect("uneven.out", "see.items").link(Qos::Durable);
            let rejected = FlowRuntime::new(flow.services()).check(&flow.workflow(), &<_>::default());
            assert!(rejected.expect_err("it is rejected").to_string().contains("ledger"));
        }
    }
}

/// Returns a node that fails on every third number.
fn failing() -> TestNode {
    let failing = |inputs: Inputs, _: &Context| match inputs.int(0)?.unwrap_or(0) {
        n if n % 3 == 0 => Err(Error::node("test.three", "no threes")),
        n => one(n),
    };
    TestNode::inline(failing).required(&["x"])
}

#[tokio::test]
async fn failed_items_are_sent_to_the_error_output() {
    let seen = ItemLog::default();
    let failed = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(9, Duration::ZERO))
        .node("picky", failing().flow(FlowOptions { on_error: OnError::Output, ..options() }))
        .node("see", record_items(&seen, Duration::ZERO))
        .node("failed", record_items(&failed, Duration::ZERO))
        .wire("count.out", "picky.x")
        .stream("picky.out", "see.items")
        .stream("picky.error", "failed.items");
    // A node with an error output does not fail the flow.
    flow.builder.on_failure(FailurePolicy::FailFast);
    run(&flow).await.expect("it runs");
    assert_eq!(seen.numbers(), [1, 2, 4, 5, 7, 8]);
    let report = |n: i64| value!({"code": "test.three", "message": "no threes", "node": "picky", "item": n});
    let items = failed.items();
    let values: Vec<_> = items.iter().map(|item| item.value.clone()).collect();
    assert_eq!(values, [3, 6, 9].map(report));
    assert!(items.iter().all(|item| item.origin.is_some() && item.meta.is_some()), "it is the same item");
}

#[tokio::test]
async fn source_errors_reach_the_error_output_and_on_error_stop_fails_the_flow() {
    let failed = ItemLog::default();
    let unreachable =
        TestNode::source(|_: Inputs, _: &Context| -> Result<Box<dyn kailash_core::node::Source>> {
            Err(Error::new(ErrorKind::Unavailable, "test.away", "connection refused"))
        });
    let mut flow = TestWorkflow::new();
    flow.node("away", unreachable.flow(FlowOptions { on_error: OnError::Output, ..options() }))
        .node("failed", record_items(&failed, Duration::ZERO))
        .stream("away.error", "failed.items");
    let started = start(&flow);
    wait_until("an item fails", || !failed.items().is_empty()).await;
    started.control().stop();
    started.wait().await.expect("it ends");
    assert_eq!(failed.items()[0].value.get("code"), Some(&Value::from("test.away")));

    let mut flow = TestWorkflow::new();
    flow.node("count", count(i64::MAX, Duration::ZERO))
        .node("picky", failing().flow(FlowOptions { on_error: OnError::Stop, ..options() }))
        .wire("count.out", "picky.x");
    assert_eq!(run(&flow).await.expect_err("`on_error` is `stop`").code(), "test.three");
}

#[tokio::test]
async fn distinct_drops_duplicates_and_trace_records_the_path() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    let distinct = FlowOptions { distinct: Some(Distinct::Number(true)), trace: true, ..options() };
    let trace = FlowOptions { trace: true, ..options() };
    flow.node("count", count(500, Duration::ZERO))
        .node("left", TestNode::pass().flow(trace))
        .node("right", TestNode::pass())
        .node("see", record_items(&seen, Duration::ZERO).flow(distinct));
    flow.wire("count.out", "left.x").wire("count.out", "right.x");
    flow.stream("left.out", "see.items").stream("right.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    started.wait().await.expect("it runs");
    let mut numbers = seen.numbers();
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=500).collect::<Vec<_>>());
    assert_eq!(control.stats()[3].missed, 500, "the others are counted");
    let mut both = 0;
    for item in seen.items() {
        let meta = item.meta.expect("the source sets metadata");
        let trace = meta.get("trace").and_then(Value::as_map).expect("it was marked");
        let [left, last] = ["left", "see"].map(|node| trace.get(node).and_then(Value::as_i64));
        assert!(last.expect("the last node traced it") >= left.unwrap_or(0));
        both += usize::from(left.is_some());
    }
    assert!(both > 0, "some items took the left path");
}

#[tokio::test]
async fn distinct_treats_each_input_separately() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    let distinct = FlowOptions { distinct: Some(Distinct::Number(true)), ..options() };
    flow.node("count", count(9, Duration::ZERO))
        .node("add", TestNode::add().flow(distinct))
        .node("see", record_items(&seen, Duration::ZERO))
        .wire("count.out", "add.a")
        .wire("count.out", "add.b")
        .stream("add.out", "see.items");
    run(&flow).await.expect("it runs");
    assert_eq!(seen.numbers(), (1..=9).map(|number| 2 * number).collect::<Vec<_>>());
}
