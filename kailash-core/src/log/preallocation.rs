//! How a log gets disk space before its records need it.
//!
//! A sync that changes neither the length nor the extents of a file takes half the time, and writes no metadata.
//! `fallocate` gains little, because the first write still changes the extent map.

use std::{io, sync::Arc};

use super::{
    disk::{Disk, DiskFile},
    segment::{self, Segment, segment_name},
};

/// The bounds of the zeros that a segment gets at once. Within them, it gets as many as its records use.
const ZEROS_RANGE: (u64, u64) = (16 << 10, 1 << 20);

/// Among writes of this size, zeros would double the bytes written, and save little.
pub(super) const LARGE_WRITE_BYTES: usize = 256 << 10;

/// The bytes that fill preallocated space. Linux caches a larger write as one unit, all of which the next record makes dirty.
static ZEROS: [u8; 4 << 10] = [0; 4 << 10];

/// The most purged segments that wait for their reuse.
const MAX_SPARES: usize = 3;

/// What the next records of a log overwrite. Not a stable interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Preallocation {
    /// Zeros, so the disk writes each byte twice.
    #[default]
    Zeros,
    /// Purged segments, or else zeros. They stay as `*.spare` when the log is closed, so its owner must remove the folder.
    Reuse,
    /// Nothing, which suits a log that is rarely synced.
    Nothing,
}

/// Fills `file` with zeros after `end`, but not beyond `limit`. Returns its length.
///
/// Failing to write the zeros is not an error, because the disk may still have space for records.
pub(super) fn append_zeros(file: &dyn DiskFile, end: u64, limit: u64) -> io::Result<u64> {
    let (min, max) = ZEROS_RANGE;
    let target_len = (end + end.clamp(min, max)).min(limit);

    let mut file_len = end;
    while file_len < target_len {
        let zeros = &ZEROS[..ZEROS.len().min(usize::try_from(target_len - file_len).unwrap_or(usize::MAX))];
        if file.write(file_len, zeros).is_err() {
            file.cut(end)?;
            return Ok(end);
        }
        file_len += zeros.len() as u64;
    }
    Ok(file_len)
}

/// The purged segments of a log, by their present names.
///
/// Their records never count again, because the first index of a segment seeds its checksums.
#[derive(Default)]
pub(super) struct SpareSegments(Vec<(String, Arc<dyn DiskFile>)>);

impl SpareSegments {
    /// Takes the file of `segment` out of the log, if it can be reused. Otherwise the caller must remove it.
    pub(super) fn keep(&mut self, disk: &dyn Disk, segment: &Segment) -> bool {
        let has_reader = Arc::strong_count(&segment.file) > 1;
        if self.0.len() == MAX_SPARES || has_reader || segment.has_large_write {
            return false;
        }

        let name = format!("{:020}.spare", segment.first);
        let is_kept = disk.rename(&segment_name(segment.first), &name).is_ok();
        if is_kept {
            self.0.push((name, Arc::clone(&segment.file)));
        }
        is_kept
    }

    /// Turns a spare into an empty segment that starts at `first`, in a file of `segment_bytes`.
    pub(super) fn take(
        &mut self,
        disk: &dyn Disk,
        first: u64,
        segment_bytes: u64,
    ) -> io::Result<Option<Arc<dyn DiskFile>>> {
        let Some((name, file)) = self.0.pop() else { return Ok(None) };

        // A full segment must end with its last record, so the file cannot be longer than a segment is at least.
        file.cut(segment_bytes)?;

        // With its former header, the file would be damage under its new name.
        file.write(0, &segment::encode_header(first).0)?;
        file.sync()?;
        disk.rename(&name, &segment_name(first))?;
        Ok(Some(file))
    }
}

#[cfg(test)]
mod tests;
