//! The newest records of a ledger as items, so that its readers need neither the disk nor a decoder.

use std::{collections::VecDeque, num::NonZeroU32, sync::Arc};

use bytes::Bytes;
use kailash_core::{Result, RunId, node::Item};

use super::record::{self, DecodedRecord, EncodedRecord};

/// The size of the cache, beside the records that are not on disk yet.
pub(super) const MAX_CACHED_BYTES: usize = 4 << 20;

/// The items of a record.
pub(super) struct LedgerBatch {
    index: u64,
    bytes: usize,
    /// `None` for a batch that was cached when it was written: its readers share the disk of its ledger.
    pub(super) checksum: Option<NonZeroU32>,
    pub(super) session: Option<RunId>,
    pub(super) items: Vec<(usize, Item)>,
}

impl LedgerBatch {
    /// Decodes `records`, whose indices start at `first`.
    ///
    /// # Errors
    /// A corrupt record or a newer format.
    pub(super) fn decode_all(first: u64, records: &[Bytes]) -> Result<VecDeque<Arc<Self>>> {
        let batch = |(index, record): (u64, &Bytes)| {
            let checksum = Some(record::checksum(record));
            let DecodedRecord { header, items } = record::decode(record)?;
            Ok(Arc::new(Self { index, bytes: record.len(), checksum, session: header.session, items }))
        };
        (first..).zip(records).map(batch).collect()
    }

    pub(super) fn index(&self) -> u64 {
        self.index
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// The requested batch is not cached and must be read from the log.
#[derive(Debug)]
pub(super) struct CacheMiss;

/// Consecutive batches.
#[derive(Default)]
pub(super) struct BatchCache {
    /// Each with the value that `pushed_bytes` had before it.
    batches: VecDeque<(u64, Arc<LedgerBatch>)>,
    pushed_bytes: u64,
}

impl BatchCache {
    pub(super) fn push(&mut self, index: u64, EncodedRecord { bytes, session, items }: EncodedRecord) {
        let batch = LedgerBatch { index, bytes: bytes.len(), checksum: None, session, items };
        self.batches.push_back((self.pushed_bytes, Arc::new(batch)));
        self.pushed_bytes += bytes.len() as u64;
    }

    pub(super) fn get(&self, index: u64) -> Result<Arc<LedgerBatch>, CacheMiss> {
        self.entry(index).map(|(_, batch)| Arc::clone(batch)).ok_or(CacheMiss)
    }

    /// Returns the size of the batches from `index` on, if that one is cached.
    pub(super) fn bytes_from(&self, index: u64) -> Option<u64> {
        self.entry(index).map(|(before, _)| self.pushed_bytes - before)
    }

    pub(super) fn starts_after(&self, index: u64) -> bool {
        self.batches.front().is_some_and(|(_, first)| first.index > index)
    }

    /// Removes the batches before `index`.
    pub(super) fn remove_before(&mut self, index: u64) {
        while self.batches.pop_front_if(|(_, batch)| batch.index < index).is_some() {}
    }

    /// Removes the oldest batches before `index` while the cache is over its size.
    pub(super) fn shrink_before(&mut self, index: u64) {
        let first_kept_byte = self.pushed_bytes.saturating_sub(MAX_CACHED_BYTES as u64);
        while self
            .batches
            .pop_front_if(|(before, batch)| *before < first_kept_byte && batch.index < index)
            .is_some()
        {}
    }

    fn entry(&self, index: u64) -> Option<&(u64, Arc<LedgerBatch>)> {
        let position = index.checked_sub(self.batches.front()?.1.index)?;
        self.batches.get(usize::try_from(position).ok()?)
    }
}
