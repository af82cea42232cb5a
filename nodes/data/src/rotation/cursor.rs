//! A cursor that reads batches of rows across file rotations. All functions block.
//!
//! A batch is valid only if the file still matches the fingerprint after the read. Otherwise the file was truncated
//! during the read, and the cursor searches for its position again, as after a restart.

use std::{fs::File, os::unix::fs::MetadataExt, sync::Arc};

use kailash_core::{Error, Result, node::Context};
use kailash_nodes_kit::{
    files,
    fingerprint::{Fingerprint, PART_BYTES},
};

use super::segments::{FileSegment, SegmentFinder};
use crate::{
    blocking_rows::{RowChunk, RowReader},
    growth::Growth,
    invalid_line::LinePart,
};

/// Opens a file at its first row.
pub(super) type SegmentOpener<R> = Arc<dyn Fn(&FileSegment) -> Result<R> + Send + Sync>;

/// A file, identified by its fingerprint, and the number of rows read from it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ReadPosition {
    pub(super) rows: u64,
    /// `None` before the first row, for a pipe, and in a position stored by release 0.1.0.
    pub(super) fingerprint: Option<Fingerprint>,
}

/// Reads a file and its rotated copies.
pub(super) struct RotationCursor<R> {
    pub(super) segments: SegmentFinder,
    open: SegmentOpener<R>,
    pub(super) position: ReadPosition,
    pub(super) current: Option<OpenSegment<R>>,
    /// Whether a cursor without a position begins at the oldest rotated file.
    pub(super) includes_rotated: bool,
}

/// The file that is being read.
pub(super) struct OpenSegment<R> {
    pub(super) rows: R,
    pub(super) segment: FileSegment,
    /// Used for fingerprints; `None` for a pipe or a device.
    pub(super) file: Option<File>,
}

impl<R> OpenSegment<R> {
    /// Returns the length up to which the file is read, as long as it is followed.
    pub(super) fn followed_length(&self) -> Option<u64> {
        self.segment.growth.as_ref()?.length()
    }
}

/// The result of reading from a file.
enum SegmentRead {
    Chunk(RowChunk),
    End,
    /// The file must be located again.
    Moved,
}

impl<R: RowReader> RotationCursor<R> {
    pub(super) fn new(segments: SegmentFinder, open: SegmentOpener<R>, position: ReadPosition) -> Self {
        Self { segments, open, position, current: None, includes_rotated: false }
    }

    fn follows(&self) -> bool {
        self.segments.claims.is_some()
    }

    /// Reads up to `limit` rows and returns them with the new position. Returns `None` at the end of the newest file,
    /// and at the present end of a followed file, which then stays open.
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
                    SegmentRead::End if current.followed_length().is_some() => {
                        self.current = Some(current);
                        None
                    }
                    SegmentRead::End => self.leave_segment()?,
                    SegmentRead::Chunk(RowChunk::Invalid(line))
                        if line.part == LinePart::Incomplete && current.segment.is_rotated =>
                    {
                        line.warn(cx);
                        self.leave_segment()?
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
    fn resume(&mut self) -> Result<Option<(FileSegment, ReadPosition)>> {
        let Some(fingerprint) = &self.position.fingerprint else {
            if !self.follows() || self.position.rows > 0 {
                return Ok(Some((self.segments.live()?, self.position)));
            }
            let oldest = self.includes_rotated.then(|| self.segments.oldest()).flatten();
            return Ok(oldest.or(self.segments.after(None)?).map(|first| self.with_start(first)));
        };
        if let Some(segment) = self.segments.find(fingerprint)? {
            return Ok(Some((segment, self.position)));
        }
        let live = match self.follows() {
            true => self.segments.after(None)?,
            false => Some(self.segments.live()?).filter(|live| !live.is_empty()),
        };
        tracing::warn!(
            target: "kailash_nodes::data::rotation::cursor",
            path = %self.segments.path.display(),
            rows_read = self.position.rows,
            "file was replaced or truncated and no rotated copy was found; reading from the start, \
             and unread rows of the old content are lost"
        );
        self.position = ReadPosition::default();
        Ok(live.map(|live| self.with_start(live)))
    }

    /// Adds the position at which the cursor enters a file that is new to it.
    fn with_start(&self, segment: FileSegment) -> (FileSegment, ReadPosition) {
        let start = self.segments.claims.as_ref().map(|claims| claims.start_of(&segment));
        (segment, start.unwrap_or_default())
    }

    /// Like [`RotationCursor::next_segment`], when the current file is closed for good.
    fn leave_segment(&mut self) -> Result<Option<(FileSegment, ReadPosition)>> {
        let next = self.next_segment()?;
        if let Some(claims) = &self.segments.claims {
            claims.finish(self.position);
            if next.is_none() && self.is_file_gone()? {
                self.position = ReadPosition::default();
            }
        }
        Ok(next)
    }

    /// Continues after the file of the position, which cannot be read any further. Returns `false` if none follows yet.
    pub(super) fn skip_file(&mut self, cx: &Context) -> Result<bool> {
        if self.next_segment()?.is_none() {
            return Ok(false);
        }
        let next = self.leave_segment()?;
        next.map_or(Ok(false), |(segment, position)| self.open(&segment, position, cx).map(|()| true))
    }

    /// Returns whether the folder has neither the file of the position nor a copy of it.
    pub(super) fn is_file_gone(&self) -> Result<bool> {
        self.position.fingerprint.map_or(Ok(true), |file| Ok(self.segments.find(&file)?.is_none()))
    }

    /// Returns the file and position that follow the end of the current file.
    pub(super) fn next_segment(&self) -> Result<Option<(FileSegment, ReadPosition)>> {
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
        Ok(next.map(|segment| self.with_start(segment)))
    }

    /// Opens `segment` at `position` as the current file. Does nothing if its path now refers to another file.
    fn open(&mut self, segment: &FileSegment, position: ReadPosition, cx: &Context) -> Result<()> {
        let open = || -> Result<_> {
            let file = segment.inode.map(|_| files::open(&segment.path)).transpose()?;
            let fingerprint =
                file.as_ref().map(|file| initial_fingerprint(segment, file, position)).transpose()?;
            let mut segment = segment.clone();
            if self.follows() && !segment.is_compressed {
                segment.growth = Some(growth_of(&segment, file.as_ref())?);
                segment.is_reopened = position.rows > 0;
            }
            let mut rows = (self.open)(&segment)?;
            let has_all_rows = rows.skip_rows(position.rows, cx)?;
            Ok((OpenSegment { rows, segment, file }, fingerprint, has_all_rows))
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
        self.includes_rotated = false;
        Ok(())
    }
}

/// Starts to follow the `file` of `segment` at its present length.
fn growth_of(segment: &FileSegment, file: Option<&File>) -> Result<Growth> {
    let path = &segment.path;
    let refuse = |reason: &str| {
        let message = format!("{} cannot be followed: it is {reason}", path.display());
        Err(Error::invalid("file.follow", message).with_hint("read it without `follow`"))
    };
    match file {
        None => refuse("a pipe or a device"),
        Some(_) if files::is_compressed(path)? => refuse("compressed, or a workbook"),
        Some(file) => Ok(Growth::new(file.metadata().map_err(|error| Error::io(path, error))?.len())),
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
