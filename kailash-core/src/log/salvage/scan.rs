//! Scans a damaged segment for valid records and for the holes between them.
//!
//! ```text
//! │ 0 │ 1 │ 2 │ ~~~~~ │ 4 │ 5 │ ~~~~~~~~~~~~~~~~ │ 8 │ 9 │
//!   proven      3       proven       6, 7            found
//! ```
//! A record is *valid* if its checksum is correct for this segment. That alone does not make it a record of the log,
//! because a body may contain the bytes of a valid record. Examples are a journal that a workflow read, or a forged
//! response. A valid record therefore counts as:
//!
//! - *proven* if the chain of record lengths leads to it from the start of the segment. The chain skips a single bad
//!   record if its length leads to a valid record with the following index. It also skips one whose checksum is correct
//!   for the length that would lead there. In both cases only the body, checksum or length was damaged. The scan never
//!   looks inside a proven or skipped record.
//! - *found* if the chain broke and a byte search located it. It must start after the extent that the bad record
//!   claims. Its index must be above all proven ones, below those of the next segment, and low enough for the records
//!   in between to fit. Found records that contradict each other are all dropped. The rest is correct unless a body was
//!   forged for this exact damage, so callers must not act on it.
//!
//! The scan cannot determine which runs the lost records belonged to, and a log that lost its last segments entirely
//! looks complete. At the end of the last segment it applies the same rule as opening the log: a write that no later
//! write follows was never acknowledged.

use std::convert::Infallible;

use super::super::{
    record::{self, HEADER_BYTES, RecordView},
    segment::{RECORDS_OFFSET, SegmentTail, classify_tail},
};

/// A record with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ValidRecord {
    pub(super) index: u64,
    /// The offset in the segment.
    pub(super) offset: usize,
    pub(super) size: usize,
    pub(super) proven: bool,
}

/// A byte range that should contain records but does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentHole {
    pub(super) from: usize,
    pub(super) to: usize,
    /// The index of the first missing record. `next` is the index of the next present one.
    pub(super) first_missing: u64,
    pub(super) next: Option<u64>,
    /// Whether all records of the segment are proven, so that the missing indices are certain.
    pub(super) certain: bool,
}

impl SegmentHole {
    /// Returns the number of lost records, if it is known.
    pub(super) fn lost(&self) -> Option<u64> {
        Some(self.next? - self.first_missing)
    }
}

/// Scans the bytes of one segment.
#[derive(Clone, Copy)]
pub(super) struct SegmentScanner<'b> {
    pub(super) bytes: &'b [u8],
    pub(super) first: u64,
    pub(super) salt: u32,
    /// The first index of the next segment, or `None` for the last segment.
    pub(super) limit: Option<u64>,
}

/// Consecutive records, found by following their lengths from one offset.
struct RecordChain {
    records: Vec<ValidRecord>,
    /// The end offset. `next` is the index of the record expected there.
    end: usize,
    next: u64,
    /// Whether no acknowledged record follows the chain.
    is_complete: bool,
}

impl RecordChain {
    fn first(&self) -> u64 {
        self.records.first().map_or(self.next, |record| record.index)
    }
}

/// Returns the records of a segment and the holes between them, in order. Bytes before the offset `unreadable` may have
/// been acknowledged.
pub(super) fn scan(
    segment: SegmentScanner<'_>,
    unreadable: Option<usize>,
) -> (Vec<ValidRecord>, Vec<SegmentHole>) {
    let mut chains = vec![segment.follow_chain(RECORDS_OFFSET.min(segment.bytes.len()), segment.first, true)];
    while let Some(chain) = chains.last().filter(|chain| !chain.is_complete).and_then(|last| {
        let start = segment.search(segment.search_start(last), &chains)?;
        Some(segment.follow_chain(start.offset, start.index, false))
    }) {
        chains.push(chain);
    }
    let acknowledged_end =
        chains.last().filter(|last| last.is_complete || segment.is_torn(last)).map(|last| last.end);
    let readable_end = acknowledged_end.filter(|end| unreadable.is_none_or(|unreadable| unreadable <= *end));
    let records = consistent_records(&chains);
    let holes = segment.holes(&records, readable_end.unwrap_or(segment.bytes.len()));
    (records, holes)
}

/// Returns the records of the chains that no other chain contradicts. Indices must only increase.
fn consistent_records(chains: &[RecordChain]) -> Vec<ValidRecord> {
    let is_consistent = |position: usize| {
        position == 0
            || chains[..position].iter().all(|earlier| earlier.next <= chains[position].first())
                && chains[position + 1..].iter().all(|later| chains[position].next <= later.first())
    };
    (0..chains.len())
        .filter(|position| is_consistent(*position))
        .flat_map(|position| chains[position].records.iter().copied())
        .collect()
}

impl<'b> SegmentScanner<'b> {
    /// Returns the valid record at `offset`.
    fn valid_record_at(&self, offset: usize) -> Option<RecordView<'b>> {
        record::decode(self.bytes.get(offset..)?, self.salt).filter(|view| self.contains_index(view.index))
    }

    fn contains_index(&self, index: u64) -> bool {
        index >= self.first && self.limit.is_none_or(|limit| index < limit)
    }

    /// Follows record lengths from `offset`, where index `next` is expected, and skips single bad records.
    fn follow_chain(&self, offset: usize, next: u64, proven: bool) -> RecordChain {
        let mut chain = RecordChain { records: Vec::new(), end: offset, next, is_complete: false };
        loop {
            while let Some(view) = self.valid_record_at(chain.end).filter(|view| view.index == chain.next) {
                let size = view.size();
                chain.records.push(ValidRecord { index: chain.next, offset: chain.end, size, proven });
                chain.end += size;
                chain.next += 1;
            }
            // An unproven index cannot show that the rest is a torn write.
            chain.is_complete = chain.end == self.bytes.len() || proven && self.is_torn(&chain);
            match (!chain.is_complete).then(|| self.skip_bad_record(chain.end, chain.next)).flatten() {
                Some(next_offset) => chain.end = next_offset,
                None => return chain,
            }
            chain.next += 1;
        }
    }

    /// Returns whether the bytes after a chain were never acknowledged, because no later write follows.
    fn is_torn(&self, chain: &RecordChain) -> bool {
        let read = |offset: usize, length: usize| Ok::<_, Infallible>(&self.bytes[offset..offset + length]);
        let tail = chain.end..self.bytes.len();
        self.limit.is_none() && classify_tail(read, tail, chain.next, self.salt) == Ok(SegmentTail::Torn)
    }

    /// Returns the offset of the record after the bad one at `offset`, if it is certain.
    fn skip_bad_record(&self, offset: usize, bad: u64) -> Option<usize> {
        let is_next =
            |candidate: &usize| self.valid_record_at(*candidate).is_some_and(|view| view.index == bad + 1);
        let by_length = record::peek(&self.bytes[offset..]).map(|view| offset + view.size()).filter(is_next);
        by_length.or_else(|| {
            (offset + HEADER_BYTES..self.bytes.len()).find(|candidate| {
                // Compare the index first, because that is cheap.
                record::peek(&self.bytes[*candidate..]).is_some_and(|view| view.index == bad + 1)
                    && is_next(candidate)
                    && record::is_valid_except_length(&self.bytes[offset..*candidate], self.salt)
            })
        })
    }

    /// Returns the offset at which to search after a chain. The search skips the body that the bad record claims, which
    /// is indistinguishable from a real body. If it claims more bytes than remain, as a torn record does, that skips
    /// the rest of the segment.
    fn search_start(&self, chain: &RecordChain) -> usize {
        let claimed = record::parse_header(&self.bytes[chain.end..]).filter(|header| {
            header.index == chain.next && header.write <= chain.next && header.len <= record::MAX_BODY_BYTES
        });
        chain.end + claimed.map_or(1, |header| HEADER_BYTES + header.len)
    }

    /// Searches from offset `from` for the next plausible record of the log.
    fn search(&self, from: usize, chains: &[RecordChain]) -> Option<ValidRecord> {
        let proven = chains.first()?;
        let is_plausible = |offset: usize, view: &RecordView<'_>| {
            let max_records = (offset - proven.end) / HEADER_BYTES;
            view.write <= view.index
                && self.contains_index(view.index)
                && view.index > proven.next
                && view.index - proven.next <= max_records as u64
        };
        (from..self.bytes.len()).find_map(|offset| {
            // Run the cheap checks first.
            let index = record::peek(&self.bytes[offset..]).filter(|view| is_plausible(offset, view))?.index;
            let size = self.valid_record_at(offset)?.size();
            let record = ValidRecord { index, offset, size, proven: false };
            (!self.is_copy(&record, chains)).then_some(record)
        })
    }

    /// Returns whether the same bytes occur in an earlier chain, which means that a body contains a copy of them.
    fn is_copy(&self, record: &ValidRecord, chains: &[RecordChain]) -> bool {
        let bytes = |record: &ValidRecord| &self.bytes[record.offset..record.offset + record.size];
        chains.iter().any(|chain| {
            let earlier = chain.records.binary_search_by_key(&record.index, |earlier| earlier.index);
            earlier.is_ok_and(|earlier| bytes(&chain.records[earlier]) == bytes(record))
        })
    }

    /// Returns the holes between `records`, up to the offset `end`.
    fn holes(&self, records: &[ValidRecord], end: usize) -> Vec<SegmentHole> {
        let certain = records.iter().all(|record| record.proven);
        let hole = |from, to, first_missing, next| SegmentHole { from, to, first_missing, next, certain };
        let mut holes = Vec::new();
        let mut offset = RECORDS_OFFSET.min(end);
        let mut next = self.first;
        for record in records {
            if (offset, next) != (record.offset, record.index) {
                holes.push(hole(offset, record.offset, next, Some(record.index)));
            }
            offset = record.offset + record.size;
            next = record.index + 1;
        }
        if offset < end || self.limit.is_some_and(|limit| limit > next) {
            holes.push(hole(offset, end, next, self.limit));
        }
        holes
    }
}
