//! Suspending nodes such as `Delay` hold their items until they are due.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    exec::{Clock, FlowOptions, Monotonic, Timestamp},
    node::{Context, Inputs, Outcome, Wake},
    workflow::{CycleDraft, Params, Qos},
};
use kailash_runtime::{
    FlowRuntime,
    testing::{TestNode, TestWorkflow, one, only},
};
use kailash_test_support::wait::wait_until;

use super::{
    bodies::{ItemLog, count, record_items},
    durable::steps,
};

/// Holds each number for the milliseconds that `millis` returns.
fn delay(millis: fn(u64) -> u64) -> TestNode {
    let body = move |inputs: Inputs, cx: &Context| {
        let number = inputs.int(0)?.unwrap_or(0);
        if inputs.woken().is_some() {
            return one(number);
        }
        let wait = Duration::from_millis(millis(number.unsigned_abs()));
        Ok(Outcome::Suspend(Wake::At(cx.clock().now().after(wait))))
    };
    TestNode::inline(body).required(&["x"]).suspending()
}

/// Follows the paused executor. Beside that, the system's clock would seem to drift by the time that a test computes.
struct PausedClock(tokio::time::Instant);

impl Clock for PausedClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_unix_millis(0).after(self.0.elapsed())
    }

    fn monotonic(&self) -> Monotonic {
        Monotonic::default().after(self.0.elapsed())
    }
}

async fn run(flow: &TestWorkflow) {
    let runtime =
        FlowRuntime::new(flow.services()).with_clock(Arc::new(PausedClock(tokio::time::Instant::now())));
    let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
    tokio::time::timeout(Duration::from_secs(60), started.wait()).await.expect("it ends").expect("it runs");
}

async fn run_through(node: TestNode, items: i64) -> Vec<i64> {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(items, Duration::ZERO))
        .node("delay", node)
        .node("see", record_items(&seen, Duration::ZERO));
    flow.stream("count.out", "delay.x").stream("delay.out", "see.items");
    run(&flow).await;
    seen.numbers()
}

#[tokio::test(start_paused = true)]
async fn items_wait_concurrently_and_keep_their_order() {
    let started = tokio::time::Instant::now();
    assert_eq!(run_through(delay(|_| 10_000), 5000).await, (1..=5000).collect::<Vec<_>>());
    assert_eq!(started.elapsed().as_secs(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_shorter_wait_overtakes_a_longer_one_unless_replicas_keep_the_order() {
    let shorter = || delay(|number| 8000 - 2000 * number);
    assert_eq!(run_through(shorter(), 3).await, [3, 2, 1]);
    let in_order = FlowOptions { replicas: Some(2), in_order: true, ..FlowOptions::default() };
    assert_eq!(run_through(shorter().flow(in_order), 3).await, [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_cycle_does_not_end_while_items_wait_on_it() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    let halve = TestNode::inline(|inputs: Inputs, _| match inputs.int(0)?.unwrap_or(0) {
        number if number % 2 == 0 => only(1, number / 2),
        number => only(0, number),
    });
    flow.node("count", count(8, Duration::ZERO))
        .node("halve", halve.required(&["x"]).outputs(&["odd", "even"]));
    flow.node("delay", delay(|_| 1000)).node("see", record_items(&seen, Duration::ZERO));
    flow.stream("count.out", "halve.x").stream("halve.odd", "see.items").stream("halve.even", "delay.x");
    flow.back("delay.out", "halve.x", CycleDraft::default());
    run(&flow).await;
    assert_eq!(seen.numbers(), [1, 3, 5, 7, 1, 3, 1, 1]);
}

#[tokio::test]
async fn a_flow_stops_without_waiting_for_items_that_are_on_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("steps", steps(10))
        .node("delay", delay(|_| 3_600_000))
        .node("see", record_items(&seen, Duration::ZERO));
    flow.builder.connect("steps.out", "delay.x").link(Qos::Durable);
    flow.stream("delay.out", "see.items");
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.path());
    let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
    let control = started.control();
    wait_until("the delay takes all items", || control.stats()[1].taken >= 10).await;
    control.stop();
    tokio::time::timeout(Duration::from_secs(60), started.wait())
        .await
        .expect("it stops")
        .expect("without an error");
    assert!(!control.has_ended() && seen.numbers().is_empty() && control.stats()[1].failed == 0);
}

#[tokio::test]
async fn a_node_that_waits_for_a_signal_fails_the_flow() {
    let mut flow = TestWorkflow::new();
    let waits = TestNode::inline(|_, _| Ok(Outcome::Suspend(Wake::Signal("go".into()))));
    flow.node("count", count(3, Duration::ZERO)).node("waits", waits.required(&["x"]).suspending());
    flow.stream("count.out", "waits.x");
    assert_eq!(super::bodies::run(&flow).await.expect_err("a flow receives no signals").code(), "flow.stage");
}
