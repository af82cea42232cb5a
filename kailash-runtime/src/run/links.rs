//! The links that leave one node of a pipeline, and the lists that its items are collected into.

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    columns::Columns,
    node::{Emit, Item, Outputs},
};
use tokio::sync::mpsc::Sender;

use super::stream_warnings::CollectedSize;
use crate::schedule::too_many;

/// Why a producer stops when its consumer is gone; the consumer knows the real reason.
pub(super) const LINK_CLOSED: &str = "link.closed";

/// The two forms of what a link carries.
#[derive(Clone)]
pub(super) enum Batch {
    Items(Vec<Item>),
    Columns(Columns),
}

/// A batch with the input that it is for.
pub(super) type Delivery = (usize, Batch);

/// What leaves one node.
pub(super) struct Links {
    /// The links: (output, input there, link).
    pub(super) links: Vec<(usize, usize, Sender<Delivery>)>,
    /// For each output the items so far, if they are collected into a list.
    pub(super) collected: Vec<Option<Vec<Value>>>,
    pub(super) size: CollectedSize,
}

impl Links {
    /// The outputs of the node, whose whole values are `whole`. Where it gave none the collected items are the value.
    pub(super) fn outputs(self, mut whole: Outputs) -> Result<Outputs> {
        if whole.len() > self.collected.len() {
            return Err(too_many(whole.len(), self.collected.len()));
        }
        let outputs = self.collected.into_iter().enumerate();
        Ok(outputs.map(|(port, items)| whole.take(port).or_else(|| items.map(Value::list))).collect())
    }

    async fn send(&mut self, port: usize, batch: Batch) -> Result<()> {
        if let Some(Some(collected)) = self.collected.get_mut(port) {
            let known = collected.len();
            match &batch {
                Batch::Items(items) => collected.extend(items.iter().map(|item| item.value.clone())),
                Batch::Columns(columns) => columns.shared_rows(collected),
            }
            self.size.add(&collected[known..])?;
        }
        let Some(last) = self.links.iter().rposition(|(output, ..)| *output == port) else { return Ok(()) };
        for at in 0..last {
            if self.links[at].0 == port {
                self.deliver(at, batch.clone()).await?;
            }
        }
        self.deliver(last, batch).await
    }

    async fn deliver(&self, at: usize, batch: Batch) -> Result<()> {
        let (_, input, link) = &self.links[at];
        link.send((*input, batch)).await.map_err(|_| {
            Error::new(ErrorKind::Cancelled, LINK_CLOSED, "the node behind the link has stopped")
                .with_retry(Retry::Never)
        })
    }
}

#[async_trait]
impl Emit for Links {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        if items.is_empty() { Ok(()) } else { self.send(port, Batch::Items(items)).await }
    }

    fn carries_columns(&self) -> bool {
        true
    }

    async fn emit_columns(&mut self, port: usize, columns: Columns) -> Result<()> {
        if columns.is_empty() { Ok(()) } else { self.send(port, Batch::Columns(columns)).await }
    }
}
