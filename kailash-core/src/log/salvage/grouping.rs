//! Groups the recovered records of a damaged log by run, and determines which runs are uncertain.
//!
//! It is unknown which runs the lost records belonged to. An unfinished run may have lost its last records in any hole
//! after its last recovered record. It then looks as if it had never done the work that they describe. Two rules
//! exclude this:
//!
//! - A hole is *explained* if the gaps in the middle of other runs account for all records lost in it. Only proven
//!   records count, and only holes between proven records.
//! - A hole before the last record of a run cannot contain its end, because the records of a run are stored in order.
//!   Compaction breaks that order by moving old records after newer ones, so no run of a compacted log is cleared.

use std::collections::BTreeMap;

use super::{
    report::Uncertainty,
    scan::{SegmentHole, ValidRecord},
};
use crate::RunId;

/// The location of a record.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordLocation {
    /// The position of the segment in the log.
    pub(super) segment: usize,
    pub(super) record: ValidRecord,
}

/// The recovered records of one run.
#[derive(Default)]
pub(super) struct RunRecords {
    /// The locations by sequence number.
    locations: BTreeMap<u64, RecordLocation>,
    /// Whether an unproven tombstone of the run was found.
    maybe_pruned: bool,
}

impl RunRecords {
    /// Returns the number of records, and the number of consecutive records starting with the first.
    pub(super) fn counts(&self) -> (u64, u64) {
        let prefix =
            (0_u64..).zip(self.locations.keys()).take_while(|(expected, seq)| expected == *seq).count();
        (self.locations.len() as u64, prefix as u64)
    }

    pub(super) fn locate(&self, seq: u64) -> Option<RecordLocation> {
        self.locations.get(&seq).copied()
    }

    /// Returns the sequence number of the last record.
    pub(super) fn last(&self) -> u64 {
        self.locations.last_key_value().map_or(0, |(seq, _)| *seq)
    }

    /// Returns the gaps before present records: the log indices on both sides of each gap, and its number of records.
    fn gaps(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        let mut previous = 0;
        let mut expected = 0;
        self.locations.iter().filter(|(_, location)| location.record.proven).filter_map(
            move |(seq, location)| {
                let gap = (previous, location.record.index, seq - expected);
                previous = location.record.index;
                expected = seq + 1;
                (gap.2 > 0).then_some(gap)
            },
        )
    }

    fn has_gaps(&self) -> bool {
        self.counts().0 != self.counts().1
    }

    /// Returns whether any record of the run is unproven.
    fn is_unproven(&self) -> bool {
        self.maybe_pruned || self.locations.values().any(|location| !location.record.proven)
    }
}

/// The recovered records, grouped by run.
#[derive(Default)]
pub(super) struct RecordsByRun {
    pub(super) runs: BTreeMap<RunId, RunRecords>,
    /// Whether the log was compacted, or a compaction was in progress.
    pub(super) is_compacted: bool,
}

impl RecordsByRun {
    /// Adds record `seq` of `run`.
    pub(super) fn add_record(&mut self, run: RunId, seq: u64, location: RecordLocation) {
        let locations = &mut self.runs.entry(run).or_default().locations;
        let existing = locations.get(&seq);
        self.is_compacted |= existing.is_some();
        // Keep the first copy, which is at the original location, unless it is unproven and may not be a real record.
        if existing.is_none_or(|existing| !existing.record.proven && location.record.proven) {
            locations.insert(seq, location);
        }
    }

    /// Applies a tombstone of `run`.
    pub(super) fn add_tombstone(&mut self, run: RunId, proven: bool) {
        if proven {
            self.runs.remove(&run);
        } else if let Some(records) = self.runs.get_mut(&run) {
            records.maybe_pruned = true;
        }
    }

    /// Returns the runs that are unsafe to resume, each with the reason.
    pub(super) fn uncertainties(&self, holes: &[SegmentHole]) -> BTreeMap<RunId, Uncertainty> {
        let losses: Vec<&SegmentHole> = holes.iter().filter(|hole| hole.lost() != Some(0)).collect();
        let lossy = !losses.is_empty() || self.runs.values().any(RunRecords::has_gaps);
        let explained = self.explained_counts(&losses);
        let is_explained = |hole: &SegmentHole, count| hole.certain && hole.lost() == Some(count);
        let unexplained = losses.iter().zip(explained).filter(|(hole, count)| !is_explained(hole, *count));
        // The index at which the last unexplained hole starts.
        let last = unexplained.map(|(hole, _)| hole.first_missing).max();
        let uncertainty = |records: &RunRecords| {
            let end = records.locations.values().next_back().map_or(0, |location| location.record.index);
            if records.is_unproven() {
                Some(Uncertainty::Unproven)
            } else if lossy && self.is_compacted || last.is_some_and(|last| last > end) {
                Some(Uncertainty::End)
            } else {
                None
            }
        };
        self.runs.iter().filter_map(|(run, records)| Some((*run, uncertainty(records)?))).collect()
    }

    /// Returns, for each hole, how many of the records missing from runs can only have been in that hole.
    fn explained_counts(&self, holes: &[&SegmentHole]) -> Vec<u64> {
        let mut explained = vec![0_u64; holes.len()];
        for (gap_start, gap_end, count) in self.runs.values().flat_map(RunRecords::gaps) {
            let mut candidates = (0..holes.len()).filter(|position| {
                holes[*position].first_missing < gap_end
                    && holes[*position].next.is_none_or(|next| next > gap_start)
            });
            if let (Some(only), None) = (candidates.next(), candidates.next()) {
                explained[only] = explained[only].saturating_add(count);
            }
        }
        explained
    }
}
