//! Rebuilds the last checkpoint of a node from its ledger, at once or step by step as the ledger grows.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;
use kailash_core::{
    Error, Result, Text,
    log::SegmentLog,
    node::{Outputs, StageState},
};

use super::{
    SavedState,
    record::{self, DecodedRecord, DurableLinkId, LedgerOffset},
    state_copy::StateCopy,
};
use crate::flow::storage::{
    dedup::{DEDUP_WINDOW, DedupEntry},
    partition_key::PartitionRule,
};

/// The last complete checkpoint of a node, as recovered from its ledger.
#[derive(Default)]
pub(in crate::flow) struct RecoveredCheckpoint {
    pub(super) offsets: Vec<(DurableLinkId, LedgerOffset)>,
    pub(super) state: StateCopy,
    /// A second copy of `state` for the stage, if its start must not wait for one to be made.
    pub(super) stage_state: Option<StageState>,
    /// The recent deduplication entries, oldest first.
    pub(super) admitted: VecDeque<DedupEntry>,
    /// The record at which the last snapshot of the state starts.
    pub(super) snapshot_record: u64,
    /// The size of the checkpoint with the snapshot, and of all records from that on.
    pub(super) snapshot_bytes: usize,
    pub(super) bytes_since_snapshot: usize,
    /// The final outputs, if the node has ended.
    pub(super) final_outputs: Option<Outputs>,
    /// The hash of the node's inputs when it ended.
    pub(super) inputs_hash: Text,
    /// The number of items that each output has emitted.
    pub(super) emitted: Vec<u64>,
    /// The index of the next record.
    pub(super) next_record: u64,
    /// The epoch of the record before it.
    pub(super) last_epoch: u64,
    /// `None` if the ledger has no checkpoint.
    pub(in crate::flow) partition_rule: Option<PartitionRule>,
}

impl RecoveredCheckpoint {
    /// Creates an empty checkpoint that also builds the state of the stage.
    pub(in crate::flow) fn with_stage_state() -> Self {
        Self { stage_state: Some(StageState::default()), ..Self::default() }
    }

    /// Returns the index of the record after the checkpoint.
    pub(in crate::flow) fn next_record(&self) -> u64 {
        self.next_record
    }

    /// Applies the complete checkpoints of `log` that it has not seen. Blocks.
    ///
    /// # Errors
    /// A corrupt record or a newer format. The value is then unusable.
    pub(in crate::flow) fn advance(&mut self, log: &SegmentLog) -> Result<()> {
        let first = log.first();
        let end = last_checkpoint_end(log)?;
        // The log of a standby may have been truncated and rewritten since.
        let is_rewritten = self.next_record > end
            || self.next_record > first && epoch_at(log, self.next_record - 1)? != self.last_epoch;
        if is_rewritten || end == first {
            *self = self.cleared();
        }
        if end == first || end == self.next_record {
            self.next_record = end;
            return Ok(());
        }
        let last = record::decode(&read_record(log, end - 1)?)?;
        let snapshot_record = last.header.snapshot_record;
        // A snapshot does not list the entries that were removed.
        if snapshot_record >= self.next_record {
            *self = Self { snapshot_record, next_record: snapshot_record.max(first), ..self.cleared() };
        }
        log.scan(self.next_record, end, |_, bytes| self.apply(bytes))?;
        if self.next_record != end {
            return Err(missing_record(self.next_record));
        }
        self.end_with(last);
        Ok(())
    }

    /// Applies the next of the records that another host has read from its log. The state is whole only if they have
    /// begun with a snapshot.
    pub(in crate::flow) fn receive(&mut self, record: &[u8], is_last: bool) -> Result<()> {
        self.apply(record)?;
        if is_last {
            self.end_with(record::decode(record)?);
        }
        Ok(())
    }

    /// Returns the offset that the node has stored for an incoming link.
    pub(in crate::flow) fn offset(&self, link: &DurableLinkId) -> Option<LedgerOffset> {
        self.offsets.iter().find(|(id, _)| id == link).map(|(_, offset)| *offset)
    }

    /// Returns the hash of the node's inputs, if it has ended.
    pub(in crate::flow) fn end(&self) -> Option<&Text> {
        self.final_outputs.as_ref().map(|_| &self.inputs_hash)
    }

    pub(in crate::flow) fn into_saved_state(self) -> Result<SavedState> {
        Ok(SavedState {
            entries: self.state.entries()?,
            admitted: self.admitted.into(),
            end: self.final_outputs,
            partition_rule: self.partition_rule,
            passed_items: self.offsets.iter().map(|(_, offset)| offset.consumed).sum(),
        })
    }

    /// Takes from the `last` record of a checkpoint what only that one has.
    fn end_with(&mut self, mut last: DecodedRecord) {
        self.partition_rule = Some(last.header.partition_rule());
        self.final_outputs = last.header.take_final_outputs();
        self.inputs_hash = last.header.inputs_hash;
        self.offsets = last.header.offsets;
        self.emitted = last.header.emitted_before;
        for (output, _) in &last.items {
            self.emitted[*output] += 1;
        }
    }

    fn cleared(&self) -> Self {
        if self.stage_state.is_some() { Self::with_stage_state() } else { Self::default() }
    }

    fn apply(&mut self, bytes: &[u8]) -> Result<()> {
        let changes = record::decode_state(bytes)?;
        self.next_record += 1;
        self.last_epoch = changes.epoch;
        self.bytes_since_snapshot += bytes.len();
        if self.snapshot_bytes == 0 && !changes.is_continued {
            self.snapshot_bytes = self.bytes_since_snapshot;
        }
        self.admitted.extend(changes.admitted);
        self.admitted.drain(..self.admitted.len().saturating_sub(DEDUP_WINDOW));
        for (key, value) in changes.entries {
            if let Some(stage_state) = &mut self.stage_state {
                stage_state.restore(&key, value.clone());
            }
            self.state.set(key, value);
        }
        Ok(())
    }
}

/// Returns the index after the last complete checkpoint in `log`. Blocks.
pub(in crate::flow) fn last_checkpoint_end(log: &SegmentLog) -> Result<u64> {
    let first = log.first();
    let mut end = log.next();
    while end > first && record::decode_header(&read_record(log, end - 1)?)?.0.is_continued {
        end -= 1;
    }
    Ok(end)
}

/// Returns the first record of the last snapshot before `end`, which follows a complete checkpoint. Blocks.
pub(in crate::flow) fn snapshot_before(log: &SegmentLog, end: u64) -> Result<u64> {
    Ok(record::decode_header(&read_record(log, end - 1)?)?.0.snapshot_record)
}

/// Returns the epoch in which a record was written. Blocks.
pub(in crate::flow) fn epoch_at(log: &SegmentLog, index: u64) -> Result<u64> {
    Ok(record::decode_header(&read_record(log, index)?)?.0.epoch)
}

/// Reads the records in `range` until they have `max_bytes`. Blocks.
pub(in crate::flow) fn read_records(
    log: &SegmentLog,
    range: Range<u64>,
    max_bytes: usize,
) -> Result<Vec<Bytes>> {
    let mut records = Vec::new();
    let mut bytes = 0;
    for index in range {
        let record = read_record(log, index)?;
        bytes += record.len();
        records.push(record);
        if bytes >= max_bytes {
            break;
        }
    }
    Ok(records)
}

pub(super) fn read_record(log: &SegmentLog, index: u64) -> Result<Bytes> {
    log.read(index)?.ok_or_else(|| missing_record(index))
}

pub(super) fn missing_record(index: u64) -> Error {
    Error::internal(format!("record {index} of a ledger is missing"))
}
