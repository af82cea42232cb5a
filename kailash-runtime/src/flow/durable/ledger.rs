//! The ledger of a node: an append-only log of its checkpoints, with recovery and purging.
//!
//! ```text
//! append ──> log ──on disk──> index: cache of batches that a reader still needs ──> subscriptions
//!                               │ cache full: the oldest batches are read from the log again
//! ```

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, Result, RunId, Text, Value,
    log::{Disk, LogSettings, SegmentLog},
    node::Outputs,
};
use tokio::sync::Notify;

use super::{
    index::{LedgerIndex, MAX_CACHED_BYTES},
    record::{self, DurableLinkId, EncodedRecord, LedgerOffset},
    subscription::OffsetAck,
};
use crate::flow::dedup::{DEDUP_WINDOW, DedupEntry};

/// The log of a node's checkpoints.
pub(in crate::flow) struct Ledger {
    /// The id of the flow that the node belongs to.
    flow: RunId,
    log: SegmentLog,
    index: Arc<LedgerIndex>,
    /// The records before this index are purged or being purged.
    purged: AtomicU64,
}

/// The last complete checkpoint of a node, as recovered from its ledger.
#[derive(Default)]
pub(super) struct RecoveredCheckpoint {
    pub(super) offsets: Vec<(DurableLinkId, LedgerOffset)>,
    pub(super) state: HashMap<Text, Value>,
    /// The recent deduplication entries, oldest first.
    pub(super) admitted: VecDeque<DedupEntry>,
    /// The record at which the last snapshot of the state starts.
    pub(super) snapshot_record: u64,
    /// The size of all records from the snapshot on.
    pub(super) bytes_since_snapshot: usize,
    /// The final outputs, if the node has ended.
    pub(super) final_outputs: Option<Outputs>,
    /// The hash of the node's inputs when it ended.
    pub(super) inputs_hash: Text,
    /// The number of items that each output has emitted.
    pub(super) emitted: Vec<u64>,
    /// The index of the next record.
    pub(super) next_record: u64,
}

impl Ledger {
    /// Opens the ledger on `disk` for a node of `flow` with the given number of `outputs`. Truncates an incomplete
    /// checkpoint.
    ///
    /// # Errors
    /// A corrupt record, a newer format, storage errors; kind `Conflict` while another process uses the ledger.
    pub(super) fn open(
        disk: impl Disk + 'static,
        flow: RunId,
        outputs: usize,
    ) -> Result<(Arc<Self>, RecoveredCheckpoint)> {
        let settings = LogSettings {
            wait_for_room: true,
            patience: Duration::ZERO,
            without_gaps: true,
            ..LogSettings::default()
        };
        let log = SegmentLog::open(disk, settings)?;
        let (first, mut next_record) = (log.first(), log.next());
        let mut recovered = RecoveredCheckpoint::default();
        while next_record > first {
            let mut last = record::decode(&log_record(&log, next_record - 1)?)?;
            if last.header.is_continued {
                next_record -= 1;
                continue;
            }
            recovered.final_outputs = last.header.take_final_outputs();
            recovered.inputs_hash = last.header.inputs_hash;
            recovered.emitted = last.header.emitted_before;
            for (output, _) in &last.items {
                recovered.emitted[*output] += 1;
            }
            (recovered.offsets, recovered.snapshot_record) =
                (last.header.offsets, last.header.snapshot_record);
            break;
        }
        log.scan(recovered.snapshot_record.max(first), next_record, |_, bytes| {
            recovered.bytes_since_snapshot += bytes.len();
            let (entries, admitted) = record::decode_state(bytes)?;
            recovered.admitted.extend(admitted);
            recovered.admitted.drain(..recovered.admitted.len().saturating_sub(DEDUP_WINDOW));
            for (key, value) in entries {
                match value {
                    Some(value) => recovered.state.insert(key, value),
                    None => recovered.state.remove(&key),
                };
            }
            Ok(())
        })?;
        if next_record < log.next() {
            pollster::block_on(log.truncate(next_record)?)?;
        }
        recovered.emitted.resize(outputs, 0);
        recovered.next_record = next_record;
        let index = Arc::new(LedgerIndex::new(
            next_record,
            recovered.emitted.clone(),
            recovered.snapshot_record,
            recovered.final_outputs.is_some(),
        ));
        Ok((Arc::new(Self { flow, log, index, purged: AtomicU64::new(first) }), recovered))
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

    /// Returns the offset at which a reader of `output` resumes: `offset`, or the start of this ledger if `offset`
    /// belongs to another one.
    ///
    /// # Errors
    /// A corrupt record.
    pub(in crate::flow) fn resume_offset(&self, output: usize, offset: LedgerOffset) -> Result<LedgerOffset> {
        // Purged records were consumed and future ones were not, so an offset outside the log is invalid.
        let is_valid = offset.flow.is_none_or(|flow| flow == self.flow)
            && (self.log.first()..=self.next_record()).contains(&offset.record);
        if is_valid {
            Ok(LedgerOffset { flow: Some(self.flow), ..offset })
        } else {
            self.start_offset(output)
        }
    }

    /// Returns the [start offset](Self::start_offset) for a remote reader that has not reported its offset yet, and may
    /// have consumed all items.
    ///
    /// # Errors
    /// A corrupt record.
    pub(in crate::flow) fn start_offset_for_remote(&self, output: usize) -> Result<LedgerOffset> {
        Ok(LedgerOffset { consumed: self.index.emitted(output), ..self.start_offset(output)? })
    }

    /// Returns the offset before the oldest retained item of `output`.
    ///
    /// # Errors
    /// A corrupt record.
    pub(in crate::flow) fn start_offset(&self, output: usize) -> Result<LedgerOffset> {
        let (record, next_record) = (self.log.first(), self.next_record());
        let consumed = if record == next_record {
            self.index.emitted(output)
        } else {
            let header = record::decode(&log_record(&self.log, record)?)?.header;
            header.emitted_before.get(output).copied().unwrap_or(0)
        };
        Ok(LedgerOffset { flow: Some(self.flow), record, item: 0, consumed })
    }

    /// Appends the records of a checkpoint. Once they are on disk, readers can consume their items and the `acks` are
    /// sent.
    ///
    /// # Errors
    /// The error that failed the log.
    pub(super) fn append(
        &self,
        records: Vec<EncodedRecord>,
        snapshot_record: u64,
        ended: bool,
        acks: Vec<OffsetAck>,
    ) -> Result<()> {
        self.purge(self.index.begin_append(&records)?);
        let payloads = records.iter().map(|record| record.bytes.clone()).collect();
        let index = Arc::clone(&self.index);
        let on_written = move |first: Result<u64>| {
            let is_written = first.is_ok();
            index.complete_append(first, records, snapshot_record, ended);
            if is_written {
                acks.iter().for_each(OffsetAck::send);
            }
        };
        let appended = self.log.append_with(payloads, Box::new(on_written));
        // Fail the ledger, because no later checkpoint contains the changes of this one.
        appended.inspect_err(|error| self.index.fail(error))
    }

    /// Reads about a megabyte of encoded records, starting at `from`. Blocks.
    pub(in crate::flow) fn read_records(&self, from: u64) -> Result<Vec<Bytes>> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for record_index in from..self.next_record() {
            let record = log_record(&self.log, record_index)?;
            bytes += record.len();
            records.push(record);
            if bytes >= MAX_CACHED_BYTES / 4 {
                break;
            }
        }
        Ok(records)
    }

    /// Records that a reader has committed `offset` to its own ledger.
    pub(in crate::flow) fn commit_reader(&self, reader: usize, offset: LedgerOffset) {
        // A remote reader may still report an offset in a previous ledger.
        if offset.flow == Some(self.flow) {
            self.purge(self.index.commit_reader(reader, offset));
        }
    }

    /// Purges the records that are no longer needed.
    fn purge(&self, first_needed: u64) {
        let first_retained = self.log.left_by_purge(first_needed);
        if self.purged.fetch_max(first_retained, Relaxed) < first_retained {
            // If the log has failed, the next checkpoint reports it.
            drop(self.log.purge(first_retained));
        }
    }
}

fn log_record(log: &SegmentLog, record_index: u64) -> Result<Bytes> {
    let missing = || Error::internal(format!("record {record_index} of a ledger is missing"));
    log.read(record_index)?.ok_or_else(missing)
}
