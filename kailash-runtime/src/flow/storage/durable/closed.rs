//! Reads and writes whole ledgers while no node runs, for a change of the flow. All functions block.

use std::{collections::HashMap, sync::Arc};

use kailash_core::{
    Error, Result, RunId, Text, Value,
    log::SegmentLog,
    node::{Item, Outputs, StageState},
};
use serde::{Deserialize, Serialize};

use super::{
    CheckpointStore, CheckpointWriter,
    record::{self, DurableLinkId, LedgerOffset},
    recovery::{RecoveredCheckpoint, last_checkpoint_end, read_record},
};
use crate::flow::storage::{codec::estimate_bytes, dedup::DedupEntry, partition_key::PartitionRule};

/// The approximate size of a checkpoint of a backlog.
const BACKLOG_BATCH_BYTES: usize = 1 << 20;

/// The saved state of one replica.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(in crate::flow) struct SavedState {
    pub(in crate::flow) entries: HashMap<Text, Value>,
    /// The recent deduplication entries, oldest first.
    pub(in crate::flow) admitted: Vec<DedupEntry>,
    /// The final outputs, if the node has ended.
    #[serde(skip)]
    pub(in crate::flow) end: Option<Outputs>,
    /// `None` if the replica has no checkpoint.
    pub(in crate::flow) partition_rule: Option<PartitionRule>,
    /// How many items of its durable links the replica has passed, its own and those of other replicas.
    pub(in crate::flow) passed_items: u64,
}

/// A ledger to which no node writes, with the facts of its last checkpoint.
pub(in crate::flow) struct ClosedLedger {
    flow: RunId,
    log: SegmentLog,
    /// The index after the last complete checkpoint.
    pub(super) next_record: u64,
    offsets: Vec<(DurableLinkId, LedgerOffset)>,
    emitted: Vec<u64>,
    /// The hash of the node's inputs, if it has ended.
    end: Option<Text>,
    /// `None` if it has no checkpoint.
    pub(in crate::flow) partition_rule: Option<PartitionRule>,
}

impl ClosedLedger {
    pub(in crate::flow) fn new(log: SegmentLog, flow: RunId) -> Result<Self> {
        let next_record = last_checkpoint_end(&log)?;
        let mut this = Self {
            flow,
            log,
            next_record,
            offsets: Vec::new(),
            emitted: Vec::new(),
            end: None,
            partition_rule: None,
        };
        if next_record == this.log.first() {
            return Ok(this);
        }

        let mut last = record::decode(&read_record(&this.log, next_record - 1)?)?;
        this.partition_rule = Some(last.header.partition_rule());
        this.end = last.header.take_final_outputs().map(|_| last.header.inputs_hash.clone());
        this.offsets = last.header.offsets;
        this.emitted = last.header.emitted_before;
        for (output, _) in &last.items {
            this.emitted[*output] += 1;
        }
        Ok(this)
    }

    /// Returns the index of the oldest record that is not purged.
    pub(super) fn first_record(&self) -> u64 {
        self.log.first()
    }

    /// Returns the hash of the node's inputs, if it has ended.
    pub(in crate::flow) fn end(&self) -> Option<&Text> {
        self.end.as_ref()
    }

    /// Returns the offset that the node has stored for an incoming link.
    pub(in crate::flow) fn offset(&self, link: &DurableLinkId) -> Option<LedgerOffset> {
        self.offsets.iter().find(|(id, _)| id == link).map(|(_, offset)| *offset)
    }

    /// Returns `offset` if it lies in this ledger. Otherwise a reader starts at the first record, as a running one does.
    pub(in crate::flow) fn valid_offset(&self, offset: LedgerOffset) -> LedgerOffset {
        let is_valid = offset.flow.is_none_or(|flow| flow == self.flow)
            && (self.log.first()..=self.next_record).contains(&offset.record);
        if is_valid { offset } else { LedgerOffset::default() }
    }

    /// Returns the offset after the last item of `output`.
    pub(in crate::flow) fn end_offset(&self, output: usize) -> LedgerOffset {
        let consumed = self.emitted.get(output).copied().unwrap_or(0);
        LedgerOffset { flow: Some(self.flow), record: self.next_record, item: 0, consumed, checksum: None }
    }

    /// Returns the number of items of `output` after `offset`.
    pub(in crate::flow) fn count_after(&self, output: usize, offset: LedgerOffset) -> u64 {
        self.end_offset(output).consumed.saturating_sub(offset.consumed)
    }

    /// Calls `visit` with each encoded record from the index `from` on.
    pub(in crate::flow) fn for_each_record(
        &self,
        from: u64,
        mut visit: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        self.log.scan(from.max(self.log.first()), self.next_record, |_, record| visit(record))
    }

    pub(in crate::flow) fn read_state(&self) -> Result<SavedState> {
        let mut recovered = RecoveredCheckpoint::default();
        recovered.advance(&self.log)?;
        recovered.into_saved_state()
    }
}

impl SavedState {
    /// Writes the state as the only checkpoint of an empty ledger.
    pub(in crate::flow) fn write(self, mut ledger: CheckpointWriter) -> Result<()> {
        let mut entries: StageState = self.entries.into_iter().collect();
        entries.mark_all_changed();
        ledger.partition_rule = self.partition_rule;
        ledger.record_changes(Some(&mut entries));
        for entry in self.admitted {
            ledger.admit(entry);
        }
        write_checkpoint(&mut ledger, Vec::new(), self.end.as_ref())
    }
}

/// Writes a ledger that holds only items, on its one output, and has ended.
pub(in crate::flow) struct BacklogWriter {
    writer: CheckpointWriter,
    batch: Vec<(usize, Item)>,
    batch_bytes: usize,
    count: u64,
}

impl BacklogWriter {
    pub(in crate::flow) fn new(store: &dyn CheckpointStore, name: &Text) -> Result<Self> {
        let writer = store.open_checkpoints(name, 1, "", None)?;
        // A ledger without a reader would purge its items at once.
        writer.ledger().add_reader(0, usize::MAX, LedgerOffset::default(), &Arc::default());
        Ok(Self { writer, batch: Vec::new(), batch_bytes: 0, count: 0 })
    }

    pub(in crate::flow) fn push(&mut self, item: Item) -> Result<()> {
        self.batch_bytes += size_of::<Item>() + estimate_bytes(&item.value);
        self.batch.push((0, item));
        self.count += 1;
        if self.batch_bytes < BACKLOG_BATCH_BYTES {
            return Ok(());
        }

        self.batch_bytes = 0;
        write_checkpoint(&mut self.writer, std::mem::take(&mut self.batch), None)
    }

    /// Ends the ledger, and returns the number of its items.
    pub(in crate::flow) fn finish(mut self) -> Result<u64> {
        write_checkpoint(&mut self.writer, self.batch, Some(&Outputs::default()))?;
        Ok(self.count)
    }
}

fn write_checkpoint(
    writer: &mut CheckpointWriter,
    items: Vec<(usize, Item)>,
    end: Option<&Outputs>,
) -> Result<()> {
    writer.commit(std::iter::empty(), items, end, |error: &Error| Err(error.clone()))?;
    pollster::block_on(writer.flush())
}
