//! Recovery when a log is opened: finds the segments, truncates a torn tail and rejects other damage.

use std::{collections::VecDeque, io, sync::Arc};

use super::{
    disk::{Disk, disk_error},
    segment::{self, RECORDS_OFFSET, Segment, SegmentTail, damaged, parse_segment_name, segment_name},
};
use crate::Result;

/// The segments found when a log is opened.
pub(super) struct RecoveredLog {
    pub(super) segments: VecDeque<Segment>,
    /// The index of the first record if there is no segment.
    pub(super) base: u64,
}

/// Reads and validates every segment.
///
/// # Errors
/// Code `log.damaged` if acknowledged records are missing, code `format.newer`, or a storage failure.
pub(super) fn recover(disk: &dyn Disk) -> Result<RecoveredLog> {
    let io_error = |error| disk_error(&error, "the log's folder");
    let mut first_indices: Vec<u64> =
        disk.list().map_err(io_error)?.iter().filter_map(|name| parse_segment_name(name)).collect();
    first_indices.sort_unstable();
    let mut recovered = RecoveredLog { segments: VecDeque::new(), base: 0 };
    let count = first_indices.len();
    for (position, first) in first_indices.into_iter().enumerate() {
        let name = segment_name(first);
        if let Some(expected) = recovered.segments.back().map(Segment::next).filter(|next| *next != first) {
            return Err(damaged(&name, format!("the preceding records {expected} to {first} are missing")));
        }
        recovered.base = first;
        recovered.segments.extend(recover_segment(disk, &name, first, position + 1 == count)?);
    }
    Ok(recovered)
}

/// Reads one segment. Returns `None` if a crash interrupted its creation.
fn recover_segment(disk: &dyn Disk, name: &str, first: u64, is_last: bool) -> Result<Option<Segment>> {
    let io_error = |error| disk_error(&error, &format!("segment {name}"));
    let file: Arc<dyn super::DiskFile> = disk.open(name).map_err(io_error)?.into();
    let size =
        file.size().and_then(|size| usize::try_from(size).map_err(io::Error::other)).map_err(io_error)?;
    let read = |offset: usize, length| file.read(offset as u64, length).map_err(io_error);

    let salt = match segment::read_header(&read(0, size.min(RECORDS_OFFSET))?)? {
        Some((header_first, salt)) if header_first == first => salt,
        Some((header_first, _)) => {
            return Err(damaged(
                name,
                format!("its header has the first index {header_first}, which does not match the file name"),
            ));
        }
        // The header and the first records are written together. Without a header, none of the records was
        // acknowledged, unless valid records follow.
        None => {
            let (_, salt) = segment::encode_header(first);
            let (ends, tail) = segment::scan(read, size, first, salt)?;
            if !is_last || !ends.is_empty() || tail != SegmentTail::Torn && tail != SegmentTail::Clean {
                return Err(damaged(name, "its header is invalid"));
            }
            disk.remove(name).map_err(io_error)?;
            return Ok(None);
        }
    };
    let (ends, tail) = segment::scan(read, size, first, salt)?;
    let valid_len = ends.last().map_or(RECORDS_OFFSET as u64, |end| u64::from(*end));
    let missing = first + ends.len() as u64;
    match tail {
        SegmentTail::Clean => {}
        SegmentTail::Torn if is_last => {
            file.cut(valid_len).map_err(io_error)?;
            file.sync().map_err(io_error)?;
        }
        SegmentTail::Torn => {
            return Err(damaged(name, format!("record {missing} at byte {valid_len} is damaged")));
        }
        SegmentTail::Damaged(later) => {
            let reason = format!(
                "record {missing} at byte {valid_len} is damaged, but the later record {later} is valid"
            );
            return Err(damaged(name, reason));
        }
    }
    Ok(Some(Segment::new(first, salt, file, ends)))
}
