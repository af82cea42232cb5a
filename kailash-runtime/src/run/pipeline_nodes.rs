//! Runs a source or a stage of a pipeline to its end.

use kailash_core::{
    Result, Value,
    node::{Context, Inputs, Item, Outputs, Progress, SourceFactory, Stage},
};
use tokio::sync::mpsc::Receiver;

use super::pipeline_links::{LinkBatch, LinkDelivery, PipelineEmitter};
use crate::plan::PipelineMember;

/// The number of a list's items in one batch.
const LIST_BATCH_ITEMS: usize = 1024;

/// The items of a whole value, with the input at which it has arrived.
type InputList = (usize, Vec<Value>);

/// Takes the whole values at the streaming inputs of `member`.
pub(super) fn take_lists(member: &PipelineMember, inputs: &mut Inputs) -> Vec<InputList> {
    let mut lists = Vec::new();
    for input in &member.lists {
        if let Some(value) = inputs.take(*input) {
            lists.push((*input, value.into_list().unwrap_or_else(|single| vec![single])));
        }
    }
    lists
}

pub(super) async fn run_source(
    factory: &dyn SourceFactory,
    inputs: Inputs,
    cx: &Context,
    emitter: &mut PipelineEmitter,
) -> Result<Outputs> {
    let mut source = factory.open(inputs, cx)?;
    while source.pull(cx, emitter).await? == Progress::More {
        cx.check()?;
    }
    source.finish(cx).await
}

/// Passes the items of `lists` through `stage`, and then those of its links.
pub(super) async fn run_stage(
    mut stage: Box<dyn Stage>,
    lists: Vec<InputList>,
    mut receiver: Receiver<LinkDelivery>,
    cx: &Context,
    emitter: &mut PipelineEmitter,
) -> Result<Outputs> {
    for (port, values) in lists {
        for batch in values.chunks(LIST_BATCH_ITEMS) {
            cx.check()?;
            stage.process(port, Item::all(batch.iter().cloned()), cx, emitter).await?;
        }
    }

    loop {
        let wait = stage.next_wake(cx);
        let delivery = tokio::select! {
            biased;
            () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => {
                stage.wake(cx, emitter).await?;
                continue;
            }
            delivery = receiver.recv() => delivery,
        };
        let Some((port, batch)) = delivery else { break };
        cx.check()?;
        match batch {
            LinkBatch::Items(items) => stage.process(port, items, cx, emitter).await?,
            LinkBatch::Columns(columns) => stage.process_columns(port, columns, cx, emitter).await?,
        }
    }

    emitter.check_stream_is_whole()?;
    stage.finish(cx, emitter).await
}
