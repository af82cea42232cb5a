//! Writes the checkpoints of a node: its input offsets, its state changes and its emitted items.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result, RunId, Text, Value,
    node::{HandedEntries, HandedValue, Item, Outputs, StageState, is_runtime_entry},
};

use super::{
    commit_log::{FlowCommits, Urgency},
    ledger::{EncodedCheckpoint, Ledger},
    record::{
        DurableLinkId, EncodedRecord, LedgerOffset, RecordEncoder, decode_outputs, encode_outputs,
        encode_set_entry,
    },
    recovery::RecoveredCheckpoint,
    state_copy::{StateCopy, UnwrittenChanges},
    store::{changed_error, hash_of},
    subscription::LedgerSubscription,
};
use crate::flow::storage::{
    codec,
    dedup::{DEDUP_WINDOW, DedupEntry},
    partition_key::PartitionRule,
    set_aside::set_aside_key,
    shape::SHAPE_KEY,
};

/// The state key of the batch that is being written.
pub(in crate::flow) const OPEN_BATCH_KEY: &str = "\0open batch";

/// The record bytes between two snapshots of a large state, beside four times its size.
const SNAPSHOT_INTERVAL_BYTES: usize = 1 << 20;

/// Returns the number of record bytes after which a state of `snapshot_bytes` gets a new snapshot.
///
/// Snapshots take a twentieth of a ledger, or up to a quarter for a large state, whose records would take long to read. The
/// records before a snapshot can be purged, and those that are still in a commit log need not be written again.
fn snapshot_interval(snapshot_bytes: usize) -> usize {
    (20 * snapshot_bytes).min(4 * snapshot_bytes + SNAPSHOT_INTERVAL_BYTES)
}

/// The maximum size of final outputs in a record header. Larger outputs are stored as state entries of this size.
const OUTPUTS_CHUNK_BYTES: usize = 8 << 20;

/// Returns the key of such an entry. A node that has ended is never opened again, so no stage sees it.
fn chunk_key(number: usize) -> Text {
    format!("\0outputs/{number}").into()
}

/// Writes the checkpoints of one node replica to its ledger.
pub(in crate::flow) struct CheckpointWriter {
    ledger: Arc<Ledger>,
    session: RunId,
    /// The state after the last successful batch, and the changes to it that are not written yet.
    state: StateCopy,
    changes: UnwrittenChanges,
    /// A copy of `state` that was made before the start, until the stage takes it.
    stage_state: Option<StageState>,
    /// The recent deduplication entries, oldest first, and how many of the newest are not written yet.
    admitted: VecDeque<DedupEntry>,
    unwritten_admitted: usize,
    /// The record at which the last snapshot starts, the bytes written from there on, and the size of the snapshot.
    snapshot_record: u64,
    bytes_since_snapshot: usize,
    snapshot_bytes: usize,
    /// The index of the next record, and the number of items that each output emitted before it.
    next_record: u64,
    emitted: Vec<u64>,
    /// The input offsets of the last checkpoint.
    offsets: Vec<(DurableLinkId, LedgerOffset)>,
    final_outputs: Option<Outputs>,
    /// The hash of a source's inputs. A recorded end is valid only for the same inputs.
    inputs_hash: Text,
    /// The rule of the last checkpoint, which the next ones record too. A new ledger has none.
    pub(in crate::flow) partition_rule: Option<PartitionRule>,
}

impl CheckpointWriter {
    /// Creates the writer of `node` that continues from the `recovered` checkpoint. `inputs` are those of a source.
    ///
    /// # Errors
    /// Code `flow.changed` for a source that ended with other `inputs`.
    pub(in crate::flow) fn resume(
        ledger: Arc<Ledger>,
        recovered: RecoveredCheckpoint,
        node: &Text,
        inputs: &str,
    ) -> Result<Self> {
        let inputs_hash = Text::from(hash_of(inputs));
        if recovered.final_outputs.is_some() && recovered.inputs_hash != inputs_hash {
            let error = changed_error("the inputs of a source changed after it had ended");
            return Err(error.at(format!("node `{node}`")));
        }
        Ok(Self::new(ledger, recovered, inputs_hash))
    }

    fn new(ledger: Arc<Ledger>, recovered: RecoveredCheckpoint, inputs_hash: Text) -> Self {
        let RecoveredCheckpoint {
            offsets,
            state,
            stage_state,
            admitted,
            snapshot_record,
            snapshot_bytes,
            bytes_since_snapshot,
            final_outputs,
            inputs_hash: _,
            last_epoch: _,
            emitted,
            next_record,
            partition_rule,
        } = recovered;
        Self {
            ledger,
            session: RunId::generate(),
            state,
            changes: UnwrittenChanges::default(),
            stage_state,
            admitted,
            unwritten_admitted: 0,
            snapshot_record,
            bytes_since_snapshot,
            snapshot_bytes,
            next_record,
            emitted,
            offsets,
            final_outputs,
            inputs_hash,
            partition_rule,
        }
    }

    pub(in crate::flow) fn ledger(&self) -> &Arc<Ledger> {
        &self.ledger
    }

    /// Returns the recovered offset of the node on a link, if it has stored one.
    pub(in crate::flow) fn offset(&self, link_id: &DurableLinkId) -> Option<LedgerOffset> {
        self.offsets.iter().find(|(id, _)| id == link_id).map(|(_, offset)| *offset)
    }

    /// Returns the index of the next record.
    pub(in crate::flow) fn next_record(&self) -> u64 {
        self.next_record
    }

    /// Returns the last checkpoint, as a new start would read it from the ledger. It must be on disk.
    pub(in crate::flow) fn into_checkpoint(self) -> RecoveredCheckpoint {
        RecoveredCheckpoint {
            offsets: self.offsets,
            state: self.state,
            admitted: self.admitted,
            snapshot_record: self.snapshot_record,
            snapshot_bytes: self.snapshot_bytes,
            bytes_since_snapshot: self.bytes_since_snapshot,
            emitted: self.emitted,
            next_record: self.next_record,
            partition_rule: self.partition_rule,
            ..RecoveredCheckpoint::default()
        }
    }

    /// Returns the final outputs, if the node had already ended.
    ///
    /// # Errors
    /// The stored outputs are corrupt.
    pub(in crate::flow) fn take_final_outputs(&mut self) -> Result<Option<Outputs>> {
        let Some(outputs) = self.final_outputs.take() else { return Ok(None) };
        let chunks = (0..).map_while(|number| self.state.get(&chunk_key(number))?.as_bytes());
        let bytes = chunks.map(|chunk| &chunk[..]).collect::<Vec<_>>().concat();
        Ok(Some(if bytes.is_empty() { outputs } else { decode_outputs(codec::decode(&mut &bytes[..])?) }))
    }

    /// Moves final outputs into the state if they are too large for a record header. Returns what goes into the header.
    fn spill(&mut self, outputs: &Outputs) -> Result<Outputs> {
        let mut bytes = Vec::new();
        codec::encode(&mut bytes, &encode_outputs(outputs))?;
        if bytes.len() <= OUTPUTS_CHUNK_BYTES {
            return Ok(outputs.clone());
        }
        let mut chunks = StageState::default();
        for (number, chunk) in bytes.chunks(OUTPUTS_CHUNK_BYTES).enumerate() {
            chunks.set(chunk_key(number), Value::bytes(chunk.to_vec()));
        }
        self.record_changes(Some(&mut chunks));
        Ok(Outputs::default())
    }

    /// Returns the recent deduplication entries.
    pub(in crate::flow) fn admitted(&self) -> impl Iterator<Item = DedupEntry> {
        self.admitted.iter().copied()
    }

    /// Adds a deduplication entry to the next checkpoint.
    pub(in crate::flow) fn admit(&mut self, item: DedupEntry) {
        if self.admitted.len() == DEDUP_WINDOW {
            self.admitted.pop_front();
        }
        self.admitted.push_back(item);
        self.unwritten_admitted = self.admitted.len().min(self.unwritten_admitted + 1);
    }

    /// Records the new inputs of a reloaded source. They are stored with its end and compared at the next start.
    pub(in crate::flow) fn set_inputs(&mut self, inputs: &str) {
        self.inputs_hash = hash_of(inputs).into();
    }

    /// Returns the state after the last successful batch.
    ///
    /// # Errors
    /// An entry cannot be decoded.
    pub(in crate::flow) fn state(&mut self) -> Result<StageState> {
        let mut state = match self.stage_state.take() {
            Some(state) => state,
            None => self.state.entries()?,
        };
        let set_aside = (0..).map(set_aside_key).take_while(|key| self.state.get(key).is_some());
        for key in [SHAPE_KEY, OPEN_BATCH_KEY].map(Text::from).into_iter().chain(set_aside) {
            state.restore(&key, None);
        }
        Ok(state)
    }

    /// Removes one entry with the next checkpoint.
    pub(in crate::flow) fn remove_entry(&mut self, key: &str) {
        if self.state.get(key).is_some() {
            self.record_change(key.into(), None);
        }
    }

    /// Removes all entries of the node itself with the next checkpoint.
    pub(in crate::flow) fn clear_state(&mut self) {
        self.stage_state = None;
        for name in self.state.remove_if(|name| !is_runtime_entry(name)) {
            self.changes.push((name, None));
        }
    }

    /// Returns the keys of that state.
    pub(in crate::flow) fn keys(&self) -> impl Iterator<Item = &Text> {
        self.state.keys()
    }

    /// Returns the keys that the next checkpoint sets or removes.
    pub(in crate::flow) fn changed_keys(&self) -> impl Iterator<Item = &Text> {
        self.changes.keys()
    }

    /// Returns one entry of that state, unless the stage has handed it over.
    pub(in crate::flow) fn entry(&self, key: &str) -> Option<&Value> {
        self.state.get(key)
    }

    /// Removes the state, so that it can be freed elsewhere. No checkpoint may follow.
    pub(in crate::flow) fn take_state(&mut self) -> impl Send + 'static {
        std::mem::take(&mut self.state)
    }

    /// Collects the state changes of a successful batch, or of a successful part of one.
    pub(in crate::flow) fn record_changes(&mut self, state: Option<&mut StageState>) {
        let Some(state) = state else { return };
        let HandedEntries { entries, bytes } = state.take_handed_over(encode_set_entry);
        for (key, handed) in entries {
            match handed {
                HandedValue::Encoded(range) => self.record_encoded(key, &bytes[range]),
                HandedValue::Plain(value) => self.record_handed_over(key, value),
            }
        }

        for (key, value) in state.take_changes() {
            self.record_change(key, value);
        }
    }

    fn record_handed_over(&mut self, key: Text, value: Option<Value>) {
        let mut bytes = Vec::new();
        match value {
            Some(value) if encode_set_entry(&mut bytes, &key, &value).is_ok() => {
                self.record_encoded(key, &bytes);
            }
            // The checkpoint reports a value that cannot be encoded.
            value => self.record_change(key, value),
        }
    }

    fn record_encoded(&mut self, key: Text, entry: &[u8]) {
        self.state.set_encoded(key.clone(), entry);
        self.changes.push_encoded(key, entry);
    }

    fn record_change(&mut self, key: Text, value: Option<Value>) {
        self.state.set(key.clone(), value.clone());
        self.changes.push((key, value));
    }

    /// Writes a checkpoint: the input offsets, the state changes, the emitted `items` and, at the end, the final
    /// outputs. Calls `reject` for each item that is too large. Does not wait for the disk.
    ///
    /// # Errors
    /// The error that failed the ledger; the error of `reject`.
    pub(in crate::flow) fn commit<'s>(
        &mut self,
        links: impl Iterator<Item = &'s mut LedgerSubscription>,
        items: Vec<(usize, Item)>,
        final_outputs: Option<&Outputs>,
        reject: impl FnMut(&Error) -> Result<()>,
    ) -> Result<()> {
        match self.encode(links, items, final_outputs, reject)? {
            Some(checkpoint) => checkpoint.append(),
            None => Ok(()),
        }
    }

    /// Returns the checkpoint that [`commit`](Self::commit) would write, unless nothing has changed. It must be appended
    /// before the next one.
    ///
    /// # Errors
    /// The error of `reject`.
    pub(in crate::flow) fn encode<'s>(
        &mut self,
        links: impl Iterator<Item = &'s mut LedgerSubscription>,
        items: Vec<(usize, Item)>,
        final_outputs: Option<&Outputs>,
        mut reject: impl FnMut(&Error) -> Result<()>,
    ) -> Result<Option<EncodedCheckpoint>> {
        let mut offsets = Vec::new();
        let mut acks = Vec::new();
        let mut moved = false;
        let mut reads_early = false;
        let mut is_awaited = false;
        for link in links {
            moved |= link.has_moved();
            reads_early |= link.is_early();
            is_awaited |= link.is_offset_awaited();
            let (link_id, offset, ack) = link.checkpoint();
            offsets.push((link_id, offset));
            acks.push(ack);
        }
        if !moved
            && items.is_empty()
            && self.changes.is_empty()
            && self.unwritten_admitted == 0
            && final_outputs.is_none()
        {
            return Ok(None);
        }

        let is_position = moved && items.is_empty() && final_outputs.is_none();
        let urgency = match (is_awaited, is_position) {
            (true, _) => Urgency::AtOnce,
            (false, true) => Urgency::Position,
            (false, false) => Urgency::Items,
        };

        let final_outputs = final_outputs.map(|outputs| self.spill(outputs)).transpose()?;
        let mut encoder = self.encoder();
        let changes = std::mem::take(&mut self.changes);
        let mut first_to_write = self.admitted.len() - std::mem::take(&mut self.unwritten_admitted);
        let is_snapshot = self.state.is_empty() && self.admitted.is_empty()
            || self.bytes_since_snapshot > snapshot_interval(self.snapshot_bytes);
        if is_snapshot {
            first_to_write = 0;
            self.state.write_snapshot(&mut encoder)?;
        } else {
            changes.write(&mut encoder)?;
        }
        let admitted: Vec<_> = self.admitted.range(first_to_write..).copied().collect();
        if is_snapshot {
            self.snapshot_record = self.next_record;
            self.bytes_since_snapshot = 0;
            self.snapshot_bytes = encoder.len() + size_of_val(&admitted[..]);
        }
        for (output, item) in items {
            match encoder.add_item(output, item) {
                Err(error) if error.kind() == ErrorKind::Limit => reject(&error)?,
                result => {
                    result?;
                    self.emitted[output] += 1;
                }
            }
        }
        self.offsets.clone_from(&offsets);
        let records = encoder.finish(
            self.snapshot_record,
            offsets,
            admitted,
            final_outputs.as_ref().map(|outputs| (outputs, &self.inputs_hash)),
        )?;
        self.count(&records);
        Ok(Some(EncodedCheckpoint {
            ledger: Arc::clone(&self.ledger),
            records,
            snapshot_record: self.snapshot_record,
            ended: final_outputs.is_some(),
            acks,
            urgency,
            may_overtake: is_position && !reads_early,
        }))
    }

    /// Writes a checkpoint that differs from the last only in one entry of the state. Does not wait for the disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) fn commit_entry(&mut self, key: &Text, value: Option<Value>) -> Result<()> {
        self.commit_entries(vec![(key.clone(), value)])
    }

    /// Like [`commit_entry`](Self::commit_entry), for several entries at once.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) fn commit_entries(&mut self, entries: Vec<(Text, Option<Value>)>) -> Result<()> {
        let mut encoder = self.encoder();
        for entry in entries {
            encoder.add_entry(&entry)?;
            self.state.set(entry.0, entry.1);
        }
        let records = encoder.finish(self.snapshot_record, self.offsets.clone(), Vec::new(), None)?;
        self.count(&records);
        let checkpoint = EncodedCheckpoint {
            ledger: Arc::clone(&self.ledger),
            records,
            snapshot_record: self.snapshot_record,
            ended: false,
            acks: Vec::new(),
            urgency: Urgency::AtOnce,
            may_overtake: false,
        };
        checkpoint.append()
    }

    fn encoder(&self) -> RecordEncoder {
        RecordEncoder::new(self.emitted.clone())
            .written_in(self.ledger.epoch(), self.session)
            .partitioned_by(self.partition_rule)
    }

    fn count(&mut self, records: &[EncodedRecord]) {
        self.bytes_since_snapshot += records.iter().map(|record| record.bytes.len()).sum::<usize>();
        self.next_record += records.len() as u64;
    }

    /// Returns how many items the node should emit at most in its next batch. The result is at least 1.
    pub(in crate::flow) fn free_capacity(&self) -> usize {
        self.ledger.index().free_capacity().max(1)
    }

    /// Waits while the ledger applies backpressure.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) async fn wait_for_capacity(&self) -> Result<()> {
        self.ledger.index().wait_for_capacity().await
    }

    /// Waits until all checkpoints are on disk, and lets no commit wait meanwhile.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) async fn flush(&self) -> Result<()> {
        self.commit_within(Duration::ZERO);
        self.wait_for_disk().await
    }

    /// Brings the checkpoints to the disk no later than `interval` after the last commit.
    pub(in crate::flow) fn commit_within(&self, interval: Duration) {
        if let Some(commits) = self.ledger.commits()
            && self.ledger.index().has_unflushed()
        {
            commits.commit_within(interval);
        }
    }

    /// Waits until all checkpoints are on disk, whenever their commit is due.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) async fn wait_for_disk(&self) -> Result<()> {
        self.ledger.index().flush().await
    }

    /// Returns the least time between two commits. It is zero for a ledger without a commit log.
    pub(in crate::flow) fn sync_interval(&self) -> Duration {
        self.ledger.commits().map(FlowCommits::sync_interval).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
