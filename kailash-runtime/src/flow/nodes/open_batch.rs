//! Makes a writer get the batch again that a crash has interrupted: before any other, alone, and with its `now()`.
//!
//! ```text
//! checkpoint: the links, the ends and the time of the batch──> write ──> checkpoint: the next position, without that entry
//! ```
//! A writer recognises the rows that a crash has left in its file only if they come again as they were. The first
//! checkpoint costs a sync, so a batch has it only if the writer has several links, reads the clock, or asks for it.

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    exec::Timestamp,
    from_value,
    node::{Emit, Item, StageState},
    to_value,
};
use serde::{Deserialize, Serialize};

use super::{node_task::catch_panic, outbox::Outbox, stage_loop::StageLoop};
use crate::flow::storage::durable::{CheckpointWriter, DurableLinkId, OPEN_BATCH_KEY};

#[derive(Serialize, Deserialize)]
struct OpenBatch {
    link: DurableLinkId,
    /// The number of items of that link up to the end of the batch.
    end: u64,
    /// The result of `now()`, in microseconds since 1970.
    time: Option<i64>,
    /// The links whose items follow in the batch, each with its end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    further: Vec<(DurableLinkId, u64)>,
}

impl OpenBatch {
    fn ends(&self) -> Vec<(DurableLinkId, u64)> {
        [(self.link.clone(), self.end)].into_iter().chain(self.further.iter().cloned()).collect()
    }
}

impl StageLoop<'_> {
    fn stored_batch(&mut self) -> Result<Option<OpenBatch>> {
        let stored = self.task.checkpoints.as_ref().and_then(|checkpoints| checkpoints.entry(OPEN_BATCH_KEY));
        let Some(stored) = stored else { return Ok(None) };
        Ok(Some(from_value(stored)?))
    }

    /// Returns the batch that the node has just received, unless it has not come by a durable link.
    fn received_batch(&mut self) -> Option<OpenBatch> {
        let time = Some(self.task.cx.logical_time().unix_micros());
        let mut ends = self.task.inbox.batch_ends().into_iter();
        let (link, end) = ends.next()?;
        Some(OpenBatch { link, end, time, further: ends.collect() })
    }

    /// Lets the other links wait until the batch that was open at the last checkpoint has come again.
    ///
    /// # Errors
    /// The stored entry is corrupt.
    pub(super) fn resume_open_batch(&mut self) -> Result<()> {
        if let Some(batch) = self.stored_batch()? {
            self.task.inbox.repeat(&batch.ends());
        }
        Ok(())
    }

    /// Fixes the time of the batch that the node has just received, and stores the batch if it might come again
    /// otherwise. Does not wait for the disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(super) fn open_batch(&mut self) -> Result<()> {
        let Some(mut batch) = self.received_batch() else { return Ok(()) };
        let has_rivals =
            self.task.inbox.durable_links().any(|link| !link.has_delivered() && !link.has_ended());
        if !has_rivals && batch.further.is_empty() && !self.plan.writes_time {
            return Ok(());
        }

        let interrupted = self.stored_batch()?.filter(|stored| stored.ends().ends_with(&batch.ends()));
        batch.time = interrupted.and_then(|interrupted| interrupted.time).or(batch.time);
        self.task.cx.fix_logical_time(batch.time.map(Timestamp::from_unix_micros));

        let Some(checkpoints) = &mut self.task.checkpoints else { return Ok(()) };
        checkpoints.commit_entry(&OPEN_BATCH_KEY.into(), Some(to_value(&batch)?))
    }

    /// Lets the stage process `items`. A writer may store its batch meanwhile.
    pub(super) async fn process_in(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        let batch = if self.plan.writes_files { self.received_batch() } else { None };
        match self.task.checkpoints.as_mut().filter(|_| self.plan.writes_files) {
            Some(checkpoints) => {
                let mut out = WriterOutput { outbox: &mut self.task.outbox, checkpoints, batch };
                catch_panic(self.stage.process(port, items, &self.task.cx, &mut out)).await
            }
            None => catch_panic(self.stage.process(port, items, &self.task.cx, &mut self.task.outbox)).await,
        }
    }

    /// Removes the entry of the batch with the checkpoint that passes its last item.
    pub(super) fn close_batch(&mut self) {
        self.task.cx.fix_logical_time(None);
        if let Some(checkpoints) = &mut self.task.checkpoints
            && !self.task.inbox.durable_links().any(|link| link.is_repeating())
        {
            checkpoints.remove_entry(OPEN_BATCH_KEY);
        }
    }
}

/// The outbox of a writer, which can also store its state within a batch.
struct WriterOutput<'t> {
    outbox: &'t mut Outbox,
    checkpoints: &'t mut CheckpointWriter,
    batch: Option<OpenBatch>,
}

#[async_trait]
impl Emit for WriterOutput<'_> {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.outbox.emit(port, items).await
    }

    async fn leave_out(&mut self, item: Item, error: Error) -> Result<()> {
        self.outbox.leave_out(item, error).await
    }

    fn retries_items(&self) -> bool {
        self.outbox.retries_items()
    }

    async fn wait_to_retry(&mut self, attempt: u32, error: &Error) -> Result<bool> {
        self.outbox.wait_to_retry(attempt, error).await
    }

    fn commit(&mut self, state: &mut StageState) -> Result<()> {
        let mut entries = state.take_changes();
        if let Some(batch) = &self.batch {
            entries.push((OPEN_BATCH_KEY.into(), Some(to_value(batch)?)));
        }
        self.checkpoints.commit_entries(entries)
    }

    async fn flush(&mut self) -> Result<()> {
        self.checkpoints.flush().await
    }
}
