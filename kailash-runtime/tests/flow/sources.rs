//! Items that a source cannot read.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    exec::{FlowOptions, OnError},
    node::{Context, Emit, Inputs, Progress, Source},
    value,
};
use kailash_runtime::testing::{Flow, Node};

use super::bodies::{Seen, run, see, start};

/// Emits 1 and 3, and cannot read what is between them.
struct Garbled;

#[async_trait]
impl Source for Garbled {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        out.emit(0, vec![1.into()]).await?;
        out.leave_out("two".into(), Error::invalid("test.garbled", "no number")).await?;
        out.emit(0, vec![3.into()]).await?;
        Ok(Progress::End)
    }
}

fn garbled(on_error: OnError, seen: &Seen) -> Flow {
    let source = Node::source(|_: Inputs, _: &Context| Ok(Box::new(Garbled) as Box<dyn Source>));
    let mut flow = Flow::new();
    flow.node("in", source.flow(FlowOptions { on_error, ..FlowOptions::default() }))
        .node("see", see(seen, Duration::ZERO))
        .stream("in.out", "see.items");
    flow
}

#[tokio::test]
async fn an_unreadable_item_is_counted_and_blocks_no_other() {
    let seen = Seen::default();
    let started = start(&garbled(OnError::Continue, &seen));
    let control = started.control();
    started.wait().await.expect("it runs");
    let source = &control.figures()[0];
    assert_eq!((seen.numbers(), source.failed), (vec![1, 3], 1));
    assert_eq!(source.error.as_ref().map(Error::code), Some("test.garbled"));
}

#[tokio::test]
async fn an_unreadable_item_leaves_the_error_output_or_stops_the_flow() {
    let (seen, failed) = (Seen::default(), Seen::default());
    let mut flow = garbled(OnError::Output, &seen);
    flow.node("failed", see(&failed, Duration::ZERO)).stream("in.error", "failed.items");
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
