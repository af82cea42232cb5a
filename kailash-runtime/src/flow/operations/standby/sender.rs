//! [`Standby`]: the owner's side of the sessions with one standby.

use std::{
    convert::Infallible,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Result, Retry, locks::MutexExt};
use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, split},
    sync::{mpsc, oneshot},
};

use super::{
    PartCopy, TransferMeter,
    chunk::write_with_progress,
    divergence::adjustment,
    protocol::{Adjustment, FORMAT, OwnerMessage, RecordsHeader, StandbyMessage, refusal, unexpected},
    read_chunk, write_chunk,
};
use crate::{
    flow::{
        links::remote::{LinkTransport, when_woken},
        storage::{
            commit_gate::{CHUNK_BYTES, CommitGate, StandbyProgress},
            durable::read_records,
        },
    },
    task::blocking,
};

/// The interval at which a session checks that it makes progress.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// After how many checks without progress a session ends: one that holds the part up, and any other.
const MAX_STALLED_CHECKS: (u32, u32) = (4, 60);

/// A request to prepare for a takeover: the ranges to hash, and the receiver of the hash.
type PrepareRequest = (Vec<(u64, u64)>, oneshot::Sender<Bytes>);

/// One standby of a [`Primary`](super::Primary). Dropping it removes the standby, so the owner no longer waits for it.
pub struct Standby {
    copy: PartCopy,
    gate: Arc<CommitGate>,
    id: u64,
    meter: Mutex<Option<Arc<TransferMeter>>>,
    /// The current session, and the first record of each ledger that its standby had at the start.
    session: Mutex<Option<(mpsc::UnboundedSender<PrepareRequest>, Vec<u64>)>>,
    /// Counts the replies of all sessions, and the writes of their oldest unacknowledged chunks.
    activity: AtomicU64,
}

impl Standby {
    pub(super) fn new(copy: PartCopy, gate: Arc<CommitGate>, id: u64) -> Self {
        gate.lock().standbys.insert(id, StandbyProgress::default());
        Self {
            copy,
            gate,
            id,
            meter: Mutex::default(),
            session: Mutex::default(),
            activity: AtomicU64::new(0),
        }
    }

    /// Sets whether checkpoints are released only when this standby has them.
    pub fn set_awaited(&self, is_awaited: bool) {
        self.update(|progress| progress.is_awaited = is_awaited);
    }

    /// Sets the meter of the following records.
    pub fn set_meter(&self, meter: Option<Arc<TransferMeter>>) {
        *self.meter.locked() = meter;
    }

    /// Returns whether the standby is awaited, and has everything that was released.
    #[must_use]
    pub fn is_current(&self) -> bool {
        let state = self.gate.lock();
        let released = state.ledgers.iter().map(|ledger| ledger.released);
        let progress = &state.standbys[&self.id];
        progress.is_awaited && progress.has(released)
    }

    /// Returns the number of records that the standby has not stored.
    #[must_use]
    pub fn backlog(&self) -> u64 {
        let state = self.gate.lock();
        let stored = state.standbys[&self.id].stored.iter().copied().chain(std::iter::repeat(0));
        state.ledgers.iter().zip(stored).map(|(ledger, stored)| ledger.appended.saturating_sub(stored)).sum()
    }

    /// Waits until the standby has a complete copy with every record that exists now.
    pub async fn catch_up(&self) {
        let ends = self.gate.lock().ends();
        loop {
            // Register before checking, so that no notification is lost.
            let stored = self.gate.stored.notified();
            if self.gate.lock().standbys[&self.id].has(ends.iter().copied()) {
                return;
            }
            stored.await;
        }
    }

    /// Lets the standby catch up and load the state into memory. With `verify`, both hosts hash the records on their disks,
    /// and the hash is returned.
    ///
    /// # Errors
    /// Code `migration.hash` if the hashes differ; kind `Unavailable` if the session ends.
    pub async fn prepare(&self, verify: bool) -> Result<Option<String>> {
        let _hold = self.gate.hold_purges();
        self.catch_up().await;
        let ended = || refusal("link.broken", "the session with the standby has ended");
        let (requests, firsts) = self.session.locked().clone().ok_or_else(ended)?;
        let ranges: Vec<_> = {
            let state = self.gate.lock();
            let stored = state.standbys[&self.id].stored.iter().enumerate().filter(|_| verify);
            let range = |(number, stored): (usize, &u64)| {
                let on_both_disks = self.copy.0.ledgers[number].log.next().min(*stored);
                (state.ledgers[number].first_needed.max(firsts[number]), on_both_disks)
            };
            stored.map(range).collect()
        };
        let (reply, theirs) = oneshot::channel();
        requests.send((ranges.clone(), reply)).map_err(|_| ended())?;
        let (ours, theirs) = tokio::join!(self.copy.hash(ranges), theirs);
        let ours = ours?;
        let theirs = theirs.map_err(|_| ended())?;
        if ours != theirs[..] {
            let message = "the copy on the target has another content hash than the original";
            return Err(Error::new(ErrorKind::Conflict, "migration.hash", message).with_retry(Retry::Never));
        }
        Ok(verify.then(|| ours.to_hex().to_string()))
    }

    /// Streams records over `transport`, whose other end [follows](PartCopy::follow), until that fails. Returns the reason.
    /// Its code is `standby.ahead` if the standby has released records that this host lacks.
    pub async fn stream(&self, transport: Box<dyn LinkTransport>) -> Error {
        let (reader, mut writer) = split(transport);
        let mut reader = BufReader::new(reader);
        let _session = SessionGuard(self);
        let session = async {
            let (requests, next) = self.find_common_prefix(&mut reader, &mut writer).await?;
            let replies = Mutex::default();
            tokio::select! {
                // A refusal explains a failed write better than the write does.
                biased;
                ended = when_woken(self.receive_replies(&mut reader, &replies)) => ended,
                ended = when_woken(self.send_records(&mut writer, next, requests, &replies)) => ended,
            }
        };
        let Err(error) = tokio::select! {
            ended = session => ended,
            error = when_woken(self.stalled()) => Err(error),
        };
        error
    }

    fn update(&self, change: impl FnOnce(&mut StandbyProgress)) {
        self.gate.update(|state| change(state.standbys.entry(self.id).or_default()));
        self.gate.stored.notify_waiters();
    }

    /// Makes each ledger of the standby a prefix of the owner's. Returns the session's requests and the next records.
    async fn find_common_prefix(
        &self,
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
    ) -> Result<(mpsc::UnboundedReceiver<PrepareRequest>, Vec<u64>)> {
        let _hold = self.gate.hold_purges();
        // The standby may have to truncate, so what it has stored before must not release anything more.
        self.update(|progress| (progress.stored, progress.is_complete) = (Vec::new(), false));
        loop {
            let (positions, is_complete) = match self.read_reply(reader).await? {
                StandbyMessage::Positions(format, positions, is_complete) => {
                    FORMAT.check_message(format)?;
                    (positions, is_complete)
                }
                _ => return Err(unexpected("no positions")),
            };
            let (ends, needed): (Vec<_>, Vec<_>) =
                self.gate.lock().ledgers.iter().map(|ledger| (ledger.appended, ledger.first_needed)).unzip();
            if positions.len() != ends.len() {
                return Err(unexpected("another number of ledgers"));
            }
            if positions.iter().zip(&ends).any(|(position, end)| position.released > *end) {
                return Err(refusal("standby.ahead", "the standby has checkpoints that this host has lost"));
            }
            let files = Arc::clone(&self.copy.0);
            let reported = positions.clone();
            let adjustments = blocking(move || {
                let ledgers = files.ledgers.iter().zip(needed).zip(reported);
                ledgers
                    .map(|((ledger, needed), at)| adjustment(&*ledger.log, needed, at))
                    .collect::<Result<Vec<_>>>()
            });
            let adjustments = adjustments.await?;
            if adjustments.iter().any(|adjustment| *adjustment != Adjustment::Keep) {
                write_chunk(writer, &OwnerMessage::Rewind(adjustments), Vec::new(), None).await?;
                continue;
            }
            write_chunk(writer, &OwnerMessage::Begin(ends), Vec::new(), None).await?;
            let (firsts, next): (_, Vec<_>) =
                positions.iter().map(|position| (position.first, position.next)).unzip();
            let (sender, requests) = mpsc::unbounded_channel();
            *self.session.locked() = Some((sender, firsts));
            let stored = next.clone();
            self.update(|progress| {
                progress.stored = stored;
                progress.is_complete = is_complete;
                progress.is_connected = true;
            });
            return Ok((requests, next));
        }
    }

    async fn read_reply(&self, reader: &mut (impl AsyncRead + Unpin)) -> Result<StandbyMessage> {
        let (reply, _) = read_chunk(reader).await?;
        self.activity.fetch_add(1, Relaxed);
        match reply {
            StandbyMessage::Refused(code, message) => Err(refusal(&code, &message)),
            reply => Ok(reply),
        }
    }

    async fn receive_replies(
        &self,
        reader: &mut (impl AsyncRead + Unpin),
        prepared: &Mutex<Option<oneshot::Sender<Bytes>>>,
    ) -> Result<Infallible> {
        loop {
            match self.read_reply(reader).await? {
                StandbyMessage::Stored(stored, is_complete) if stored.len() == self.copy.0.ledgers.len() => {
                    self.update(|progress| (progress.stored, progress.is_complete) = (stored, is_complete));
                }
                StandbyMessage::Prepared(hash) => {
                    // The caller may have stopped waiting.
                    drop(prepared.locked().take().map(|reply| reply.send(hash)));
                    self.gate.appended.notify_waiters();
                }
                _ => return Err(unexpected("an invalid reply")),
            }
        }
    }

    async fn send_records(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        mut next: Vec<u64>,
        mut requests: mpsc::UnboundedReceiver<PrepareRequest>,
        prepared: &Mutex<Option<oneshot::Sender<Bytes>>>,
    ) -> Result<Infallible> {
        loop {
            // Register before checking, so that no notification is lost.
            let appended = self.gate.appended.notified();
            let mut is_idle = true;
            for (number, next) in next.iter_mut().enumerate() {
                let Some((header, records)) = self.next_records(number, *next).await? else { continue };
                let first = *next;
                *next = first + records.len() as u64;
                is_idle = false;
                let message = OwnerMessage::Records(header);
                let meter = self.meter.locked().clone();
                let on_progress = || {
                    // Later chunks only fill a socket buffer, which says nothing about the standby.
                    if self.gate.lock().standbys[&self.id].stored[number] >= first {
                        self.activity.fetch_add(1, Relaxed);
                    }
                };
                write_with_progress(writer, &message, records, meter.as_deref(), on_progress).await?;
            }
            // One request at a time, so that each reply belongs to the last one.
            let may_request = prepared.locked().is_none();
            tokio::select! {
                biased;
                Some((ranges, reply)) = requests.recv(), if may_request => {
                    *prepared.locked() = Some(reply);
                    write_chunk(writer, &OwnerMessage::Prepare(ranges), Vec::new(), None).await?;
                }
                () = std::future::ready(()), if !is_idle => {}
                () = appended => {}
            }
        }
    }

    /// Returns the records of a ledger from `first` on, if there are any.
    async fn next_records(&self, number: usize, first: u64) -> Result<Option<(RecordsHeader, Vec<Bytes>)>> {
        let (in_memory, first_needed, released) = {
            let state = self.gate.lock();
            let ledger = &state.ledgers[number];
            if first >= ledger.appended {
                return Ok(None);
            }
            (ledger.read_tail(first), ledger.first_needed, ledger.confirmed)
        };
        let records = match in_memory {
            Some(records) => records,
            None => {
                let log = Arc::clone(&self.copy.0.ledgers[number].log);
                blocking(move || read_records(&log, first..log.next(), CHUNK_BYTES)).await?
            }
        };
        let lengths = records.iter().map(|record| u32::try_from(record.len()).unwrap_or(u32::MAX)).collect();
        Ok(Some((RecordsHeader(number, first, first_needed, released, lengths), records)))
    }

    /// Waits until the session has had work and made no progress for too long.
    async fn stalled(&self) -> Error {
        let mut activity = self.activity.load(Relaxed);
        let mut checks = 0;
        loop {
            tokio::time::sleep(STALL_CHECK_INTERVAL).await;
            let (is_awaited, is_idle) = {
                let state = self.gate.lock();
                let progress = &state.standbys[&self.id];
                (progress.is_awaited, progress.has(state.ends()))
            };
            let has_moved = std::mem::replace(&mut activity, self.activity.load(Relaxed)) != activity;
            checks = if has_moved || is_idle { 0 } else { checks + 1 };
            if checks >= if is_awaited { MAX_STALLED_CHECKS.0 } else { MAX_STALLED_CHECKS.1 } {
                let seconds = (STALL_CHECK_INTERVAL * checks).as_secs();
                return refusal(
                    "standby.stalled",
                    &format!("the standby has stored nothing for {seconds} s"),
                );
            }
        }
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        self.gate.update(|state| drop(state.standbys.remove(&self.id)));
    }
}

/// Marks the standby as disconnected when its session ends or is cancelled.
struct SessionGuard<'s>(&'s Standby);

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        *self.0.session.locked() = None;
        self.0.update(|progress| progress.is_connected = false);
    }
}
