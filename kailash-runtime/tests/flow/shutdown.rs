//! A flow ends when its sources end, when it is stopped, or when it is cancelled.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Registry, Result, Services,
    node::{Context, Inputs, Source},
};
use kailash_runtime::{
    FlowControl, System,
    testing::{TestNode, TestWorkflow, one},
};
use kailash_test_support::wait::wait_until;

use super::bodies::{ItemLog, count, record_items, run, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stop_drains_the_items_in_flight() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(i64::MAX, Duration::from_millis(1)))
        .node("see", record_items(&seen, Duration::from_millis(2)))
        .stream("count.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    wait_until("items queue up", || control.stats()[1].waiting >= 10).await;
    control.stop();
    started.wait().await.expect("it ends without an error");
    let emitted = control.stats()[0].given;
    assert_eq!(seen.numbers().len() as u64, emitted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancel_ends_a_flow_with_blocked_nodes() {
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(i64::MAX, Duration::ZERO))
        .node("think", TestNode::compute(|inputs, _| one(inputs.int(0)?.unwrap_or(0))).required(&["x"]))
        .node("see", record_items(&seen, Duration::from_secs(3600)))
        .wire("count.out", "think.x")
        .stream("think.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    while seen.numbers().is_empty() {
        tokio::task::yield_now().await;
    }
    control.cancel();
    let error = tokio::time::timeout(Duration::from_secs(10), started.wait()).await.expect("it ends");
    assert_eq!(error.expect_err("it was cancelled").kind(), ErrorKind::Cancelled);
}

/// A blocking sink. Its first call lasts until a batch is queued, and its second call cancels the flow.
#[derive(Default)]
struct CancellingSink {
    control: OnceLock<FlowControl>,
    calls: AtomicUsize,
}

impl CancellingSink {
    fn call(&self) {
        let control = self.control.wait();
        while self.calls.load(Relaxed) == 0 && control.stats()[1].waiting < 100 {
            std::thread::yield_now();
        }
        if self.calls.fetch_add(1, Relaxed) == 1 {
            control.cancel();
        }
    }

    /// Waits until `flow` has ended and returns the number of calls.
    async fn count_calls(&self, flow: kailash_runtime::Flow) -> usize {
        self.control.get_or_init(|| flow.control());
        assert_eq!(flow.wait().await.expect_err("it was cancelled").kind(), ErrorKind::Cancelled);
        self.calls.load(Relaxed)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_compute_node_skips_the_rest_of_its_batch() {
    let canceller = Arc::<CancellingSink>::default();
    let mut flow = TestWorkflow::new();
    let sink = Arc::clone(&canceller);
    let sink = TestNode::compute(move |_, _| {
        sink.call();
        one(0)
    });
    flow.node("count", count(i64::MAX, Duration::ZERO))
        .node("sink", sink.required(&["x"]))
        .wire("count.out", "sink.x");
    assert_eq!(canceller.count_calls(start(&flow)).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_function_skips_the_rest_of_its_batch() {
    let canceller = Arc::<CancellingSink>::default();
    let mut system = System::new("cancelled", Registry::new());
    let sink = Arc::clone(&canceller);
    let numbers = system.source("numbers", || 0_u64..);
    let sink = system.sink("sink", move |_: u64| sink.call());
    system.link(&numbers).to(&sink);
    assert_eq!(canceller.count_calls(system.start(Services::default()).expect("it starts")).await, 2);
}

#[tokio::test]
async fn final_outputs_of_a_stage_are_sent_over_their_links() {
    let total = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("count", count(7, Duration::ZERO))
        .node("counts", record_items(&ItemLog::default(), Duration::ZERO));
    flow.node("total", record_items(&total, Duration::ZERO));
    flow.stream("count.out", "counts.items").stream("counts.out", "total.items");
    run(&flow).await.expect("it runs");
    assert_eq!(total.numbers(), [7]);
}

#[tokio::test]
async fn unreachable_source_does_not_block_stop() {
    let unreachable = TestNode::source(|_: Inputs, _: &Context| -> Result<Box<dyn Source>> {
        Err(Error::new(ErrorKind::Unavailable, "test.away", "connection refused"))
    });
    let mut flow = TestWorkflow::new();
    flow.node("away", unreachable)
        .node("see", record_items(&ItemLog::default(), Duration::ZERO))
        .stream("away.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    while control.stats()[0].error.is_none() {
        tokio::task::yield_now().await;
    }
    control.stop();
    tokio::time::timeout(Duration::from_secs(10), started.wait())
        .await
        .expect("it ends")
        .expect("without an error");
}
