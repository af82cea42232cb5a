//! The standby's side of a session: it stores the owner's records and acknowledges them.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use bytes::Bytes;
use kailash_core::{Error, Result};
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, split},
    sync::{Semaphore, mpsc, watch},
};

use super::{
    PartCopy,
    divergence::EpochSequence,
    fenced,
    protocol::{Adjustment, FORMAT, OwnerMessage, RecordsHeader, StandbyMessage, unexpected},
    read_chunk, write_chunk,
};
use crate::{
    flow::links::remote::{LinkTransport, split_records, when_woken},
    task::blocking,
};

/// The kibibytes that may wait for the disk. Beyond that, the session stops reading.
const MAX_UNWRITTEN_KIB: u32 = 16 << 10;

/// How long a refusal may take to reach the owner.
const REFUSAL_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// The end of each ledger on disk, or the error of a write.
type StoredEnds = Result<Vec<u64>>;

impl PartCopy {
    /// Stores the records that the owner of `epoch` streams over `transport`, until the connection ends or a later writer
    /// takes over. Returns the reason. The caller has checked that the peer owns that epoch.
    pub async fn follow(&self, epoch: u64, transport: Box<dyn LinkTransport>) -> Error {
        let (reader, mut writer) = split(transport);
        let mut reader = BufReader::new(reader);
        let Err(error) = async {
            let turn = self.take_turn(epoch).await?;
            tokio::select! {
                ended = self.run_session(&mut reader, &mut writer) => ended,
                () = when_woken(self.superseded(&turn)) => Err(fenced()),
            }
        }
        .await;
        if error.code() != "link.broken" {
            let refusal = StandbyMessage::Refused(error.code().into(), error.message().into());
            let refuse = async {
                write_chunk(&mut writer, &refusal, Vec::new(), None).await.ok()?;
                // Closing a socket with unread data resets it, and the owner might never read the refusal.
                tokio::io::copy(&mut reader, &mut tokio::io::sink()).await.ok()
            };
            drop(tokio::time::timeout(REFUSAL_TIMEOUT, refuse).await);
        }
        error
    }

    async fn run_session(
        &self,
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
    ) -> Result<std::convert::Infallible> {
        let ends = self.find_common_prefix(reader, writer).await?;
        let stored = Arc::new(watch::Sender::new(Ok(self.ends())));
        let (prepared_tx, prepared) = mpsc::unbounded_channel();
        tokio::select! {
            ended = when_woken(self.store_records(reader, &stored, prepared_tx)) => ended,
            ended = self.acknowledge(writer, stored.subscribe(), prepared, &ends) => ended,
            error = when_woken(self.disk_full()) => Err(error),
        }
    }

    fn ends(&self) -> Vec<u64> {
        self.0.ledgers.iter().map(|ledger| ledger.log.next()).collect()
    }

    /// Follows the owner's instructions until each ledger is a prefix of the owner's. Returns the owner's ends.
    async fn find_common_prefix(
        &self,
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
    ) -> Result<Vec<u64>> {
        loop {
            let files = Arc::clone(&self.0);
            let positions = blocking(move || {
                files
                    .ledgers
                    .iter()
                    .map(|ledger| ledger.log.position(ledger.released.load(Relaxed)))
                    .collect()
            });
            let message = StandbyMessage::Positions(FORMAT, positions.await?, self.is_complete());
            write_chunk(writer, &message, Vec::new(), None).await?;
            match read_chunk(reader).await?.0 {
                OwnerMessage::Begin(ends) if ends.len() == self.0.ledgers.len() => return Ok(ends),
                OwnerMessage::Rewind(adjustments) if adjustments.len() == self.0.ledgers.len() => {
                    for (number, adjustment) in adjustments.into_iter().enumerate() {
                        self.adjust(number, adjustment).await?;
                    }
                }
                _ => return Err(unexpected("no valid beginning")),
            }
        }
    }

    async fn adjust(&self, number: usize, adjustment: Adjustment) -> Result<()> {
        let files = Arc::clone(&self.0);
        let job = match adjustment {
            Adjustment::Keep => return Ok(()),
            Adjustment::Truncate { next, epoch } => {
                let next = next.min(blocking(move || files.ledgers[number].log.end_of_epoch(epoch)).await?);
                self.0.ledgers[number].log.truncate(next)?
            }
            Adjustment::Restart(next) => {
                // With nothing purged, the records before were never released, so the empty ledger is a whole state.
                if next > 0 {
                    self.set_complete(false).await?;
                }
                self.0.ledgers[number].log.restart(next)?
            }
        };
        let files = Arc::clone(&self.0);
        let adjusted = self.finish(job).await;
        let unload = move || {
            drop(files.ledgers[number].take_loaded());
            Ok(())
        };
        blocking(unload).await?;
        adjusted.map(drop)
    }

    async fn store_records(
        &self,
        reader: &mut (impl AsyncRead + Unpin),
        stored: &Arc<watch::Sender<StoredEnds>>,
        prepared: mpsc::UnboundedSender<Result<Bytes>>,
    ) -> Result<std::convert::Infallible> {
        let mut expected = self.ends();
        let mut purged = vec![0; self.0.ledgers.len()];
        let unwritten = Arc::new(Semaphore::new(MAX_UNWRITTEN_KIB as usize));
        // A damaged record or a full disk ends the session, so these tasks end with it.
        let mut preparations = tokio::task::JoinSet::new();
        loop {
            let (RecordsHeader(number, first, first_needed, released, lengths), body) =
                match read_chunk(reader).await? {
                    (OwnerMessage::Records(header), body) if expected.get(header.0) == Some(&header.1) => {
                        (header, body)
                    }
                    (OwnerMessage::Prepare(ranges), _) => {
                        let copy = self.clone();
                        let prepared = prepared.clone();
                        preparations.spawn(async move { prepared.send(copy.prepare(ranges).await).is_ok() });
                        continue;
                    }
                    _ => return Err(unexpected("records out of order")),
                };
            let kib = u32::try_from(body.len() >> 10).unwrap_or(u32::MAX).clamp(1, MAX_UNWRITTEN_KIB);
            let permit = Arc::clone(&unwritten).acquire_many_owned(kib).await;
            let ledger = &self.0.ledgers[number];
            let stored = Arc::clone(stored);
            let end = first + lengths.len() as u64;
            let on_written = move |written: Result<u64>| {
                stored.send_modify(|stored| match (written, stored.as_mut()) {
                    (Ok(_), Ok(ends)) => ends[number] = end,
                    (Err(error), Ok(_)) => *stored = Err(error),
                    (_, Err(_)) => {}
                });
                drop(permit);
            };
            ledger.log.append_with(split_records(&lengths, body)?, Box::new(on_written))?;
            expected[number] = end;
            ledger.released.fetch_max(released, Relaxed);
            ledger.expire_loaded();
            let first_retained = ledger.log.left_by_purge(first_needed);
            if first_retained > std::mem::replace(&mut purged[number], first_retained) {
                // If the log has failed, the next write reports it.
                drop(ledger.log.purge(first_retained));
            }
        }
    }

    /// Hashes `ranges` of the ledgers as they are on disk, and loads the state.
    async fn prepare(&self, ranges: Vec<(u64, u64)>) -> Result<Bytes> {
        let (hash, ()) = tokio::try_join!(self.hash(ranges), self.load_state())?;
        Ok(Bytes::copy_from_slice(hash.as_bytes()))
    }

    /// Hashes one range of records of each ledger.
    pub(super) async fn hash(&self, ranges: Vec<(u64, u64)>) -> Result<blake3::Hash> {
        let files = Arc::clone(&self.0);
        blocking(move || {
            let mut hasher = blake3::Hasher::new();
            files
                .ledgers
                .iter()
                .zip(ranges)
                .try_for_each(|(ledger, range)| ledger.hash(range, &mut hasher))?;
            Ok(hasher.finalize())
        })
        .await
    }

    /// Reports what is on disk. The copy is complete once its ledgers have reached `ends`.
    async fn acknowledge(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        mut stored: watch::Receiver<StoredEnds>,
        mut prepared: mpsc::UnboundedReceiver<Result<Bytes>>,
        ends: &[u64],
    ) -> Result<std::convert::Infallible> {
        if !self.is_complete() || self.is_restored() {
            stored.mark_changed();
        }
        loop {
            let message = tokio::select! {
                _ = stored.changed() => {
                    let stored = stored.borrow_and_update().clone()?;
                    if stored.iter().zip(ends).all(|(stored, end)| stored >= end) {
                        self.set_complete(true).await?;
                        self.finish_restore().await?;
                    }
                    StandbyMessage::Stored(stored, self.is_complete())
                }
                Some(hash) = prepared.recv() => StandbyMessage::Prepared(hash?),
            };
            write_chunk(writer, &message, Vec::new(), None).await?;
        }
    }
}
