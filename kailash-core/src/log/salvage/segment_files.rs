//! Lists the segment files of a damaged log and reads them, tolerating unreadable sectors.

use std::{ops::Range, sync::Arc};

use super::super::{
    disk::{Disk, DiskFile, disk_error},
    segment::{self, RECORDS_OFFSET, parse_segment_name, segment_name},
};
use crate::Result;

/// The size of one read. If a read fails, it is repeated sector by sector.
const CHUNK_BYTES: usize = 1 << 20;
const SECTOR_BYTES: usize = 4096;

/// A segment file whose records have not been scanned yet.
pub(super) struct SegmentFile {
    pub(super) name: String,
    pub(super) first: u64,
    pub(super) salt: u32,
    pub(super) file: Arc<dyn DiskFile>,
    /// Why the header is invalid, if it is.
    pub(super) header_error: Option<String>,
}

/// Returns the segments, ordered by first index. If a header is invalid, it is reconstructed from the file name. If the
/// two disagree, the header wins, because it has a checksum.
///
/// # Errors
/// Code `format.newer` for segments of a newer version, or a storage failure.
pub(super) fn list_segments(disk: &dyn Disk) -> Result<Vec<SegmentFile>> {
    let names = disk.list().map_err(|error| disk_error(&error, "the log's folder"))?;
    let mut segments = Vec::new();
    for (name_first, name) in names.into_iter().filter_map(|name| Some((parse_segment_name(&name)?, name))) {
        let io_error = |error| disk_error(&error, &format!("segment {name}"));
        let file: Arc<dyn DiskFile> = disk.open(&name).map_err(io_error)?.into();
        let (bytes, _) = read_tolerant(&*file, RECORDS_OFFSET).map_err(io_error)?;
        let (first, salt, header_error) = match segment::read_header(&bytes)? {
            Some((header_first, salt)) if header_first == name_first => (header_first, salt, None),
            Some((header_first, salt)) => (
                header_first,
                salt,
                Some(format!(
                    "its header has the first index {header_first}, which does not match the file name"
                )),
            ),
            None => {
                (name_first, segment::encode_header(name_first).1, Some("its header is invalid".to_owned()))
            }
        };
        segments.push(SegmentFile { name, first, salt, file, header_error });
    }
    // Of two files with the same first index, the one with the matching name comes first.
    segments.sort_by_key(|segment| (segment.first, segment.name != segment_name(segment.first)));
    Ok(segments)
}

/// Reads up to `max_bytes` of a file. Also returns the unreadable ranges, which are filled with zeros.
pub(super) fn read_tolerant(
    file: &dyn DiskFile,
    max_bytes: usize,
) -> std::io::Result<(Vec<u8>, Vec<Range<usize>>)> {
    let size = usize::try_from(file.size()?).map_err(std::io::Error::other)?.min(max_bytes);
    let mut bytes = Vec::with_capacity(size);
    let mut unreadable = Vec::new();
    for chunk in (0..size).step_by(CHUNK_BYTES) {
        let end = size.min(chunk + CHUNK_BYTES);
        if let Ok(read) = file.read(chunk as u64, end - chunk) {
            bytes.extend_from_slice(&read);
            continue;
        }
        for sector in (chunk..end).step_by(SECTOR_BYTES) {
            let length = SECTOR_BYTES.min(end - sector);
            match file.read(sector as u64, length) {
                Ok(read) => bytes.extend_from_slice(&read),
                Err(_) => {
                    bytes.resize(bytes.len() + length, 0);
                    unreadable.push(sector..sector + length);
                }
            }
        }
    }
    Ok((bytes, unreadable))
}
