//! The thread of a [`Store`](crate::Store): the only place that changes its replica, one durable record at a time.

use std::{
    collections::BTreeSet,
    sync::{Arc, RwLockReadGuard, mpsc},
    time::Duration,
};

use kailash_core::{
    Result, Text,
    exec::Monotonic,
    locks::{MutexExt, RwLockExt},
};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::{Applied, Batch, Receipt, Record, Replica, Storage, Write, store::StoreState};

/// The size at which a group of writes takes no more.
const MAX_GROUP_BYTES: u64 = 1 << 20;

/// How much the storage must grow after a failed snapshot before the next attempt.
const SNAPSHOT_RETRY_BYTES: u64 = 4 << 20;

/// The pause between two searches for garbage, for each cell. It keeps them to about a hundredth of the time.
const SEARCH_PAUSE: Duration = Duration::from_micros(50);

/// A search comes earlier once one cell in this many has changed.
const SEARCH_RATIO: u64 = 8;

type Reply<T> = oneshot::Sender<Result<T>>;

pub(crate) enum Job {
    Write { writes: Vec<Write>, reply: Reply<Vec<Result<Receipt>>>, _slot: OwnedSemaphorePermit },
    Receive { peer: Text, batch: Box<Batch>, reply: Reply<Applied> },
    Collect { peers: Option<BTreeSet<Text>> },
    Close { reply: Reply<()> },
}

pub(crate) struct StoreWriter {
    shared: Arc<StoreState>,
    storage: Box<dyn Storage>,
    /// The size of the storage below which no snapshot is tried.
    snapshot_after: u64,
    collector: Option<Collector>,
}

/// With whom a store collects garbage, and since when.
struct Collector {
    peers: BTreeSet<Text>,
    since: Monotonic,
    /// The time and the sequence number of the last search.
    searched: Option<(Monotonic, u64)>,
}

impl StoreWriter {
    pub(crate) fn new(shared: Arc<StoreState>, storage: Box<dyn Storage>) -> Self {
        Self { shared, storage, snapshot_after: 0, collector: None }
    }

    // Sending a reply fails only if its caller was cancelled.
    pub(crate) fn run(mut self, queue: &mpsc::Receiver<Job>) {
        let mut next = None;
        while let Some(job) = next.take().or_else(|| queue.recv().ok()) {
            // A write must not fail for lack of the memory that a search would free.
            self.collect();
            match job {
                Job::Write { .. } => next = self.write_group(job, queue),
                Job::Receive { peer, batch, reply } => drop(reply.send(self.receive(&peer, *batch))),
                Job::Collect { peers } => {
                    let since = self.shared.clock.monotonic();
                    let same = self.collector.take().filter(|old| Some(&old.peers) == peers.as_ref());
                    self.collector = same.or(peers.map(|peers| Collector { peers, since, searched: None }));
                }
                Job::Close { reply } => {
                    drop(self.storage);
                    return drop(reply.send(Ok(())));
                }
            }
            self.collect();
            self.compact();
        }
    }

    /// Commits the writes that wait in the queue as one record. Returns the job after them, if it has taken one.
    fn write_group(&mut self, first: Job, queue: &mpsc::Receiver<Job>) -> Option<Job> {
        let mut next = Some(first);
        let mut replies = Vec::new();
        let record = {
            let replica = self.replica();
            let mut transaction = replica.transaction(self.shared.clock.now());
            while let Some(Job::Write { writes, reply, .. }) =
                next.take_if(|job| matches!(job, Job::Write { .. }) && transaction.bytes() < MAX_GROUP_BYTES)
            {
                replies.push((reply, writes.iter().map(|write| transaction.write(write)).collect()));
                next = queue.try_recv().ok();
            }
            transaction.finish()
        };
        let committed = self.commit(record);
        for (reply, receipts) in replies {
            drop(reply.send(committed.as_ref().map(|_| receipts).map_err(Clone::clone)));
        }
        next
    }

    fn receive(&mut self, peer: &str, batch: Batch) -> Result<Applied> {
        let now = self.shared.clock.now();
        let record = self.replica().admit(peer, batch, now)?;
        let applied = self.commit(record)?;
        if !applied.conflicts.is_empty() {
            let conflicts = applied.conflicts.len();
            tracing::info!(target: "kailash_edge::sync", peer, conflicts, "concurrent writes are kept as conflicts");
        }
        let corrections = {
            let replica = self.replica();
            let mut transaction = replica.transaction(now);
            applied.conflicts.iter().for_each(|key| transaction.demote_future_versions(key));
            transaction.undo_repetitions();
            transaction.finish()
        };
        self.commit(corrections)?;
        Ok(applied)
    }

    fn commit(&mut self, record: Option<Record>) -> Result<Applied> {
        let Some(record) = record else { return Ok(Applied::default()) };
        if record.needs_storage() {
            self.storage.append(record.encode()?)?;
        }
        let applied = self.shared.replica.write_locked().apply(record);
        self.shared.changed.send_replace(());
        Ok(applied)
    }

    /// Collects garbage, if a search for it is due.
    fn collect(&mut self) {
        // A first peer may pull before it is listed.
        let has_served = || !self.shared.peers.locked().is_empty();
        if self.collector.is_none() || self.replica().is_solitary() && has_served() {
            return;
        }
        let now = self.shared.clock.monotonic();
        let sequence = self.replica().sequence;
        let cells = self.replica().table.cell_count() as u32;
        let is_due = |(time, earlier): (Monotonic, u64)| {
            now.saturating_since(time) > SEARCH_PAUSE * cells
                || sequence - earlier > u64::from(cells) / SEARCH_RATIO
        };
        let Some(mut collector) = self.collector.take_if(|collector| collector.searched.is_none_or(is_due))
        else {
            return;
        };
        loop {
            let listening = now.saturating_since(collector.since);
            let Some(record) = self.replica().collect(&collector.peers, listening, self.shared.clock.now())
            else {
                break;
            };
            if let Err(error) = self.commit(Some(record)) {
                // Writes report the same failure, and the next search tries again.
                tracing::debug!(target: "kailash_edge::sync", %error, "cannot collect garbage");
                break;
            }
        }
        collector.searched = Some((self.shared.clock.monotonic(), self.replica().sequence));
        self.collector = Some(collector);
    }

    /// Replaces the records with a snapshot once most of them are outdated. Reads continue meanwhile.
    fn compact(&mut self) {
        let replica = self.shared.replica.read_locked();
        let bytes = self.storage.bytes();
        if bytes < self.snapshot_after || !replica.needs_snapshot(bytes) {
            return;
        }
        if let Err(error) = self.storage.replace(&mut replica.snapshot()) {
            tracing::warn!(target: "kailash_edge::sync", %error, "cannot compact a replica; its records are kept");
        }
        // After a success this guards against an estimate that is too low.
        self.snapshot_after = self.storage.bytes().saturating_add(SNAPSHOT_RETRY_BYTES);
    }

    fn replica(&self) -> RwLockReadGuard<'_, Replica> {
        self.shared.replica.read_locked()
    }
}
