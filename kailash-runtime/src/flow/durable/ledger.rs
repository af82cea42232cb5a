//! The ledger of a node: an append-only log of its checkpoints, with recovery and purging.
//!
//! ```text
//! append ──> log ──on disk──> index: cache of batches that a reader still needs ──> subscriptions
//!                               │ cache full: the oldest batches are read from the log again
//! ```

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId,
    log::{Disk, LogSettings, SegmentLog},
};
use tokio::sync::Notify;

use super::{
    index::{LedgerIndex, MAX_CACHED_BYTES},
    record::{self, EncodedRecord, LedgerOffset, RecordId},
    recovery::{RecoveredCheckpoint, read_record, read_records},
    subscription::OffsetAck,
};
use crate::flow::standby::GatedLedger;

/// The log of a node's checkpoints.
pub(in crate::flow) struct Ledger {
    /// The id of the flow that the node belongs to.
    flow: RunId,
    log: Arc<SegmentLog>,
    index: Arc<LedgerIndex>,
    /// The records before this index are purged or being purged.
    purged: AtomicU64,
    /// Set in a part that can move. A checkpoint then counts as on disk only when the standbys have it too.
    gate: Option<GatedLedger>,
}

/// Opens the log of a ledger.
///
/// # Errors
/// A corrupt record, a newer format, storage errors.
pub(in crate::flow) fn open_log(disk: impl Disk + 'static) -> Result<SegmentLog> {
    let settings = LogSettings {
        wait_for_room: true,
        patience: Duration::ZERO,
        without_gaps: true,
        ..LogSettings::default()
    };
    SegmentLog::open(disk, settings)
}

/// The code of the error for a link whose ends disagree about its items.
pub(in crate::flow) const STATE_LOST: &str = "flow.state_lost";

pub(in crate::flow) fn state_lost(message: &str) -> Error {
    Error::new(ErrorKind::Conflict, STATE_LOST, message)
        .with_retry(Retry::Never)
        .with_hint("remove the flow, and deploy it again")
}

impl Ledger {
    /// Opens the ledger on `disk` for a node of `flow` with the given number of `outputs`. Truncates an incomplete
    /// checkpoint. It reads only the checkpoints after `recovered`.
    ///
    /// # Errors
    /// A corrupt record, a newer format, storage errors; kind `Conflict` while another process uses the ledger.
    pub(super) fn open(
        disk: impl Disk + 'static,
        flow: RunId,
        outputs: usize,
        mut recovered: RecoveredCheckpoint,
    ) -> Result<(Arc<Self>, RecoveredCheckpoint)> {
        let log = open_log(disk)?;
        recovered.advance(&log)?;
        if recovered.next_record < log.next() {
            pollster::block_on(log.truncate(recovered.next_record)?)?;
        }
        Ok((Self::new(Arc::new(log), flow, &mut recovered, outputs, None), recovered))
    }

    /// Creates the ledger on a `log` that ends with the checkpoint `recovered`.
    pub(in crate::flow) fn new(
        log: Arc<SegmentLog>,
        flow: RunId,
        recovered: &mut RecoveredCheckpoint,
        outputs: usize,
        gate: Option<GatedLedger>,
    ) -> Arc<Self> {
        recovered.emitted.resize(outputs, 0);
        let index = Arc::new(LedgerIndex::new(
            recovered.next_record,
            recovered.emitted.clone(),
            recovered.snapshot_record,
            recovered.final_outputs.is_some(),
        ));
        Arc::new(Self { flow, purged: AtomicU64::new(log.first()), log, index, gate })
    }

    /// Returns the epoch of the ledger's writer, which is 0 unless the node can move.
    pub(super) fn epoch(&self) -> u64 {
        self.gate.as_ref().map_or(0, |gate| gate.epoch)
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
    /// belongs to another one. A remote reader names the `last` record that it has received.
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
            && last.map_or(Ok(true), |last| self.has_written(last))?;
        if is_valid {
            Ok(LedgerOffset { flow: Some(self.flow), ..offset })
        } else if self.gate.is_some() && offset.flow == Some(self.flow) {
            // Starting again would repeat or skip items.
            let outdated = if offset.record < self.log.first() { "consumer" } else { "producer" };
            Err(state_lost(&format!("the {outdated} of a link has returned with an older state")))
        } else {
            self.start_offset(output)
        }
    }

    /// Returns whether this ledger has the record, or has purged the one at its index.
    fn has_written(&self, id: RecordId) -> Result<bool> {
        Ok(id.index < self.next_record()
            && self.log.read(id.index)?.is_none_or(|bytes| record::checksum(&bytes) == id.checksum))
    }

    /// Returns the [start offset](Self::start_offset) for a remote reader that has not reported its offset yet, and may
    /// have consumed all items.
    pub(in crate::flow) fn start_offset_for_remote(&self, output: usize) -> LedgerOffset {
        LedgerOffset {
            flow: Some(self.flow),
            record: self.log.first(),
            item: 0,
            consumed: self.index.emitted(output),
            checksum: None,
        }
    }

    /// Returns the offset before the oldest retained item of `output`.
    ///
    /// # Errors
    /// A corrupt record.
    pub(in crate::flow) fn start_offset(&self, output: usize) -> Result<LedgerOffset> {
        let record = self.log.first();
        let next_record = self.next_record();
        let consumed = if record == next_record {
            self.index.emitted(output)
        } else {
            let header = record::decode_header(&read_record(&self.log, record)?)?.0;
            header.emitted_before.get(output).copied().unwrap_or(0)
        };
        Ok(LedgerOffset { flow: Some(self.flow), record, item: 0, consumed, checksum: None })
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
        let appended = match &self.gate {
            Some(gate) => gate.append(&self.log, payloads, Box::new(on_written)),
            None => self.log.append_with(payloads, Box::new(on_written)),
        };
        // Fail the ledger, because no later checkpoint contains the changes of this one.
        appended.inspect_err(|error| self.index.fail(error))
    }

    /// Reads about a megabyte of encoded records, starting at `from`. Blocks.
    pub(in crate::flow) fn read_records(&self, from: u64) -> Result<Vec<Bytes>> {
        read_records(&self.log, from..self.next_record(), MAX_CACHED_BYTES / 4)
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
        let first_needed = self.gate.as_ref().map_or(first_needed, |gate| gate.first_to_keep(first_needed));
        let first_retained = self.log.left_by_purge(first_needed);
        if self.purged.fetch_max(first_retained, Relaxed) < first_retained {
            // If the log has failed, the next checkpoint reports it.
            drop(self.log.purge(first_retained));
        }
    }
}
