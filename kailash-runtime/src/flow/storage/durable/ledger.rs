//! The ledger of a node: an append-only log of its checkpoints, with recovery and purging.
//!
//! ```text
//! append ──> commit log, or the ledger's own ──> index: cache of batches that a reader still needs ──> subscriptions
//!                                                  │ cache full: the oldest batches are read from the log again
//! ```

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId,
    log::{Folder, Preallocation, SegmentLog, WriteMeter},
};
use smallvec::SmallVec;
use tokio::sync::Notify;

use super::{
    batch_cache::MAX_CACHED_BYTES,
    commit_log::{CheckpointRecords, FlowCommits, OnWritten, Urgency},
    index::{AppendSummary, Delivery, LedgerIndex},
    record::{self, EncodedRecord, LedgerOffset, RecordId},
    recovery::{RecoveredCheckpoint, missing_record, read_records},
    storage::{open_behind_commit_log, open_log},
    subscription::OffsetAck,
    tail::LedgerTail,
};
use crate::flow::storage::commit_gate::GatedLedger;

/// The log of a node's checkpoints.
pub(in crate::flow) struct Ledger {
    /// The id of the flow that the node belongs to.
    flow: RunId,
    log: Arc<SegmentLog>,
    index: Arc<LedgerIndex>,
    /// The records before this index are purged or being purged.
    purged: AtomicU64,
    /// The first record after the backup from which the ledger was restored, or 0.
    restore_point: AtomicU64,
    route: WriteRoute,
}

/// The way of a checkpoint to the disk.
enum WriteRoute {
    /// The ledger writes and syncs it.
    Direct,
    /// The same in a part that can move, where it counts as on disk only when the standbys have it too.
    Gated(GatedLedger),
    Committed(LedgerTail),
}

/// A checkpoint that is ready to be appended.
#[must_use]
pub(in crate::flow) struct EncodedCheckpoint {
    pub(super) ledger: Arc<Ledger>,
    pub(super) records: Vec<EncodedRecord>,
    pub(super) snapshot_record: u64,
    pub(super) ended: bool,
    /// The offsets of its incoming links.
    pub(super) acks: Vec<OffsetAck>,
    pub(super) urgency: Urgency,
    /// Whether it has no items, and its node has read nothing that is not on disk.
    pub(super) may_overtake: bool,
}

impl EncodedCheckpoint {
    /// Appends it to its ledger. Once it is on disk, all readers can consume its items, and its `acks` are sent.
    ///
    /// # Errors
    /// The error that failed the log.
    pub(in crate::flow) fn append(self) -> Result<()> {
        Self::append_together([self])
    }

    /// Appends checkpoints of different ledgers of one flow. With a commit log, a crash leaves all of them or none.
    ///
    /// # Errors
    /// The error that failed a log.
    pub(in crate::flow) fn append_together(checkpoints: impl IntoIterator<Item = Self>) -> Result<()> {
        let mut to_queue = Vec::new();
        let mut queued = SmallVec::<[_; 2]>::new();
        for checkpoint in checkpoints {
            let ledger = Arc::clone(&checkpoint.ledger);
            let acks = checkpoint.acks.clone();
            let records = checkpoint.begin()?;
            if ledger.tail().is_some() {
                to_queue.push(records);
                queued.push((ledger, acks));
            } else {
                // Fail the ledger, because no later checkpoint contains the changes of this one.
                ledger.write(records).inspect_err(|error| ledger.index.fail(error))?;
            }
        }

        let Some(commits) = queued.first().and_then(|(ledger, _)| ledger.commits()) else { return Ok(()) };
        let appended = commits.append(to_queue);
        for (ledger, acks) in &queued {
            match &appended {
                Ok(()) => {
                    ledger.index.show_queued();
                    acks.iter().for_each(OffsetAck::announce);
                }
                Err(error) => ledger.index.fail(error),
            }
        }
        appended
    }

    /// Gives the records their place in the ledger.
    fn begin(self) -> Result<CheckpointRecords> {
        let Self { ledger, records, snapshot_record, ended, acks, urgency, may_overtake } = self;
        let payloads: Vec<Bytes> = records.iter().map(|record| record.bytes.clone()).collect();
        let bytes = payloads.iter().map(Bytes::len).sum();
        let summary = AppendSummary { records: payloads.len() as u64, bytes, snapshot_record, ended };
        let begun = ledger.index.begin_append(records)?;
        if ledger.tail().is_none() {
            ledger.purge(begun.first_needed);
        }

        Ok(CheckpointRecords {
            ledger_name: ledger.tail().map(|tail| tail.name.clone()).unwrap_or_default(),
            first: begun.first,
            records: payloads,
            urgency: if begun.is_awaited { Urgency::AtOnce } else { urgency },
            may_overtake,
            on_written: ledger.completion(summary, acks),
            ledger,
        })
    }
}

/// The code of the error for a link whose ends disagree about its items.
pub(in crate::flow) const STATE_LOST: &str = "flow.state_lost";

pub(in crate::flow) fn state_lost(message: &str) -> Error {
    Error::new(ErrorKind::Conflict, STATE_LOST, message)
        .with_retry(Retry::Never)
        .with_hint("remove the flow, and deploy it again")
}

impl Ledger {
    /// Opens the ledger in `folder` for a node of `flow` with the given number of `outputs`. Truncates an incomplete
    /// checkpoint. It reads only the checkpoints after `recovered`.
    ///
    /// # Errors
    /// A corrupt record, a newer format, storage errors; kind `Conflict` while another process uses the ledger.
    pub(super) fn open(
        folder: &Path,
        (flow, outputs): (RunId, usize),
        mut recovered: RecoveredCheckpoint,
        commits: Option<&Arc<FlowCommits>>,
    ) -> Result<(Arc<Self>, RecoveredCheckpoint)> {
        let log = match commits {
            Some(_) => open_behind_commit_log(folder)?.with_preallocation(Preallocation::Nothing),
            None => open_log(Folder::open(folder)?)?,
        };
        recovered.advance(&log)?;
        if recovered.next_record < log.next() {
            pollster::block_on(log.truncate(recovered.next_record)?)?;
        }

        let Some(commits) = commits else {
            return Ok((Self::new(Arc::new(log), flow, &mut recovered, outputs, None), recovered));
        };
        let name = Bytes::copy_from_slice(folder.file_name().unwrap_or_default().as_encoded_bytes());
        let route = WriteRoute::Committed(LedgerTail::new(Arc::clone(commits), name, &log));
        let ledger = Self::with_route(Arc::new(log), flow, &mut recovered, outputs, route);
        commits.add_ledger(&ledger);
        Ok((ledger, recovered))
    }

    /// Creates the ledger on a `log` that ends with the checkpoint `recovered`.
    pub(in crate::flow) fn new(
        log: Arc<SegmentLog>,
        flow: RunId,
        recovered: &mut RecoveredCheckpoint,
        outputs: usize,
        gate: Option<GatedLedger>,
    ) -> Arc<Self> {
        Self::with_route(log, flow, recovered, outputs, gate.map_or(WriteRoute::Direct, WriteRoute::Gated))
    }

    fn with_route(
        log: Arc<SegmentLog>,
        flow: RunId,
        recovered: &mut RecoveredCheckpoint,
        outputs: usize,
        route: WriteRoute,
    ) -> Arc<Self> {
        recovered.emitted.resize(outputs, 0);
        let index = Arc::new(LedgerIndex::new(
            recovered.next_record,
            recovered.emitted.clone(),
            recovered.snapshot_record,
            recovered.final_outputs.is_some(),
        ));
        Arc::new(Self {
            flow,
            purged: AtomicU64::new(log.first()),
            restore_point: AtomicU64::new(0),
            log,
            index,
            route,
        })
    }

    /// Returns the epoch of the ledger's writer, which is 0 unless the node can move.
    pub(super) fn epoch(&self) -> u64 {
        match &self.route {
            WriteRoute::Gated(gate) => gate.epoch,
            WriteRoute::Direct | WriteRoute::Committed(_) => 0,
        }
    }

    fn tail(&self) -> Option<&LedgerTail> {
        match &self.route {
            WriteRoute::Committed(tail) => Some(tail),
            WriteRoute::Direct | WriteRoute::Gated(_) => None,
        }
    }

    /// Returns the flow's use of a commit log, if the checkpoints go there.
    pub(super) fn commits(&self) -> Option<&FlowCommits> {
        Some(&self.tail()?.commits)
    }

    pub(in crate::flow) fn write_meter(&self) -> &WriteMeter {
        self.log.write_meter()
    }

    pub(in crate::flow) fn index(&self) -> &Arc<LedgerIndex> {
        &self.index
    }

    /// Returns the index after the last record on disk.
    pub(in crate::flow) fn next_record(&self) -> u64 {
        self.index.next_record()
    }

    /// Whether the node has ended and `next_record` is the end of the ledger.
    pub(in crate::flow) fn has_ended_at(&self, next_record: u64) -> bool {
        self.index.has_ended_at(next_record)
    }

    /// Registers a reader of `output` that is at `offset`. Returns its number.
    pub(in crate::flow) fn add_reader(
        &self,
        output: usize,
        capacity: usize,
        offset: LedgerOffset,
        wakeup: &Arc<Notify>,
    ) -> usize {
        self.index.add_reader(output, capacity as u64, offset, wakeup)
    }

    pub(super) fn set_restore_point(&self, record: u64) {
        self.restore_point.store(record, Relaxed);
    }

    /// Returns the offset at which a reader of `output` resumes. That is `offset`, unless the reader has got records that
    /// this ledger lacks: then it is the last point that both are known to share. A remote reader names the `last` record
    /// that it has received.
    ///
    /// # Errors
    /// A corrupt record; code `flow.state_lost` if this node can move, and it or the reader has an outdated state.
    pub(in crate::flow) fn resume_offset(
        &self,
        output: usize,
        offset: LedgerOffset,
        last: Option<RecordId>,
    ) -> Result<LedgerOffset> {
        // Purged records were consumed and future ones were not, so an offset outside the log is invalid.
        let is_valid = offset.flow.is_none_or(|flow| flow == self.flow)
            && (self.log.first()..=self.next_record()).contains(&offset.record)
            && self.has_written(last)?;
        if is_valid {
            Ok(LedgerOffset { flow: Some(self.flow), ..offset })
        } else if matches!(self.route, WriteRoute::Gated(_)) && offset.flow == Some(self.flow) {
            // Starting again would repeat or skip items.
            let outdated = if offset.record < self.log.first() { "consumer" } else { "producer" };
            Err(state_lost(&format!("the {outdated} of a link has returned with an older state")))
        } else {
            let shared = if offset.flow == Some(self.flow) { self.restore_point.load(Relaxed) } else { 0 };
            let record = shared.min(offset.record).clamp(self.log.first(), self.next_record());
            let start = self.offset_before(record, output)?;
            if offset.flow == Some(self.flow)
                && offset.record < start.record
                && offset.consumed < start.consumed
            {
                let items = start.consumed - offset.consumed;
                tracing::warn!(
                    items,
                    "the consumer of a link has returned with an older state, and misses items that it had before"
                );
            }
            Ok(start)
        }
    }

    /// Returns whether this ledger has the `last` record of a reader, if there is one, or has purged the one at its index.
    ///
    /// # Errors
    /// A corrupt record.
    pub(in crate::flow) fn has_written(&self, last: Option<RecordId>) -> Result<bool> {
        let Some(id) = last else { return Ok(true) };
        Ok(id.index < self.next_record()
            && self.find_record(id.index)?.is_none_or(|bytes| record::checksum(&bytes) == id.checksum))
    }

    /// Returns a record that is on disk, unless it was purged. Blocks.
    fn find_record(&self, index: u64) -> Result<Option<Bytes>> {
        // A record leaves the tail only after the log has it.
        match self.tail().and_then(|tail| tail.get(index)) {
            Some(record) => Ok(Some(record)),
            None => self.log.read(index),
        }
    }

    /// Registers a reader of `output` in another process. Returns its number.
    pub(in crate::flow) fn add_remote_reader(
        &self,
        output: usize,
        capacity: usize,
        wakeup: &Arc<Notify>,
    ) -> usize {
        // Until it reports its offset, it may need every record, and may have consumed every item.
        let consumed = self.index.emitted(output);
        let offset = LedgerOffset {
            flow: Some(self.flow),
            record: self.log.first(),
            item: 0,
            consumed,
            checksum: None,
        };
        let reader = self.add_reader(output, capacity, offset, wakeup);

        // It may write to a machine, which must not wait for a sync interval.
        self.index.set_delivery(reader, Delivery::StoredAtOnce);
        // It may be restored from a backup, and then gets the items again that are still here.
        if let Some(tail) = self.tail() {
            tail.keep_history();
        }
        reader
    }

    /// Returns the offset of a reader of `output` before a `record` that is not purged.
    ///
    /// # Errors
    /// A corrupt record.
    fn offset_before(&self, record: u64, output: usize) -> Result<LedgerOffset> {
        let next_record = self.next_record();
        let consumed = if record == next_record {
            self.index.emitted(output)
        } else {
            let bytes = self.find_record(record)?.ok_or_else(|| missing_record(record))?;
            let header = record::decode_header(&bytes)?.0;
            header.emitted_before.get(output).copied().unwrap_or(0)
        };
        Ok(LedgerOffset { flow: Some(self.flow), record, item: 0, consumed, checksum: None })
    }

    /// Writes and syncs the records of a ledger that uses no commit log.
    fn write(&self, checkpoint: CheckpointRecords) -> Result<()> {
        let index = Arc::clone(&self.index);
        let on_written = Box::new(move |first: Result<u64>| {
            (checkpoint.on_written)(first.map(drop));
            index.announce_appends();
        });
        match &self.route {
            WriteRoute::Gated(gate) => gate.append(&self.log, checkpoint.records, on_written),
            _ => self.log.append_with(checkpoint.records, on_written),
        }
    }

    /// Returns what happens when a checkpoint is on disk, or its write has failed.
    fn completion(&self, summary: AppendSummary, acks: Vec<OffsetAck>) -> OnWritten {
        let index = Arc::clone(&self.index);
        Box::new(move |outcome| {
            let is_written = outcome.is_ok();
            index.complete_append(outcome, summary);
            if is_written {
                acks.iter().for_each(OffsetAck::send);
            }
        })
    }

    /// Reads about a megabyte of encoded records, starting at `from`. Blocks.
    pub(in crate::flow) fn read_records(&self, from: u64) -> Result<Vec<Bytes>> {
        let range = from..self.next_record();
        match self.tail() {
            Some(tail) => tail.read(&self.log, range, MAX_CACHED_BYTES / 4),
            None => read_records(&self.log, range, MAX_CACHED_BYTES / 4),
        }
    }

    /// Records that a checkpoint of a local reader with `offset` is on disk.
    pub(super) fn commit_reader(&self, reader: usize, offset: LedgerOffset) {
        // With a commit log, the reader has freed its room when it queued that checkpoint.
        if self.tail().is_none() {
            self.index.advance_reader(reader, offset);
        }
        self.purge(self.index.store_reader(reader, offset));
    }

    /// Records that a reader in another process has a checkpoint with `offset` on its disk.
    pub(in crate::flow) fn commit_remote_reader(&self, reader: usize, offset: LedgerOffset) {
        // It may still report an offset in a previous ledger.
        if offset.flow == Some(self.flow) {
            self.index.advance_reader(reader, offset);
            self.purge(self.index.store_reader(reader, offset));
        }
    }

    /// Starts to purge the records that are no longer needed.
    fn purge(&self, first_needed: u64) {
        let first_needed = match &self.route {
            WriteRoute::Direct => first_needed,
            WriteRoute::Gated(gate) => gate.first_to_keep(first_needed),
            WriteRoute::Committed(tail) => return tail.request_purge(first_needed),
        };

        let first_retained = self.log.left_by_purge(first_needed);
        if self.purged.fetch_max(first_retained, Relaxed) < first_retained {
            // If the log has failed, the next checkpoint reports it.
            drop(self.log.purge(first_retained));
        }
    }

    /// Takes the next `record` that the commit log has on disk, for which the disk has written `cost` bytes.
    pub(super) fn keep_committed(&self, record: Bytes, cost: u64) {
        if let Some(tail) = self.tail() {
            tail.push(record);
            self.write_meter().add(cost);
        }
    }

    /// Writes the committed records to the ledger's own files. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    pub(super) fn spill(&self) -> Result<()> {
        match self.tail() {
            Some(tail) => tail.spill(&self.log, || self.index.first_needed()),
            None => Ok(()),
        }
    }

    /// Removes the segments for which a purge was requested. Blocks.
    pub(super) fn purge_files(&self) {
        if let Some(tail) = self.tail()
            && tail.take_purge_request()
            && let Err(error) = tail.purge(&self.log, self.index.first_needed())
        {
            self.index.fail(&error);
        }
    }
}
