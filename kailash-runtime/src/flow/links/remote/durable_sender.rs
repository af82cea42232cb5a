//! The sending side of a remote durable link: it streams ledger records as fast as the peer reads them.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::{Error, Result};
use tokio::{
    io::AsyncWrite,
    sync::{Notify, watch},
    task::{JoinHandle, spawn_blocking},
};

use super::{
    link_writer::LinkWriter,
    protocol::{LinkMessage, ResumePosition},
};
use crate::flow::{
    links::lag::SendPosition,
    storage::durable::{Ledger, LedgerOffset, RecordId},
};

/// Sends the records of a ledger to a remote node.
pub(super) struct DurableLinkSender {
    pub(super) ledger: Arc<Ledger>,
    /// The output that the remote node consumes.
    pub(super) output: usize,
    /// The reader number of the remote node in the ledger.
    pub(super) reader: usize,
    /// The read in progress.
    pub(super) reading: Option<JoinHandle<Result<Vec<Bytes>>>>,
}

impl DurableLinkSender {
    /// Starts a session at the client's `position`. Returns the next record to send and the client's committed offset.
    ///
    /// # Errors
    /// As [`Ledger::resume_offset`].
    pub(super) fn resume(
        &self,
        position: ResumePosition,
        last: Option<RecordId>,
    ) -> Result<(u64, LedgerOffset)> {
        let (next, requested) = match position {
            ResumePosition::Ledger { next, committed } => (next, committed),
            ResumePosition::Memory { .. } => (0, LedgerOffset::default()),
        };
        let committed = self.ledger.resume_offset(self.output, requested, last)?;
        let has_replica = requested == committed
            && (committed.record..=self.ledger.next_record()).contains(&next)
            && self.ledger.has_written(last)?;
        Ok((if has_replica { next } else { committed.record }, committed))
    }

    /// Waits for a read that a broken connection left in progress. The ledger cannot be reopened before that ends.
    pub(super) async fn close(&mut self) {
        if let Some(reading) = &mut self.reading {
            // The result is no longer needed.
            drop(reading.await);
            self.reading = None;
        }
    }

    /// Sends records from `next` on until the connection breaks. `committed` reports the offset of the remote node.
    ///
    /// # Errors
    /// The error that ended the session.
    pub(super) async fn send(
        &mut self,
        writer: &mut LinkWriter<impl AsyncWrite + Unpin>,
        committed: &mut watch::Receiver<LedgerOffset>,
        wakeup: &Notify,
        mut next: u64,
    ) -> Result<()> {
        let mut has_ended = false;
        loop {
            // Register before checking, so that no notification is lost.
            let notified = wakeup.notified();
            self.ledger.commit_remote_reader(self.reader, *committed.borrow_and_update());
            writer.beat(|| SendPosition { sent: next, end: self.ledger.index().end_for_remote() }).await?;

            if next < self.ledger.next_record() {
                self.close().await;
                let ledger = Arc::clone(&self.ledger);
                let read = self.reading.insert(spawn_blocking(move || ledger.read_records(next))).await;
                self.reading = None;
                let records =
                    read.map_err(|error| Error::internal(format!("cannot read a ledger: {error}")))??;
                let lengths = records.iter().map(|record| u32::try_from(record.len()).unwrap_or(u32::MAX));
                writer.send(&LinkMessage::Records { lengths: lengths.collect() }, &records).await?;
                next += records.len() as u64;
                continue;
            }
            if !has_ended && self.ledger.has_ended_at(next) {
                has_ended = true;
                writer.send(&LinkMessage::End, &[]).await?;
            }
            writer.wait(notified).await;
        }
    }
}
