//! Sends the items of one pipeline node to its outgoing links and collects them into lists where needed.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    columns::Columns,
    exec::RetryPolicy,
    node::{Context, Emit, Item, Outputs},
};
use tokio::sync::mpsc::Sender;

use super::{jitter, stream_warnings::CollectedSize};
use crate::schedule::too_many_outputs_error;

/// The error code of a node whose neighbour has stopped. That one reports the actual cause.
pub(super) const LINK_CLOSED: &str = "link.closed";

/// A batch on a link, as rows or as columns.
#[derive(Clone)]
pub(super) enum LinkBatch {
    Items(Vec<Item>),
    Columns(Columns),
}

/// A batch with its target input.
pub(super) type LinkDelivery = (usize, LinkBatch);

/// Marks its pipeline as broken if it is dropped before its node has completed.
pub(super) struct BreakGuard {
    is_broken: Arc<AtomicBool>,
    has_completed: bool,
}

impl BreakGuard {
    pub(super) fn new(is_broken: &Arc<AtomicBool>) -> Self {
        Self { is_broken: Arc::clone(is_broken), has_completed: false }
    }
}

impl Drop for BreakGuard {
    fn drop(&mut self) {
        self.is_broken.fetch_or(!self.has_completed, Ordering::Release);
    }
}

/// The output side of one pipeline node.
pub(super) struct PipelineEmitter {
    /// The first field, so that it is dropped before the links close.
    pub(super) guard: BreakGuard,
    /// The outgoing links: (output, target input, sender).
    pub(super) links: Vec<(usize, usize, Sender<LinkDelivery>)>,
    /// For each output, the items so far, if they are collected into a list.
    pub(super) collected: Vec<Option<Vec<Value>>>,
    pub(super) size: CollectedSize,
    /// The node's policy for a failed item, and its context.
    pub(super) retry: Option<(RetryPolicy, Context)>,
}

impl PipelineEmitter {
    /// Returns the outputs of the node: its values in `whole`, or the collected items for outputs without one.
    pub(super) fn into_outputs(mut self, mut whole: Outputs) -> Result<Outputs> {
        if whole.len() > self.collected.len() {
            return Err(too_many_outputs_error(whole.len(), self.collected.len()));
        }
        self.guard.has_completed = true;
        let outputs = self.collected.into_iter().enumerate();
        Ok(outputs.map(|(port, items)| whole.take(port).or_else(|| items.map(Value::list))).collect())
    }

    /// Checks that the node's stream has ended because its producers have completed. Links also close when a producer
    /// fails or is cancelled, and a writer must not then replace its file with a part of the items.
    pub(super) fn check_stream_is_whole(&self) -> Result<()> {
        if self.guard.is_broken.load(Ordering::Acquire) { Err(link_closed_error()) } else { Ok(()) }
    }

    async fn send(&mut self, port: usize, batch: LinkBatch) -> Result<()> {
        if let Some(Some(collected)) = self.collected.get_mut(port) {
            let previous_len = collected.len();
            match &batch {
                LinkBatch::Items(items) => collected.extend(items.iter().map(|item| item.value.clone())),
                LinkBatch::Columns(columns) => columns.shared_rows(collected),
            }
            self.size.add(&collected[previous_len..])?;
        }
        let Some(last) = self.links.iter().rposition(|(output, ..)| *output == port) else { return Ok(()) };
        for index in 0..last {
            if self.links[index].0 == port {
                self.deliver(index, batch.clone()).await?;
            }
        }
        self.deliver(last, batch).await
    }

    async fn deliver(&self, index: usize, batch: LinkBatch) -> Result<()> {
        let (_, input, link) = &self.links[index];
        link.send((*input, batch)).await.map_err(|_| link_closed_error())
    }
}

fn link_closed_error() -> Error {
    Error::new(ErrorKind::Cancelled, LINK_CLOSED, "another node of the stream has stopped")
        .with_retry(Retry::Never)
}

#[async_trait]
impl Emit for PipelineEmitter {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        if items.is_empty() { Ok(()) } else { self.send(port, LinkBatch::Items(items)).await }
    }

    async fn leave_out(&mut self, item: Item, mut error: Error) -> Result<()> {
        // The item has used up its attempts, and repeating the node would repeat all items before it.
        if self.retries_items() {
            error = error.with_retry(Retry::Never);
        }
        if error.item().is_none() && !item.value.is_null() {
            error = error.with_item(&item.value);
        }
        Err(error)
    }

    fn retries_items(&self) -> bool {
        self.retry.is_some()
    }

    async fn wait_to_retry(&mut self, attempt: u32, error: &Error) -> Result<bool> {
        let Some((policy, cx)) = &self.retry else { return Ok(false) };
        let Some(delay) = policy.next_delay(attempt, error, jitter(cx.unit().run, cx.key(), attempt)) else {
            return Ok(false);
        };

        tokio::time::sleep(delay).await;
        Ok(true)
    }

    fn carries_columns(&self) -> bool {
        true
    }

    async fn emit_columns(&mut self, port: usize, columns: Columns) -> Result<()> {
        if columns.is_empty() { Ok(()) } else { self.send(port, LinkBatch::Columns(columns)).await }
    }
}
