//! The on-disk format of a segment: one file with consecutive records.
//!
//! ```text
//! │ KLSG │ major │ minor │ group │ first index │ crc │ 0 │ record record record ...
//! 0      4       6       8       16            24    28  32
//! ```
//! The checksum of the header seeds the checksums of the records, so bytes from another segment are never valid here.
//! The last segment may end with preallocated space: zeros, or what a purged segment had there.

use std::{ops::Range, sync::Arc};

use super::{
    disk::{DiskFile, disk_error},
    record::{self, HEADER_BYTES, MAX_BODY_BYTES, RecordHeader},
};
use crate::{Error, ErrorKind, FormatVersion, Result, Retry};

/// The format version of segment files.
const FORMAT: FormatVersion = FormatVersion::new(1, 0);
const MAGIC: &[u8; 4] = b"KLSG";

/// The offset of the first record.
pub(super) const RECORDS_OFFSET: usize = 32;

/// How much a scan reads at a time. The bytes are then still in the processor's cache when they are visited, and no thread's
/// allocator is left with a free block as large as a segment.
pub(super) const READ_BYTES: usize = 256 << 10;

/// A segment file and the offsets of its records.
pub(super) struct Segment {
    pub(super) first: u64,
    pub(super) salt: u32,
    pub(super) file: Arc<dyn DiskFile>,
    /// The end offset of each record.
    ends: Vec<u32>,
    /// The length of the file, including the preallocated space after the last record.
    file_len: u64,
    /// Whether Linux may cache a large part of the file as one unit, which each small write would make dirty.
    pub(super) has_large_write: bool,
}

impl Segment {
    /// Creates a segment whose file ends with its last record.
    pub(super) fn new(first: u64, salt: u32, file: Arc<dyn DiskFile>, ends: Vec<u32>) -> Self {
        let mut segment = Self { first, salt, file, ends, file_len: 0, has_large_write: false };
        segment.file_len = segment.size();
        segment
    }

    /// Returns the index after the last record.
    pub(super) fn next(&self) -> u64 {
        self.first + self.ends.len() as u64
    }

    /// Returns the length of the file.
    pub(super) fn file_len(&self) -> u64 {
        self.file_len
    }

    /// Returns the size of the header and the records, in bytes.
    pub(super) fn size(&self) -> u64 {
        u64::from(self.ends.last().copied().unwrap_or(RECORDS_OFFSET as u32))
    }

    /// Registers appended records by their `sizes`, and the new length of the file.
    pub(super) fn grow(&mut self, sizes: impl Iterator<Item = usize>, file_len: u64) {
        let mut end = self.size();
        for size in sizes {
            end += size as u64;
            self.ends.push(u32::try_from(end).unwrap_or(u32::MAX));
        }
        self.file_len = file_len;
    }

    /// Removes the records from `index` on, after the file was truncated there.
    pub(super) fn shrink(&mut self, index: u64) {
        let keep = index.saturating_sub(self.first);
        self.ends.truncate(usize::try_from(keep).unwrap_or(usize::MAX));
        self.file_len = self.size();
    }

    /// Returns the offset and length of record `index`.
    pub(super) fn locate(&self, index: u64) -> Option<(u64, usize)> {
        let position = usize::try_from(index.checked_sub(self.first)?).ok()?;
        let end = *self.ends.get(position)?;
        let start = position.checked_sub(1).map_or(RECORDS_OFFSET as u32, |previous| self.ends[previous]);
        Some((u64::from(start), (end - start) as usize))
    }

    /// Divides its records among `indices` into spans of at most `max_bytes`, or of a single larger record.
    pub(super) fn spans(&self, indices: Range<u64>, max_bytes: u64) -> impl Iterator<Item = RecordSpan> {
        let mut next = indices.start.max(self.first);
        std::iter::from_fn(move || {
            let first = next;
            let (offset, _) = self.locate(first).filter(|_| first < indices.end)?;
            let fitting = self.ends.partition_point(|end| u64::from(*end) <= offset + max_bytes);
            next = (self.first + fitting as u64).clamp(first + 1, indices.end);
            let (last_offset, last_length) = self.locate(next - 1)?;
            Some(RecordSpan {
                file: Arc::clone(&self.file),
                salt: self.salt,
                segment: self.first,
                indices: first..next,
                offset,
                length: (last_offset - offset) as usize + last_length,
            })
        })
    }
}

/// Consecutive records of a segment. They stay readable if it is purged.
pub(super) struct RecordSpan {
    file: Arc<dyn DiskFile>,
    salt: u32,
    /// The first index of the segment.
    segment: u64,
    indices: Range<u64>,
    offset: u64,
    length: usize,
}

impl RecordSpan {
    /// Reads and checks the records, calls `visit` with the index and body of each, and returns all their bytes.
    pub(super) fn read(self, mut visit: impl FnMut(u64, &[u8]) -> Result<()>) -> Result<Vec<u8>> {
        let bytes = self
            .file
            .read(self.offset, self.length)
            .map_err(|error| disk_error(&error, "reading the log"))?;
        let mut position = 0;
        for index in self.indices {
            let record = record::decode(&bytes[position..], self.salt).filter(|record| record.index == index);
            let record = record.ok_or_else(|| {
                let offset = self.offset + position as u64;
                damaged(&segment_name(self.segment), format!("record {index} at byte {offset} is damaged"))
            })?;
            position += record.size();
            visit(index, record.body)?;
        }
        Ok(bytes)
    }
}

/// Returns the file name of the segment that starts at index `first`.
pub(super) fn segment_name(first: u64) -> String {
    format!("{first:020}.log")
}

/// Parses the first index from the file name of a segment. Returns `None` for other files.
pub(super) fn parse_segment_name(name: &str) -> Option<u64> {
    name.strip_suffix(".log").filter(|digits| digits.len() == 20)?.parse().ok()
}

/// Encodes the header of a segment. Also returns the salt for the checksums of its records.
pub(super) fn encode_header(first: u64) -> ([u8; RECORDS_OFFSET], u32) {
    let mut bytes = [0; RECORDS_OFFSET];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..6].copy_from_slice(&FORMAT.major.to_le_bytes());
    bytes[6..8].copy_from_slice(&FORMAT.minor.to_le_bytes());
    bytes[16..24].copy_from_slice(&first.to_le_bytes());
    let salt = crc32fast::hash(&bytes[..24]);
    bytes[24..28].copy_from_slice(&salt.to_le_bytes());
    (bytes, salt)
}

/// Parses the first index and the salt from a header. Returns `None` if the header is incomplete or invalid.
///
/// # Errors
/// Code `format.newer` for a segment of a newer version.
pub(super) fn read_header(bytes: &[u8]) -> Result<Option<(u64, u32)>> {
    let verify = || {
        let salt = u32::from_le_bytes(*bytes.get(24..RECORDS_OFFSET)?.first_chunk()?);
        let is_padding_zero = bytes.get(28..RECORDS_OFFSET)? == [0; 4];
        (is_padding_zero && bytes.starts_with(MAGIC) && crc32fast::hash(&bytes[..24]) == salt).then_some(salt)
    };
    let Some(salt) = verify() else { return Ok(None) };
    let number = |offset: usize| bytes[offset..].first_chunk().map_or(0, |two| u16::from_le_bytes(*two));
    FORMAT.check(FormatVersion::new(number(4), number(6)))?;
    Ok(bytes[16..].first_chunk().map(|eight| (u64::from_le_bytes(*eight), salt)))
}

/// Scans a segment of `size` bytes, of which `read` returns those at an offset and with a length. Returns the end offset
/// of each valid record, and how the segment ends.
pub(super) fn scan<B: AsRef<[u8]>, E>(
    read: impl Fn(usize, usize) -> Result<B, E>,
    size: usize,
    first: u64,
    salt: u32,
) -> Result<(Vec<u32>, SegmentTail), E> {
    let mut ends = Vec::new();
    let mut index = first;
    let mut offset = RECORDS_OFFSET;
    let mut next_size = HEADER_BYTES;
    while offset < size {
        let piece = read(offset, next_size.max(READ_BYTES).min(size - offset))?;
        let mut rest = piece.as_ref();
        while let Some(record) = record::decode(rest, salt).filter(|record| record.index == index) {
            rest = &rest[record.size()..];
            offset += record.size();
            index += 1;
            ends.push(u32::try_from(offset).unwrap_or(u32::MAX));
        }

        // The next record is invalid, unless it only reaches beyond this piece.
        next_size = match record::parse_header(rest) {
            Some(header) if header.index == index && header.len <= MAX_BODY_BYTES => {
                HEADER_BYTES + header.len
            }
            _ => HEADER_BYTES,
        };
        if offset < size && (next_size <= rest.len() || next_size > size - offset) {
            return Ok((ends, classify_tail(read, offset..size, index, salt)?));
        }
    }
    Ok((ends, SegmentTail::Clean))
}

/// How a segment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SegmentTail {
    /// The file ends with its last record.
    Clean,
    /// The file ends with a write that was never acknowledged.
    Torn,
    /// Acknowledged bytes are damaged: the valid record with this index follows them.
    Damaged(u64),
}

/// Distinguishes a torn write from damage, in the `tail` of a segment. No later write can follow a torn one.
pub(super) fn classify_tail<B: AsRef<[u8]>, E>(
    read: impl Fn(usize, usize) -> Result<B, E>,
    tail: Range<usize>,
    missing: u64,
    salt: u32,
) -> Result<SegmentTail, E> {
    let max_records = (tail.len() / HEADER_BYTES) as u64;
    let is_later_write = |header: &RecordHeader| {
        header.write > missing && header.index >= header.write && header.index - missing <= max_records
    };

    for start in (tail.start + 1..tail.end).step_by(READ_BYTES) {
        // The pieces overlap, so that each header is whole in one of them.
        let piece = read(start, (READ_BYTES + HEADER_BYTES - 1).min(tail.end - start))?;
        for (offset, bytes) in (start..).zip(piece.as_ref().windows(HEADER_BYTES)) {
            if let Some(header) = record::parse_header(bytes).filter(is_later_write)
                && header.len <= MAX_BODY_BYTES.min(tail.end - offset - HEADER_BYTES)
                && record::decode(read(offset, HEADER_BYTES + header.len)?.as_ref(), salt).is_some()
            {
                return Ok(SegmentTail::Damaged(header.index));
            }
        }
    }
    Ok(SegmentTail::Torn)
}

/// Returns the error for damage in segment `name`.
pub(super) fn damaged(name: &str, reason: impl std::fmt::Display) -> Error {
    data_loss_error(format!("segment {name}: {reason}"))
}

/// Returns the error for acknowledged records that are missing.
pub(super) fn data_loss_error(message: String) -> Error {
    Error::new(ErrorKind::Internal, "log.damaged", message).with_retry(Retry::Never).with_hint(
        "acknowledged records are lost: `kailash runs salvage --journal FOLDER --to NEW_FOLDER` recovers the rest; \
         or restore the folder from a backup, or move it away to start a new log",
    )
}
