//! The thread on which a compute node runs.

use std::{
    thread,
    time::{Duration, Instant},
};

use kailash_core::node::{Body, Context, Inputs};
use kailash_runtime::testing::{TestNode, TestWorkflow, one};

use super::bodies::{ItemLog, count, record_items, run};

/// Returns, for each number from 1 to `to`, whether `body` processed it on the executor. The numbers 101 to 110 are
/// slow.
async fn on_the_executor(to: i64, body: fn(Body) -> Body) -> Vec<bool> {
    let seen = ItemLog::default();
    let executor = thread::current().id();
    let compute = Body::compute(move |inputs: Inputs, _: &Context| {
        let number = inputs.int(0)?.unwrap_or(0);
        let started = Instant::now();
        while (101..=110).contains(&number) && started.elapsed() < Duration::from_millis(6) {}
        one(if thread::current().id() == executor { number } else { -number })
    });
    let mut flow = TestWorkflow::new();
    flow.node("count", count(to, Duration::ZERO))
        .node("compute", TestNode::from_body(body(compute)).required(&["x"]))
        .node("see", record_items(&seen, Duration::ZERO))
        .wire("count.out", "compute.x")
        .stream("compute.out", "see.items");
    run(&flow).await.expect("it runs");
    let numbers = seen.numbers();
    assert!(numbers.iter().map(|number| number.abs()).eq(1..=to), "every item, in order");
    numbers.iter().map(|number| *number > 0).collect()
}

#[tokio::test]
async fn a_bounded_node_has_a_thread_only_while_its_calls_are_slow() {
    let on_executor = on_the_executor(30_000, Body::bounded).await;
    assert!(on_executor[0], "it starts on the executor");
    assert!(!on_executor[101..110].contains(&true), "one slow call moves it");
    assert!(on_executor[110..].contains(&true), "it returns to the executor");
}

#[tokio::test]
async fn unbounded_compute_node_always_runs_on_a_thread() {
    assert!(!on_the_executor(100, |body| body).await.contains(&true));
}
