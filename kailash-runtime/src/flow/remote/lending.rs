//! The ledger of a node as another process gets it: record after record, as fast as that reads them.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::{Error, Result};
use tokio::{
    io::AsyncWrite,
    sync::{Notify, watch},
    task::{JoinHandle, spawn_blocking},
};

use super::{
    said::{Position, Said},
    voice::Voice,
};
use crate::flow::durable::{Ledger, Place};

/// A ledger from which a node elsewhere takes.
pub(super) struct Lending {
    pub(super) ledger: Arc<Ledger>,
    /// The output whose items it takes.
    pub(super) output: usize,
    /// The node, as the ledger knows it.
    pub(super) reader: usize,
    /// Records that are being read.
    pub(super) reading: Option<JoinHandle<Result<Vec<Bytes>>>>,
}

impl Lending {
    /// Begins with a connection. Returns the next record, and how far the node is.
    ///
    /// # Errors
    /// Damage in the ledger.
    pub(super) fn begin(&self, position: Position) -> Result<(u64, Place)> {
        let (next, asked) = match position {
            Position::Ledger { next, done } => (next, done),
            Position::Memory { .. } => (0, Place::default()),
        };
        let done = self.ledger.resume(self.output, asked)?;
        let has_copies = asked.of == done.of && (done.record..=self.ledger.next()).contains(&next);
        Ok((if has_copies { next } else { done.record }, done))
    }

    /// Waits until nothing is being read any more, as it may be when a connection broke: the ledger can only be opened again then.
    pub(super) async fn close(&mut self) {
        if let Some(reading) = &mut self.reading {
            // Nobody wants it any more.
            drop(reading.await);
            self.reading = None;
        }
    }

    /// Sends records from `next` on until the connection breaks. `done` tells how far the node is.
    ///
    /// # Errors
    /// Why that ended.
    pub(super) async fn send(
        &mut self,
        voice: &mut Voice<impl AsyncWrite + Unpin>,
        done: &mut watch::Receiver<Place>,
        bell: &Notify,
        mut next: u64,
    ) -> Result<()> {
        let mut has_ended = false;
        loop {
            // Made before the look, so that no ring is missed.
            let rings = bell.notified();
            self.ledger.done(self.reader, *done.borrow_and_update());
            if next < self.ledger.next() {
                self.close().await;
                let ledger = Arc::clone(&self.ledger);
                let read = self.reading.insert(spawn_blocking(move || ledger.records(next))).await;
                self.reading = None;
                let records =
                    read.map_err(|error| Error::internal(format!("reading a ledger: {error}")))??;
                let lengths = records.iter().map(|record| u32::try_from(record.len()).unwrap_or(u32::MAX));
                voice.say(&Said::Records { lengths: lengths.collect() }, &records).await?;
                next += records.len() as u64;
                continue;
            }
            if !has_ended && self.ledger.has_ended_at(next) {
                has_ended = true;
                voice.say(&Said::End, &[]).await?;
            }
            voice.wait(rings).await?;
        }
    }
}
