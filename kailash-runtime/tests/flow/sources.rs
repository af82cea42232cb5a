//! Items that a source cannot read.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    exec::{FlowOptions, OnError},
    node::{Context, Emit, Inputs, Progress, Source},
    value,
};
use kailash_runtime::testing::{TestNode, TestWorkflow};

use super::bodies::{ItemLog, record_items, run, start};

/// Emits 1 and 3, and fails to read the item between them.
struct GarbledSource;

#[async_trait]
impl Source for GarbledSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        out.emit(0, vec![1.into()]).await?;
        out.leave_out("two".into(), Error::invalid("test.garbled", "no number")).await?;
        out.emit(0, vec![3.into()]).await?;
        Ok(Progress::End)
    }
}

fn garbled(on_error: OnError, seen: &ItemLog) -> TestWorkflow {
    let source = TestNode::source(|_: Inputs, _: &Context| Ok(Box::new(GarbledSource) as Box<dyn Source>));
    let mut flow = TestWorkflow::new();
    flow.node("in", source.flow(FlowOptions { on_error, ..FlowOptions::default() }))
        .node("see", record_items(seen, Duration::ZERO))
        .stream("in.out", "see.items");
    flow
}

#[tokio::test]
async fn an_unreadable_item_is_counted_and_blocks_no_other() {
    let seen = ItemLog::default();
    let started = start(&garbled(OnError::Continue, &seen));
    let control = started.control();
    started.wait().await.expect("it runs");
    let source = &control.stats()[0];
    assert_eq!((seen.numbers(), source.failed), (vec![1, 3], 1));
    assert_eq!(source.error.as_ref().map(Error::code), Some("test.garbled"));
}

#[tokio::test]
async fn unreadable_item_goes_to_the_error_output_or_stops_the_flow() {
    let seen = ItemLog::default();
    let failed = ItemLog::default();
    let mut flow = garbled(OnError::Output, &seen);
    flow.node("failed", record_items(&failed, Duration::ZERO)).stream("in.error", "failed.items");
    run(&flow).await.expect("it runs");
    let reported: Vec<_> = failed.items().into_iter().map(|item| item.value).collect();
    assert_eq!(
        reported,
        [value!({"code": "test.garbled", "message": "no number", "node": "in", "item": "two"})]
    );
    assert_eq!(seen.numbers(), [1, 3]);
    let error = run(&garbled(OnError::Stop, &seen)).await.expect_err("it stops");
    assert_eq!(error.code(), "test.garbled");
}
