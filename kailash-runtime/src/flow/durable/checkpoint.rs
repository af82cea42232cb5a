//! Writes the checkpoints of a node: its input offsets, its state changes and its emitted items.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use kailash_core::{
    Error, ErrorKind, Result, RunId, Text, Value,
    node::{Item, Outputs, StageState, is_runtime_entry},
};

use super::{
    ledger::Ledger,
    record::{
        DurableLinkId, EncodedRecord, LedgerOffset, RecordEncoder, StateEntry, decode_outputs, encode_outputs,
    },
    recovery::RecoveredCheckpoint,
    store::{changed_error, hash_of},
    subscription::LedgerSubscription,
};
use crate::flow::{
    change::SHAPE_KEY,
    codec,
    dedup::{DEDUP_WINDOW, DedupEntry},
    partitioning::PartitionRule,
};

/// The number of record bytes after which a small state gets a new snapshot. Records before a snapshot can be purged.
const SNAPSHOT_INTERVAL_BYTES: usize = 1 << 20;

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
    state: HashMap<Text, Value>,
    changes: Vec<StateEntry>,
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
            changes: Vec::new(),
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
    pub(in crate::flow) fn state(&mut self) -> StageState {
        let copy = || self.state.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        let mut state = self.stage_state.take().unwrap_or_else(copy);
        state.restore(&SHAPE_KEY.into(), None);
        state
    }

    /// Removes all entries of the node itself with the next checkpoint.
    pub(in crate::flow) fn clear_state(&mut self) {
        self.stage_state = None;
        let removed = self.state.extract_if(|name, _| !is_runtime_entry(name));
        self.changes.extend(removed.map(|(name, _)| (name, None)));
    }

    /// Returns the keys of that state.
    pub(in crate::flow) fn keys(&self) -> impl Iterator<Item = &Text> {
        self.state.keys()
    }

    /// Returns the keys that the next checkpoint sets or removes.
    pub(in crate::flow) fn changed_keys(&self) -> impl Iterator<Item = &Text> {
        self.changes.iter().map(|(key, _)| key)
    }

    /// Returns one entry of that state.
    pub(in crate::flow) fn entry(&self, key: &str) -> Option<&Value> {
        self.state.get(key)
    }

    /// Removes the state, so that it can be freed elsewhere. No checkpoint may follow.
    pub(in crate::flow) fn take_state(&mut self) -> impl Send + 'static {
        std::mem::take(&mut self.state)
    }

    /// Collects the state changes of a successful batch, or of a successful part of one.
    pub(in crate::flow) fn record_changes(&mut self, state: Option<&mut StageState>) {
        for (key, value) in state.map(StageState::take_changes).unwrap_or_default() {
            match &value {
                Some(value) => self.state.insert(key.clone(), value.clone()),
                None => self.state.remove(&key),
            };
            self.changes.push((key, value));
        }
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
        mut reject: impl FnMut(&Error) -> Result<()>,
    ) -> Result<()> {
        let mut offsets = Vec::new();
        let mut acks = Vec::new();
        let mut moved = false;
        for link in links {
            moved |= link.has_moved();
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
            return Ok(());
        }
        let final_outputs = final_outputs.map(|outputs| self.spill(outputs)).transpose()?;
        let mut encoder = self.encoder();
        let mut entries = std::mem::take(&mut self.changes);
        let mut first_to_write = self.admitted.len() - std::mem::take(&mut self.unwritten_admitted);
        let is_snapshot = self.state.is_empty() && self.admitted.is_empty()
            || self.bytes_since_snapshot > SNAPSHOT_INTERVAL_BYTES + 4 * self.snapshot_bytes;
        if is_snapshot {
            first_to_write = 0;
            entries = self.state.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        }
        entries.iter().try_for_each(|entry| encoder.add_entry(entry))?;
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
        self.ledger.append(records, self.snapshot_record, final_outputs.is_some(), acks)
    }

    /// Writes a checkpoint that differs from the last only in one entry of the state. Does not wait for the disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) fn commit_entry(&mut self, key: &Text, value: Option<Value>) -> Result<()> {
        let mut encoder = self.encoder();
        encoder.add_entry(&(key.clone(), value.clone()))?;
        match value {
            Some(value) => self.state.insert(key.clone(), value),
            None => self.state.remove(key),
        };
        let records = encoder.finish(self.snapshot_record, self.offsets.clone(), Vec::new(), None)?;
        self.count(&records);
        self.ledger.append(records, self.snapshot_record, false, Vec::new())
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

    /// Waits until all checkpoints are on disk.
    ///
    /// # Errors
    /// The error that failed the ledger.
    pub(in crate::flow) async fn flush(&self) -> Result<()> {
        self.ledger.index().flush().await
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::log::Folder;
    use tokio::sync::Notify;

    use super::*;
    use crate::flow::durable::{ItemFilter, LedgerPoll, LedgerSource};

    const LINK_ID: fn(&str) -> DurableLinkId =
        |input| DurableLinkId { from: "a".into(), output: "out".into(), input: input.into() };

    fn open(folder: &std::path::Path) -> CheckpointWriter {
        let flow = RunId::from_u128(1);
        let (ledger, recovered) =
            Ledger::open(Folder::open(folder).unwrap(), flow, 2, RecoveredCheckpoint::default()).unwrap();
        CheckpointWriter::new(ledger, recovered, Text::default())
    }

    #[tokio::test]
    async fn final_outputs_may_be_larger_than_a_record() {
        let folder = tempfile::tempdir().unwrap();
        let outputs: Outputs = [None, Some(Value::bytes(vec![7_u8; 17 << 20]))].into_iter().collect();
        let mut writer = open(folder.path());
        writer.commit(std::iter::empty(), Vec::new(), Some(&outputs), |error| Err(error.clone())).unwrap();
        writer.flush().await.unwrap();
        drop(writer);
        assert!(open(folder.path()).take_final_outputs().unwrap() == Some(outputs));
    }

    #[tokio::test]
    async fn fingerprints_are_written_at_linear_cost_and_the_newest_are_recovered() {
        let folder = tempfile::tempdir().unwrap();
        let count = 8 * DEDUP_WINDOW as u64;
        let mut writer = open(folder.path());
        let mut bytes = 0;
        let mut rewrites = 0;
        for first in (0..count).step_by(256) {
            (first..first + 256).for_each(|number| writer.admit((number, !number)));
            let snapshot_record = writer.snapshot_record;
            let bytes_since_snapshot = writer.bytes_since_snapshot;
            writer.commit(std::iter::empty(), Vec::new(), None, |error| Err(error.clone())).unwrap();
            rewrites += usize::from(writer.snapshot_record != snapshot_record);
            bytes += writer.bytes_since_snapshot
                - if writer.snapshot_record == snapshot_record { bytes_since_snapshot } else { 0 };
        }
        writer.flush().await.unwrap();
        drop(writer);
        assert!(rewrites > 0 && (bytes as u64) < 25 * count, "{bytes} bytes, {rewrites} rewrites");
        let newest = (count - DEDUP_WINDOW as u64..count).map(|number| (number, !number));
        assert!(open(folder.path()).admitted().eq(newest));
    }

    /// The second node consumes the items of the first, and both commit a checkpoint for each item.
    #[tokio::test]
    async fn consumed_records_are_purged_and_unchanged_state_is_preserved() {
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let size = |index: usize| -> u64 {
            let files = std::fs::read_dir(folders[index].path()).unwrap();
            // A file that is being purged counts as empty.
            files.map(|file| file.unwrap().metadata().map_or(0, |file| file.len())).sum()
        };
        let mut peak = 0;
        for round in 0..3 {
            let [mut producer, mut consumer] = [0, 1].map(|index| open(folders[index].path()));
            assert_eq!(producer.state().get("once"), (round > 0).then_some(&Value::Null));
            if round == 0 {
                let mut state = StageState::default();
                state.set("once", Value::Null);
                producer.record_changes(Some(&mut state));
            }
            let offset = consumer.offset(&LINK_ID("x")).unwrap_or_default();
            let wakeup = Arc::new(Notify::new());
            let mut link = {
                let source = LedgerSource::local(producer.ledger(), (1, 1000), offset, &wakeup).unwrap();
                let filter = ItemFilter { output: 1, path: None, key: None, replicas: 1, replica: 0 };
                LedgerSubscription::new(LINK_ID("x"), source, (filter, 1000), 1)
            };
            for step in 0..200_i64 {
                let item =
                    Item::from(Value::bytes(vec![0_u8; 100_000])).with_meta("turn", round * 200 + step);
                let items = vec![(0, Item::from(step)), (1, item)];
                producer.commit(std::iter::empty(), items, None, |error| Err(error.clone())).unwrap();
                producer.flush().await.unwrap();
                let LedgerPoll::Items(items) = link.poll(10) else { panic!("expected items") };
                let steps =
                    items.iter().map(|item| item.meta.as_ref().unwrap().get("turn").unwrap().as_i64());
                assert_eq!(steps.collect::<Vec<_>>(), [Some(round * 200 + step)]);
                consumer
                    .commit([&mut link].into_iter(), Vec::new(), None, |error| Err(error.clone()))
                    .unwrap();
                consumer.flush().await.unwrap();
                peak = peak.max(size(0));
            }
        }
        assert!(peak > 8 << 20 && peak < 32 << 20, "{peak} bytes of 60 MB");
    }
}
