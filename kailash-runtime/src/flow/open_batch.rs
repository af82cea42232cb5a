//! Makes a writer with several durable links get the batch first that a crash has interrupted.
//!
//! ```text
//! checkpoint: the link and the end of the batch ──> write ──> checkpoint: the next position, without that entry
//! ```
//! A writer recognises the rows that a crash has left in its file only if they come again before any others. One link
//! keeps its order by itself, but several take turns as their items happen to arrive.

use kailash_core::{Result, from_value, to_value};
use serde::{Deserialize, Serialize};

use super::{durable::DurableLinkId, node_task::NodeTask};

/// The state key of the batch that is being written.
pub(super) const OPEN_BATCH_KEY: &str = "\0open batch";

#[derive(Serialize, Deserialize)]
struct OpenBatch {
    link: DurableLinkId,
    /// The number of items of that link up to the end of the batch.
    end: u64,
}

impl NodeTask {
    /// Lets the other links wait until the batch that was open at the last checkpoint has come again.
    ///
    /// # Errors
    /// The stored entry is corrupt.
    pub(super) fn resume_open_batch(&mut self) -> Result<()> {
        let stored = self.checkpoints.as_ref().and_then(|checkpoints| checkpoints.entry(OPEN_BATCH_KEY));
        let Some(stored) = stored else { return Ok(()) };
        let batch: OpenBatch = from_value(stored)?;

        if let Some(link) = self.inbox.durable_links().find(|link| link.link_id == batch.link) {
            link.repeats_until = batch.end;
        }
        Ok(())
    }

    /// Stores where the batch comes from that the node has just received. Does not wait for the disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(super) fn open_batch(&mut self) -> Result<()> {
        let Some(checkpoints) = &mut self.checkpoints else { return Ok(()) };
        let has_rivals = self.inbox.durable_links().any(|link| !link.has_delivered() && !link.has_ended());
        if !has_rivals {
            return Ok(());
        }
        let Some(link) = self.inbox.durable_links().find(|link| link.has_delivered()) else { return Ok(()) };

        // The interrupted batch may come again in parts, and a further crash must not forget the rest.
        let batch = OpenBatch { link: link.link_id.clone(), end: link.consumed().max(link.repeats_until) };
        checkpoints.commit_entry(&OPEN_BATCH_KEY.into(), Some(to_value(&batch)?))
    }

    /// Removes that entry with the checkpoint that passes the last item of its batch.
    pub(super) fn close_batch(&mut self) {
        if let Some(checkpoints) = &mut self.checkpoints
            && !self.inbox.durable_links().any(|link| link.is_repeating())
        {
            checkpoints.remove_entry(OPEN_BATCH_KEY);
        }
    }
}
