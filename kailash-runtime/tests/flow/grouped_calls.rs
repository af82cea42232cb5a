//! A stage that makes the calls of a body in groups keeps the rules of those calls.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result,
    exec::FailurePolicy,
    node::{
        Body, BoxFuture, CallInputs, CallOutputs, Context, Emit, Inputs, Item, Outcome, Outputs, RunAsync,
        Stage,
    },
};
use kailash_runtime::testing::{TestNode, TestWorkflow, one};

use super::bodies::{ItemLog, count, record_items, run, start};

/// A body that passes numbers on. Its stage fails at the first attempt at the number 3.
#[derive(Clone)]
struct Picky {
    error: Error,
    /// The numbers that its stage has attempted.
    attempts: Arc<Mutex<Vec<i64>>>,
    batch_sizes: Arc<Mutex<Vec<usize>>>,
}

impl Picky {
    fn new(kind: ErrorKind) -> Self {
        Self {
            error: Error::new(kind, "test.three", "not now"),
            attempts: Arc::default(),
            batch_sizes: Arc::default(),
        }
    }

    fn node(&self) -> TestNode {
        TestNode::from_body(Body::future_with(self.clone())).required(&["x"])
    }

    fn attempts(&self) -> Vec<i64> {
        self.attempts.lock().expect("no panic").clone()
    }

    /// Returns whether the attempt succeeds.
    fn attempt(&self, item: &Item) -> bool {
        let number = item.value.as_i64().expect("a number");
        let is_first = !self.attempts().contains(&number);
        self.attempts.lock().expect("no panic").push(number);
        number != 3 || !is_first
    }
}

impl RunAsync for Picky {
    fn run(&self, mut inputs: Inputs, _: Context) -> BoxFuture<'static, Result<Outcome>> {
        Box::pin(async move { one(inputs.value(0)?) })
    }

    fn as_stage(&self, _: CallInputs, _: CallOutputs) -> Option<Box<dyn Stage>> {
        Some(Box::new(self.clone()))
    }
}

#[async_trait]
impl Stage for Picky {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, out: &mut dyn Emit) -> Result<()> {
        self.batch_sizes.lock().expect("no panic").push(items.len());
        for item in items {
            if self.attempt(&item) || out.wait_to_retry(1, &self.error).await? && self.attempt(&item) {
                out.emit(0, vec![item]).await?;
            } else {
                out.leave_out(item, self.error.clone()).await?;
            }
        }
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    fn groups_calls(&self) -> bool {
        true
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

/// Returns a flow with links in memory, which sends five numbers through `node` to `seen`.
fn flow_through(node: TestNode, seen: &ItemLog) -> TestWorkflow {
    let mut flow = TestWorkflow::new();
    flow.node("count", count(5, Duration::ZERO))
        .node("picky", node)
        .node("see", record_items(seen, Duration::ZERO))
        .wire("count.out", "picky.x")
        .stream("picky.out", "see.items");
    flow
}

#[tokio::test]
async fn transient_error_is_retried_without_a_policy() {
    let picky = Picky::new(ErrorKind::Timeout);
    let seen = ItemLog::default();

    run(&flow_through(picky.node(), &seen)).await.expect("it runs");

    assert_eq!(picky.attempts(), [1, 2, 3, 3, 4, 5]);
    assert_eq!(seen.numbers(), [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn permanent_error_drops_its_item() {
    let picky = Picky::new(ErrorKind::Invalid);
    let seen = ItemLog::default();

    let flow = start(&flow_through(picky.node(), &seen));
    let control = flow.control();
    flow.wait().await.expect("it runs");

    assert_eq!(seen.numbers(), [1, 2, 4, 5]);
    assert_eq!(control.stats()[1].failed, 1);
}

#[tokio::test]
async fn failure_that_ends_the_flow_repeats_no_call() {
    let picky = Picky::new(ErrorKind::Invalid);
    let mut flow = flow_through(picky.node(), &ItemLog::default());
    flow.builder.on_failure(FailurePolicy::FailFast);

    let error = run(&flow).await.expect_err("it ends with the first failure");

    assert_eq!(error.code(), "test.three");
    assert_eq!(picky.attempts(), [1, 2, 3]);
}

#[tokio::test]
async fn first_batch_has_one_item_because_a_call_may_be_slow() {
    let picky = Picky::new(ErrorKind::Invalid);

    run(&flow_through(picky.node(), &ItemLog::default())).await.expect("it runs");

    assert_eq!(picky.batch_sizes.lock().expect("no panic")[0], 1);
}

#[tokio::test]
async fn node_with_a_timeout_is_called_for_each_item() {
    let picky = Picky::new(ErrorKind::Invalid);
    let seen = ItemLog::default();

    run(&flow_through(picky.node().timeout_ms(60_000), &seen)).await.expect("it runs");

    assert_eq!(picky.attempts(), [0; 0]);
    assert_eq!(seen.numbers(), [1, 2, 3, 4, 5]);
}
