//! Salvages a log whose records do not depend on each other.

use super::{
    super::{
        disk::{Disk, disk_error},
        record::HEADER_BYTES,
    },
    scan::{SegmentScanner, scan},
    segment_files::{list_segments, read_tolerant},
};
use crate::Result;

/// Calls `visit` with the bodies of the valid records of each segment on `disk`, in order. Returns the number of records
/// that are certainly lost; damage at the end of the log can hide more.
///
/// # Errors
/// The errors of `visit`, code `format.newer` for segments of a newer version, or a failure of the whole storage.
pub fn salvage_records(disk: &dyn Disk, mut visit: impl FnMut(Vec<&[u8]>) -> Result<()>) -> Result<u64> {
    let mut segments = list_segments(disk)?;
    let mut lost = 0;
    segments.dedup_by_key(|file| file.first);
    for (position, file) in segments.iter().enumerate() {
        let io_error = |error| disk_error(&error, &format!("segment {}", file.name));
        let (bytes, unreadable) = read_tolerant(&*file.file, usize::MAX).map_err(io_error)?;
        let limit = segments.get(position + 1).map(|next| next.first);
        let segment = SegmentScanner { bytes: &bytes, first: file.first, salt: file.salt, limit };
        let (records, holes) = scan(segment, unreadable.last().map(|range| range.end));
        lost += holes.iter().map(|hole| hole.lost().unwrap_or(1)).sum::<u64>();
        visit(
            records
                .iter()
                .map(|found| &bytes[found.offset + HEADER_BYTES..found.offset + found.size])
                .collect(),
        )?;
    }
    Ok(lost)
}
