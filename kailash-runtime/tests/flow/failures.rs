//! A failed item is retried, or dropped and counted, while the rest of the flow continues.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result,
    exec::{FailurePolicy, RetryPolicy},
    node::{Backpressure, Context, Emit, Inputs, Item, Outputs, Progress, Source, Stage},
};
use kailash_runtime::testing::{TestNode, TestWorkflow, one};

use super::bodies::{ItemLog, count, record_items, run, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_items_are_dropped_and_counted() {
    let seen = ItemLog::default();
    let failing = |inputs: Inputs, _: &Context| match inputs.int(0)?.unwrap_or(0) {
        n if n % 10 == 0 => Err(Error::node("test.ten", "it does not like tens")),
        n if n % 10 == 5 => panic!("nor fives"),
        n => one(n),
    };
    let mut flow = TestWorkflow::new();
    flow.node("count", count(100, Duration::ZERO))
        .node("picky", TestNode::inline(failing).required(&["x"]))
        .node("see", record_items(&seen, Duration::ZERO))
        .wire("count.out", "picky.x")
        .stream("picky.out", "see.items");
    let started = start(&flow);
    let control = started.control();
    started.wait().await.expect("it runs");
    assert_eq!(seen.numbers().len(), 80);
    let failing = &control.stats()[1];
    assert_eq!((failing.taken, failing.failed, failing.given), (100, 20, 80));
    assert_eq!(failing.error.as_ref().map(Error::code), Some("test.ten"));
    flow.builder.on_failure(FailurePolicy::FailFast);
    let error = run(&flow).await.expect_err("it ends with the first failure");
    assert_eq!((error.code(), error.place()), ("node.panic", Some("node `picky`")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transient_error_is_retried_with_the_same_idempotency_key() {
    let seen = ItemLog::default();
    let keys = Arc::new(Mutex::new(BTreeSet::new()));
    let calls = AtomicUsize::new(0);
    let recorded = Arc::clone(&keys);
    let flaky = move |inputs: Inputs, cx: &Context| {
        recorded.lock().expect("no panic").insert(cx.idempotency_key());
        // Every third call fails with a transient error.
        match calls.fetch_add(1, Ordering::SeqCst) % 3 {
            0 => Err(Error::new(ErrorKind::Unavailable, "test.away", "connection refused")),
            _ => one(inputs.int(0)?.unwrap_or(0)),
        }
    };
    let mut flow = TestWorkflow::new();
    flow.node("count", count(10, Duration::ZERO))
        .node("away", TestNode::inline(flaky).required(&["x"]))
        .node("see", record_items(&seen, Duration::ZERO))
        .wire("count.out", "away.x")
        .stream("away.out", "see.items");
    run(&flow).await.expect("it runs");
    assert_eq!(seen.numbers(), (1..=10).collect::<Vec<_>>());
    assert_eq!(keys.lock().expect("no panic").len(), 10, "one key for each item");
}

#[tokio::test]
async fn retry_policy_of_the_node_limits_the_attempts() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let never = move |_: Inputs, _: &Context| {
        counted.fetch_add(1, Ordering::SeqCst);
        Err(Error::node("test.never", "no"))
    };
    let retry = RetryPolicy { max_attempts: 4, delay_ms: 1, ..RetryPolicy::default() };
    let mut flow = TestWorkflow::new();
    flow.node("count", count(3, Duration::ZERO))
        .node("never", TestNode::inline(never).required(&["x"]).retry(retry))
        .wire("count.out", "never.x");
    run(&flow).await.expect("it runs");
    assert_eq!(calls.load(Ordering::SeqCst), 12);
}

/// Emits a number on every third pull. The other pulls fail or panic.
struct FlakySource(Arc<AtomicUsize>);

#[async_trait]
impl Source for FlakySource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let next = self.0.fetch_add(1, Ordering::SeqCst);
        match next {
            9.. => return Ok(Progress::End),
            _ if next % 3 == 1 => return Err(Error::node("test.shaky", "the cable is loose")),
            _ if next % 3 == 2 => panic!("and the driver old"),
            _ => {}
        }
        out.emit(0, vec![i64::try_from(next).expect("a small number").into()]).await?;
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

#[tokio::test]
async fn failed_source_is_reopened_unless_the_error_is_permanent() {
    let seen = ItemLog::default();
    let pulls = Arc::new(AtomicUsize::new(0));
    let source = TestNode::source(move |_: Inputs, _: &Context| {
        Ok(Box::new(FlakySource(Arc::clone(&pulls))) as Box<dyn Source>)
    });
    let mut flow = TestWorkflow::new();
    flow.node("shaky", source)
        .node("see", record_items(&seen, Duration::ZERO))
        .stream("shaky.out", "see.items");
    run(&flow).await.expect("it runs");
    assert_eq!(seen.numbers(), [0, 3, 6]);
    let misconfigured = TestNode::source(|_: Inputs, _: &Context| -> Result<Box<dyn Source>> {
        Err(Error::invalid("test.address", "no such address"))
    });
    let mut flow = TestWorkflow::new();
    flow.node("wrong", misconfigured)
        .node("count", count(i64::MAX, Duration::from_millis(1)))
        .node("see", record_items(&seen, Duration::ZERO))
        .stream("wrong.out", "see.items")
        .stream("count.out", "see.items");
    assert_eq!(run(&flow).await.expect_err("the error is permanent").code(), "test.address");
}

/// Sums its items and fails on the number 5.
struct SumStage(i64);

#[async_trait]
impl Stage for SumStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        for number in Item::values(items).iter().filter_map(|value| value.as_i64()) {
            if number == 5 {
                return Err(Error::node("test.five", "a five"));
            }
            self.0 += number;
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::one(self.0))
    }
}

#[tokio::test]
async fn flow_fails_if_reopening_would_lose_state_or_repeat_items() {
    let sum = || TestNode::stage(|_: Inputs, _: &Context| Ok(Box::new(SumStage(0)) as Box<dyn Stage>));
    let mut flow = TestWorkflow::new();
    flow.node("count", count(9, Duration::ZERO)).node("sum", sum()).stream("count.out", "sum.items");
    assert_eq!(run(&flow).await.expect_err("its sum would be wrong").code(), "test.five");

    struct FileSource(i64);
    #[async_trait]
    impl Source for FileSource {
        async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
            self.0 += 1;
            if self.0 > 3 {
                return Err(Error::new(ErrorKind::Unavailable, "test.disk", "the disk is gone"));
            }
            out.emit(0, vec![self.0.into()]).await.map(|()| Progress::More)
        }
    }
    let file = TestNode::source(|_: Inputs, _: &Context| Ok(Box::new(FileSource(0)) as Box<dyn Source>));
    let seen = ItemLog::default();
    let mut flow = TestWorkflow::new();
    flow.node("file", file).node("see", record_items(&seen, Duration::ZERO)).stream("file.out", "see.items");
    assert_eq!(run(&flow).await.expect_err("reopening would repeat its items").code(), "test.disk");
    assert!(seen.numbers().len() <= 3);
}

#[tokio::test]
async fn panic_in_a_future_drops_only_its_item_and_results_are_emitted_immediately() {
    let seen = ItemLog::default();
    let shared = seen.clone();
    let slow = move |inputs: Inputs, _: Context| {
        let seen = shared.clone();
        async move {
            let number = inputs.int(0)?.unwrap_or(0);
            assert!(number != 2, "no twos");
            // The previous result must arrive before this call returns.
            while number == 4 && !seen.numbers().contains(&3) {
                tokio::task::yield_now().await;
            }
            one(number)
        }
    };
    let mut flow = TestWorkflow::new();
    flow.node("count", count(4, Duration::ZERO))
        .node("slow", TestNode::future(slow).required(&["x"]))
        .node("see", record_items(&seen, Duration::ZERO))
        .wire("count.out", "slow.x")
        .stream("slow.out", "see.items");
    run(&flow).await.expect("it runs");
    assert_eq!(seen.numbers(), [1, 3, 4]);
}
