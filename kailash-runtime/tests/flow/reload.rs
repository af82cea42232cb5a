//! Reloading nodes with a new config while their flow runs.

use std::time::Duration;

use kailash_core::{
    exec::{FlowOptions, RetryPolicy},
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    FlowRuntime,
    testing::{TestNode, TestWorkflow},
};
use kailash_test_support::wait::Wait;

use super::{
    bodies::{ItemLog, count, record_items},
    durable::{expected_sums, steps, sums},
};

const ITEM_COUNT: i64 = 3000;

/// Builds a flow in which a node adds `plus` to each number.
fn adding(seen: &ItemLog, plus: i64, replicas: u32) -> TestWorkflow {
    let mut flow = TestWorkflow::new();
    let options = FlowOptions { replicas: Some(replicas), ..FlowOptions::default() };
    flow.node("count", count(ITEM_COUNT, Duration::from_micros(100)))
        .node("add", TestNode::add().set("b", plus).flow(options))
        .node("see", record_items(seen, Duration::ZERO))
        .wire("count.out", "add.a")
        .stream("add.out", "see.items");
    flow
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reload_loses_no_items() {
    for replicas in [1, 3] {
        let seen = ItemLog::default();
        let flow = adding(&seen, 0, replicas);
        let runtime = FlowRuntime::new(flow.services());
        let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
        let control = started.control();
        for plus in [10_000, 20_000] {
            let before = seen.numbers().len();
            Wait::new("more items").every_ms(1).until(async || seen.numbers().len() >= before + 100).await;
            let changed = adding(&seen, plus, replicas);
            let runtime = FlowRuntime::new(changed.services());
            let reloaded = runtime.reload(&control, &changed.workflow(), &Params::new()).await;
            assert!(reloaded.expect("the workflow is valid"));
        }
        let changed = adding(&seen, 0, replicas + 1);
        let reloaded = runtime.reload(&control, &changed.workflow(), &Params::new()).await;
        assert!(!reloaded.expect("the workflow is valid"), "another replica count changes the links");
        started.wait().await.expect("it ends");
        let mut numbers = seen.numbers();
        assert_eq!([0, 1, 2].map(|part| numbers.iter().any(|number| number / 10_000 == part)), [true; 3]);
        numbers.iter_mut().for_each(|number| *number %= 10_000);
        numbers.sort_unstable();
        assert_eq!(numbers, (1..=ITEM_COUNT).collect::<Vec<_>>());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reload_preserves_the_saved_state() {
    let summing = |delay_ms| {
        let mut flow = TestWorkflow::new();
        let retry = RetryPolicy { delay_ms, ..RetryPolicy::default() };
        flow.node("steps", steps(20_000)).node("sums", sums(-1).retry(retry));
        flow.builder.connect("steps.out", "sums.items").link(Qos::Durable);
        flow
    };
    let folder = tempfile::tempdir().expect("a folder");
    let flow = summing(1);
    let runtime = FlowRuntime::new(flow.services()).in_folder(folder.path());
    let started = runtime.start(&flow.workflow(), &Params::new()).expect("it starts");
    let control = started.control();
    for delay_ms in 2..6 {
        let before = control.stats()[1].taken;
        Wait::new("another item").every_ms(1).until(async || control.stats()[1].taken != before).await;
        let changed = summing(delay_ms);
        let reloaded = runtime.reload(&control, &changed.workflow(), &Params::new()).await;
        assert!(reloaded.expect("the workflow is valid"));
    }
    let results = started.wait().await.expect("it ends");
    assert_eq!(results.get("sums").and_then(|sums| sums.get("out")), Some(&expected_sums(20_000)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_unsaved_state_is_not_reloaded() {
    let seen = ItemLog::default();
    let slow = Duration::from_millis(1);
    let flow = |delay_ms| {
        let mut flow = TestWorkflow::new();
        let retry = RetryPolicy { delay_ms, ..RetryPolicy::default() };
        // Sums without a ledger, and numbers that wait for a join.
        flow.node("count", count(500, slow))
            .node("sums", sums(-1).retry(retry.clone()))
            .node("pass", TestNode::pass())
            .node("see", record_items(&seen, Duration::ZERO));
        flow.stream("count.out", "sums.items").stream("sums.out", "see.items").wire("count.out", "pass.x");
        flow.node("add", TestNode::add().retry(retry)).wire("pass.out", "add.a").wire("count.out", "add.b");
        flow
    };
    let first = flow(1);
    let runtime = FlowRuntime::new(first.services());
    let started = runtime.start(&first.workflow(), &Params::new()).expect("it starts");
    Wait::new("the first items").every_ms(1).until(async || seen.numbers().len() >= 100).await;
    let reloaded = runtime.reload(&started.control(), &flow(2).workflow(), &Params::new()).await;
    assert!(!reloaded.expect("the workflow is valid"));
    let results = started.wait().await.expect("it ends");
    assert_eq!(results.get("sums").and_then(|sums| sums.get("out")), Some(&expected_sums(500)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flow_restarts_after_its_reloaded_source_has_ended() {
    let folder = tempfile::tempdir().expect("a folder");
    let seen = ItemLog::default();
    let flow = |delay_ms, time| {
        let mut flow = TestWorkflow::new();
        let retry = RetryPolicy { delay_ms, ..RetryPolicy::default() };
        flow.node("steps", steps(2000).retry(retry))
            .node("sums", sums(-1))
            .node("see", record_items(&seen, time));
        flow.builder.connect("steps.out", "sums.items").link(Qos::Durable);
        flow.builder.connect("sums.out", "see.items").link(Link { qos: Qos::Reliable, capacity: Some(1) });
        flow
    };
    let slow = Duration::from_millis(20);
    let first = flow(1, slow);
    let runtime = FlowRuntime::new(first.services()).in_folder(folder.path());
    let started = runtime.start(&first.workflow(), &Params::new()).expect("it starts");
    let control = started.control();
    Wait::new("the source emits").every_ms(1).until(async || control.stats()[0].given > 0).await;
    let reloaded = runtime.reload(&control, &flow(2, slow).workflow(), &Params::new()).await;
    assert!(reloaded.expect("the workflow is valid"));
    Wait::new("the source ends").every_ms(1).until(async || control.stats()[0].ended).await;
    control.cancel();
    started.wait().await.expect_err("it was cancelled with items in flight");
    let restarted = flow(2, Duration::ZERO);
    let runtime = FlowRuntime::new(restarted.services()).in_folder(folder.path());
    let restarted = runtime.start(&restarted.workflow(), &Params::new()).expect("it starts again");
    restarted.wait().await.expect("it ends");
    assert_eq!(seen.numbers().last(), Some(&2000));
}
