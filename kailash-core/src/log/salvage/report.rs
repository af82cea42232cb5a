//! The result of salvaging a log: the recovered runs and the damage.

use std::{collections::BTreeMap, fmt, ops::Range, sync::Arc};

use bytes::Bytes;

use super::{
    super::{
        disk::{Disk, DiskFile, disk_error},
        record,
        run_log::{KIND_RECORD, KIND_TOMBSTONE, PREFIX_BYTES, parse_prefix},
    },
    grouping::{RecordLocation, RecordsByRun},
    scan::{SegmentHole, SegmentScanner, ValidRecord, scan},
    segment_files::{SegmentFile, list_segments, read_tolerant},
};
use crate::{Result, RunId};

/// The runs that can still be read from a journal's log, which may be damaged. The log is not modified.
///
/// Reading blocks on disk I/O and holds one segment at a time in memory.
pub struct Salvage {
    files: Vec<(Arc<dyn DiskFile>, u32)>,
    by_run: RecordsByRun,
    uncertainties: BTreeMap<RunId, Uncertainty>,
    damages: Vec<Damage>,
    records: u64,
}

/// A damaged location in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file name of the segment.
    pub segment: String,
    /// The offset in the file, in bytes.
    pub byte: u64,
    /// The log index of the record that is expected there.
    pub record: u64,
    /// The number of records lost there, or `None` if it is unknown.
    pub lost: Option<u64>,
    /// A description of the damage.
    pub reason: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "segment {}, byte {}, record {}: {}", self.segment, self.byte, self.record, self.reason)
    }
}

/// Why it is unsafe to resume an unfinished run, although its records have no gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uncertainty {
    /// The last records of the run may be among the lost ones.
    End,
    /// Some records of the run were found by a byte search. They may be part of a record body that only looks like
    /// records.
    Unproven,
}

impl Uncertainty {
    /// Returns a human-readable explanation.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::End => "its last records may be among the lost ones",
            Self::Unproven => "some of its records were found by a byte search and may not be real records",
        }
    }
}

/// A summary of the recovered records of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundRun {
    /// The id of the run.
    pub run: RunId,
    /// The number of recovered records.
    pub records: u64,
    /// The number of consecutive recovered records, starting with the first.
    pub prefix: u64,
    /// The sequence number of the last recovered record.
    pub last: u64,
    /// Why it is unsafe to resume the run, even if it has no gap.
    pub doubt: Option<Uncertainty>,
}

impl Salvage {
    /// Scans the log on `disk`.
    ///
    /// # Errors
    /// Code `format.newer` for segments of a newer version, code `log.damaged` for valid records of a newer release, or
    /// a failure of the whole storage.
    pub fn of(disk: &dyn Disk) -> Result<Self> {
        let mut salvage = Self {
            files: Vec::new(),
            by_run: RecordsByRun::default(),
            uncertainties: BTreeMap::new(),
            damages: Vec::new(),
            records: 0,
        };
        let mut holes = Vec::new();
        let mut segments = list_segments(disk)?;
        segments.dedup_by(|copy, file| {
            let same = copy.first == file.first;
            if same {
                let reason = format!("it starts at the same record as {} and is ignored", file.name);
                salvage.damages.push(Damage::for_file(copy, reason));
            }
            same
        });
        salvage.by_run.is_compacted = segments.first().is_some_and(|file| file.first > 0);
        for (position, file) in segments.iter().enumerate() {
            holes.extend(salvage.add_segment(file, segments.get(position + 1).map(|next| next.first))?);
        }
        salvage.uncertainties = salvage.by_run.uncertainties(&holes);
        Ok(salvage)
    }

    /// Scans one segment, which ends before record `limit`, and returns its holes.
    fn add_segment(&mut self, file: &SegmentFile, limit: Option<u64>) -> Result<Vec<SegmentHole>> {
        let io_error = |error| disk_error(&error, &format!("segment {}", file.name));
        let (bytes, unreadable) = read_tolerant(&*file.file, usize::MAX).map_err(io_error)?;
        let segment = SegmentScanner { bytes: &bytes, first: file.first, salt: file.salt, limit };
        let (records, holes) = scan(segment, unreadable.last().map(|range| range.end));
        if file.header_error.is_some() && records.is_empty() && holes.is_empty() {
            // A crash interrupted the creation of the last segment. It contains no acknowledged record.
            return Ok(holes);
        }
        self.damages.extend(file.header_error.clone().map(|reason| Damage::for_file(file, reason)));
        self.damages.extend(holes.iter().map(|hole| Damage::for_hole(file, hole, &bytes, &unreadable)));
        for record in records {
            let body = &bytes[record.offset + record::HEADER_BYTES..record.offset + record.size];
            let location = RecordLocation { segment: self.files.len(), record };
            match parse_prefix(body) {
                Ok((KIND_RECORD, run, seq)) => self.by_run.add_record(run, seq, location),
                Ok((KIND_TOMBSTONE.., run, _)) => self.by_run.add_tombstone(run, record.proven),
                Err(newer) if record.proven => return Err(newer),
                Err(_) => continue,
            }
            self.records += 1;
        }
        self.files.push((Arc::clone(&file.file), file.salt));
        Ok(holes)
    }

    /// Returns the number of segments.
    #[must_use]
    pub fn segments(&self) -> usize {
        self.files.len()
    }

    /// Returns the number of valid records, including those that belong to no remaining run.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Returns the damaged locations.
    #[must_use]
    pub fn damages(&self) -> &[Damage] {
        &self.damages
    }

    /// Returns the runs that are not pruned, ordered by start time.
    pub fn runs(&self) -> impl Iterator<Item = FoundRun> {
        self.by_run.runs.iter().map(|(run, run_records)| {
            let (records, prefix) = run_records.counts();
            FoundRun {
                run: *run,
                records,
                prefix,
                last: run_records.last(),
                doubt: self.uncertainties.get(run).copied(),
            }
        })
    }

    /// Returns the location of record `seq` of `run`.
    pub(super) fn locate(&self, run: RunId, seq: u64) -> Option<RecordLocation> {
        self.by_run.runs.get(&run)?.locate(seq)
    }

    /// Reads the body of record `seq` of `run`. Returns `None` if it is lost or can no longer be read.
    #[must_use]
    pub fn record(&self, run: RunId, seq: u64) -> Option<Bytes> {
        let RecordLocation { segment, record: ValidRecord { index, offset, size, .. } } =
            self.locate(run, seq)?;
        let (file, salt) = &self.files[segment];
        let bytes = file.read(offset as u64, size).ok()?;
        record::decode(&bytes, *salt).filter(|decoded| decoded.index == index)?;
        Some(Bytes::from(bytes).slice(record::HEADER_BYTES + PREFIX_BYTES..))
    }
}

impl Damage {
    fn for_file(file: &SegmentFile, reason: String) -> Self {
        Self { segment: file.name.clone(), byte: 0, record: file.first, lost: Some(0), reason }
    }

    fn for_hole(file: &SegmentFile, hole: &SegmentHole, bytes: &[u8], unreadable: &[Range<usize>]) -> Self {
        let claimed = record::parse_header(&bytes[hole.from..hole.to]).map(|head| head.index);
        let reason = if unreadable.iter().any(|range| range.start < hole.to && hole.from < range.end) {
            "the disk cannot read it"
        } else if hole.from == hole.to {
            "the file ends here, and the next segment starts at a later record"
        } else if hole.lost() == Some(0) {
            "extra bytes follow the last record"
        } else if claimed == Some(hole.first_missing) {
            "its checksum is wrong"
        } else {
            "there is no valid record"
        };
        Self {
            segment: file.name.clone(),
            byte: hole.from as u64,
            record: hole.first_missing,
            lost: hole.lost(),
            reason: reason.to_owned(),
        }
    }
}
