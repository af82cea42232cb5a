//! A cursor that reads batches of rows across file rotations. All functions block.
//!
//! A batch is valid only if the file still matches the fingerprint after the read. Otherwise the file was truncated
//! during the read, and the cursor searches for its position again, as after a restart.

use std::{fs::File, os::unix::fs::MetadataExt, path::PathBuf, sync::Arc};

use kailash_core::{Error, Result, node::Context};
use kailash_nodes_kit::{
    files,
    fingerprint::{Fingerprint, PART_BYTES},
    policy::NodePolicy,
};

use super::segments::{FileSegment, SegmentFinder};
use crate::data::{
    invalid_line::LinePart,
    stream::{RowChunk, RowReader},
};

/// Opens a file at its first row.
pub(super) type SegmentOpener<R> = Arc<dyn Fn(&FileSegment) -> Result<R> + Send + Sync>;

/// A file, identified by its fingerprint, and the number of rows read from it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReadPosition {
    pub(super) rows: u64,
    /// `None` before the first row, for a pipe, and in a position stored by release 0.1.0.
    pub(super) fingerprint: Option<Fingerprint>,
}

/// Reads a file and its rotated copies.
pub(super) struct RotationCursor<R> {
    segments: SegmentFinder,
    open: SegmentOpener<R>,
    position: ReadPosition,
    current: Option<OpenSegment<R>>,
}

/// The file that is being read.
struct OpenSegment<R> {
    rows: R,
    segment: FileSegment,
    /// Used for fingerprints; `None` for a pipe or a device.
    file: Option<File>,
}

/// The result of reading from a file.
enum SegmentRead {
    Chunk(RowChunk),
    End,
    /// The file must be located again.
    Moved,
}

impl<R: RowReader> RotationCursor<R> {
    pub(super) fn new(
        path: PathBuf,
        policy: NodePolicy,
        open: SegmentOpener<R>,
        position: ReadPosition,
    ) -> Self {
        Self { segments: SegmentFinder::new(path, policy), open, position, current: None }
    }

    /// Reads up to `limit` rows and returns them with the new position. Returns `None` at the end of the newest file.
    pub(super) fn next_batch(
        &mut self,
        limit: usize,
        cx: &Context,
    ) -> Result<Option<(RowChunk, ReadPosition)>> {
        loop {
            cx.check()?;
            let next = match self.current.take() {
                None => self.resume()?,
                Some(mut current) => match self.read(&mut current, limit)? {
                    SegmentRead::Moved => continue,
                    SegmentRead::End => self.next_segment()?,
                    SegmentRead::Chunk(RowChunk::Invalid(line))
                        if line.part == LinePart::Incomplete && current.segment.is_rotated =>
                    {
                        line.warn(cx);
                        self.next_segment()?
                    }
                    SegmentRead::Chunk(chunk) => {
                        self.current = Some(current);
                        return Ok(Some((chunk, self.position)));
                    }
                },
            };
            let Some((segment, position)) = next else { return Ok(None) };
            self.open(&segment, position, cx)?;
        }
    }

    /// Reads the next rows of `current`.
    fn read(&mut self, current: &mut OpenSegment<R>, limit: usize) -> Result<SegmentRead> {
        let chunk = current.rows.read_chunk(false, limit);
        let mut fingerprint = self.position.fingerprint;
        // A compressed file does not change, so it keeps the fingerprint that located it.
        if let (Some(file), Some(previous)) = (&current.file, fingerprint)
            && !current.segment.is_compressed
        {
            let io_error = |error| Error::io(&current.segment.path, error);
            let length = current.rows.bytes_read().max(previous.length);
            // Compute this before the check, so that it never describes new content.
            fingerprint = Some(Fingerprint::from_file(file, length).map_err(io_error)?);
            if !previous.matches(file).map_err(io_error)? {
                return Ok(SegmentRead::Moved);
            }
            // A truncated last row is not an error once the file is rotated.
            if matches!(&chunk, Ok(Some(RowChunk::Invalid(line))) if line.part == LinePart::Incomplete)
                && !current.segment.is_rotated
                && self.segments.find(&previous)?.is_some_and(|located| located.is_rotated)
            {
                return Ok(SegmentRead::Moved);
            }
        }
        let chunk = chunk?;
        let rows = self.position.rows + chunk.as_ref().map_or(0, RowChunk::rows);
        let rows = rows.saturating_add_signed(current.rows.take_position_offset());
        self.position = ReadPosition { rows, fingerprint };
        Ok(chunk.map_or(SegmentRead::End, SegmentRead::Chunk))
    }

    /// Returns the file and position at which reading resumes.
    fn resume(&self) -> Result<Option<(FileSegment, ReadPosition)>> {
        let Some(fingerprint) = &self.position.fingerprint else {
            return Ok(Some((self.segments.live()?, self.position)));
        };
        if let Some(segment) = self.segments.find(fingerprint)? {
            return Ok(Some((segment, self.position)));
        }
        let live = self.segments.live()?;
        tracing::warn!(
            target: "kailash_nodes::data::rotation::cursor",
            path = %live.path.display(),
            rows_read = self.position.rows,
            "file was replaced or truncated and no rotated copy was found; reading from the start, \
             and unread rows of the old content are lost"
        );
        Ok((!live.is_empty()).then(|| (live, ReadPosition::default())))
    }

    /// Returns the file and position that follow the end of the current file.
    fn next_segment(&self) -> Result<Option<(FileSegment, ReadPosition)>> {
        let Some(fingerprint) = &self.position.fingerprint else { return Ok(None) };
        let next = match self.segments.find(fingerprint)? {
            // A copy, which may have more rows.
            Some(located) if located.inode != Some(fingerprint.inode) => {
                return Ok(Some((located, self.position)));
            }
            Some(located) if located.is_rotated => self.segments.after(Some(&located))?,
            Some(_) => None,
            None => self.segments.after(None)?,
        };
        Ok(next.map(|segment| (segment, ReadPosition::default())))
    }

    /// Opens `segment` at `position` as the current file. Does nothing if its path now refers to another file.
    fn open(&mut self, segment: &FileSegment, position: ReadPosition, cx: &Context) -> Result<()> {
        let open = || -> Result<_> {
            let file = segment.inode.map(|_| files::open(&segment.path)).transpose()?;
            let fingerprint =
                file.as_ref().map(|file| initial_fingerprint(segment, file, position)).transpose()?;
            let mut rows = (self.open)(segment)?;
            let has_all_rows = rows.skip_rows(position.rows, cx)?;
            Ok((OpenSegment { rows, segment: segment.clone(), file }, fingerprint, has_all_rows))
        };
        let opened = open();
        if segment.has_moved() {
            return Ok(());
        }
        let (current, fingerprint, has_all_rows) = opened?;
        let path = segment.path.display();
        if !has_all_rows && position.fingerprint.is_none() && fingerprint.is_some() {
            tracing::warn!(
                target: "kailash_nodes::data::rotation::cursor",
                %path,
                rows_read = position.rows,
                "file has fewer rows than the stored position; reading from the start"
            );
            self.position = ReadPosition::default();
            return Ok(());
        }
        if segment.is_rotated {
            tracing::info!(
                target: "kailash_nodes::data::rotation::cursor",
                %path,
                after_rows = position.rows,
                "reading a rotated file"
            );
        }
        self.current = Some(current);
        self.position = ReadPosition { rows: position.rows, fingerprint };
        Ok(())
    }
}

/// Returns the fingerprint of a file that was just opened at `position`.
fn initial_fingerprint(segment: &FileSegment, file: &File, position: ReadPosition) -> Result<Fingerprint> {
    let io_error = |error| Error::io(&segment.path, error);
    let inode = file.metadata().map_err(io_error)?.ino();
    match position.fingerprint {
        Some(mut fingerprint) => {
            fingerprint.inode = inode;
            Ok(fingerprint)
        }
        None if segment.is_compressed => {
            Fingerprint::from_stream(inode, segment.content()?).map_err(io_error)
        }
        None => Fingerprint::from_file(file, PART_BYTES as u64).map_err(io_error),
    }
}
