//! A cursor that reads batches of rows across file rotations. All functions block.
//!
//! A batch is valid only if the file still matches the fingerprint after the read. Otherwise the file was truncated
//! during the read, and the cursor searches for its position again, as after a restart.

use std::{
    fs::File,
    io,
    os::unix::fs::MetadataExt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use kailash_core::{Error, Result, Value, node::Context};
use kailash_nodes_kit::{
    files,
    fingerprint::{Fingerprint, PART_BYTES},
};

use super::{
    file_text::FileText,
    position::ReadPosition,
    replacement::{LINGER_TIME, Replacement},
    segments::{FileSegment, SegmentFinder},
};
use crate::{
    blocking_rows::{RowChunk, RowReader},
    cr_endings::has_cr_endings,
    encoding::Encoding,
    growth::Growth,
    invalid_line::LinePart,
    table::FormerHeader,
};

type OpenRows<R> = dyn Fn(&FileSegment) -> Result<R> + Send + Sync;

/// Opens a file at its first row.
pub(super) struct SegmentOpener<R> {
    pub(super) open: Arc<OpenRows<R>>,
    /// The declared encoding, which decides what a line break looks like.
    pub(super) encoding: Option<Encoding>,
}

impl<R> Clone for SegmentOpener<R> {
    fn clone(&self) -> Self {
        Self { open: Arc::clone(&self.open), encoding: self.encoding }
    }
}

/// Reads a file and its rotated copies.
pub(super) struct RotationCursor<R> {
    pub(super) segments: SegmentFinder,
    opener: SegmentOpener<R>,
    pub(super) position: ReadPosition,
    /// The last header of a followed table. It outlasts its file, because the next one may have none.
    pub(super) header: Option<Value>,
    pub(super) current: Option<OpenSegment<R>>,
    /// Whether a cursor without a position begins at the oldest rotated file.
    pub(super) includes_rotated: bool,
    /// Set while the cursor waits for the content of its position to return: how long the file may stay unchanged.
    pub(super) patience: Option<Duration>,
    /// Whether that time has passed.
    pub(super) is_overdue: bool,
}

/// The file that is being read.
pub(super) struct OpenSegment<R> {
    pub(super) rows: R,
    pub(super) segment: FileSegment,
    /// Used for fingerprints; `None` for a pipe or a device.
    pub(super) file: Option<File>,
    /// Whether the file had all rows of the position. Otherwise its next rows would be counted twice.
    pub(super) has_all_rows: bool,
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
    pub(super) fn new(segments: SegmentFinder, opener: SegmentOpener<R>, position: ReadPosition) -> Self {
        Self {
            segments,
            opener,
            position,
            header: None,
            current: None,
            includes_rotated: false,
            patience: None,
            is_overdue: false,
        }
    }

    fn follows(&self) -> bool {
        self.segments.claims.is_some()
    }

    /// Returns the text of `file`, which is followed.
    pub(super) fn text_of<'a>(&self, file: &'a File) -> io::Result<FileText<'a>> {
        FileText::new(file, self.opener.encoding, self.position.end_mark)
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
                None => self.resume(cx)?,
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
        let mut position = self.position;
        // A compressed file does not change, so it keeps the fingerprint that located it.
        if let (Some(file), Some(previous)) = (&current.file, position.fingerprint)
            && !current.segment.is_compressed
        {
            let io_error = |error| Error::io(&current.segment.path, error);
            let mut length = current.rows.bytes_read().max(previous.length);
            if let Some(complete @ 1..) = current.followed_length()
                && current.has_all_rows
            {
                // A reader counts decoded bytes, so the offset in the file is known only at the end.
                length = if matches!(chunk, Ok(None)) { complete } else { length.min(complete) };
            }

            // Compute these before the check, so that they never describe new content.
            position.fingerprint = Some(Fingerprint::from_file(file, length).map_err(io_error)?);
            let lacks_lines = position.first_lines.as_slice().is_empty()
                || (length != previous.length && position.first_lines.cover(previous.length));
            if self.follows() && lacks_lines {
                position.first_lines =
                    self.text_of(file).and_then(|text| text.first_lines(length)).map_err(io_error)?;
            }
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
        if rows > 0 {
            position.empty_since = None;
        } else if self.follows()
            && chunk.is_none()
            && !current.rows.holds_row()
            && position.empty_since.is_none()
        {
            position.empty_since = self.last_change(current);
        }
        self.position = ReadPosition { rows, ..position };
        if let Some(header) = current.rows.header() {
            self.header = Some(header.clone());
        }
        Ok(chunk.map_or(SegmentRead::End, SegmentRead::Chunk))
    }

    /// Returns when `current` or one of the files before it was last modified.
    fn last_change(&self, current: &OpenSegment<R>) -> Option<SystemTime> {
        let modified = current.file.as_ref()?.metadata().ok()?.modified().ok();
        if current.segment.is_rotated {
            return modified;
        }
        // A program may write its last rows to the renamed file after the new one has got its header.
        modified.max(self.segments.last_rotated_change())
    }

    /// Finds the file of the position, or a copy of it.
    pub(super) fn locate(&self) -> Result<Option<FileSegment>> {
        match (&self.position.fingerprint, self.position.empty_since) {
            (None, _) => Ok(None),
            (Some(fingerprint), None) => self.segments.find(fingerprint),
            (Some(fingerprint), Some(since)) => self.segments.find_empty(fingerprint, since),
        }
    }

    /// Adds the position at which reading continues in the `located` file.
    fn with_position(&self, located: FileSegment) -> (FileSegment, ReadPosition) {
        let is_copy = located.inode != self.position.fingerprint.map(|fingerprint| fingerprint.inode);
        // What looks like the copy of an empty file may be a finished one that has got late rows.
        if is_copy && located.is_rotated && self.position.empty_since.is_some() {
            return self.with_start(located);
        }
        (located, self.position)
    }

    /// Returns the file and position at which reading resumes.
    fn resume(&mut self, cx: &Context) -> Result<Option<(FileSegment, ReadPosition)>> {
        self.patience = None;
        let Some(fingerprint) = &self.position.fingerprint else {
            if !self.follows() || self.position.rows > 0 {
                return Ok(Some((self.segments.live()?, self.position)));
            }
            let oldest = self.includes_rotated.then(|| self.segments.oldest()).flatten();
            return Ok(oldest.or(self.segments.after(None)?).map(|first| self.with_start(first)));
        };
        if let Some(segment) = self.locate()? {
            return Ok(Some(self.with_position(segment)));
        }
        // Before the first line, a fingerprint can cover only padding, which that line overwrites.
        if self.follows()
            && self.position.rows == 0
            && let Some(segment) = self.segments.renamed(fingerprint.inode)
        {
            return Ok(Some(self.with_start(segment)));
        }

        let live = match self.follows() {
            true => self.segments.after(None)?,
            false => Some(self.segments.live()?).filter(|live| !live.is_empty()),
        };
        match (self.replacement(live.as_ref())?, &live) {
            (Replacement::Beginning, _) => return Ok(None),
            (Replacement::Undecided(patience), _) if !self.is_overdue => {
                self.patience = Some(patience);
                return Ok(None);
            }
            (Replacement::MovedEndMark { length, end_mark }, Some(live)) => {
                // The position has counted the mark if that was read as a row.
                let rows = self.count_rows(live, length, cx)?.min(self.position.rows);
                let position = ReadPosition { rows, end_mark, ..self.position_up_to(live, length)? };
                return Ok(Some((live.clone(), position)));
            }
            (Replacement::FilledPadding { length }, Some(live)) => {
                return Ok(Some((live.clone(), self.position_up_to(live, length)?)));
            }
            _ => {}
        }

        if self.position.rows > 0 || !self.follows() {
            tracing::warn!(
                target: "kailash_nodes::data::rotation::cursor",
                path = %self.segments.path.display(),
                rows_read = self.position.rows,
                "file was replaced or truncated and no rotated copy was found; reading from the start, \
                 and unread rows of the old content are lost"
            );
        }
        self.position = ReadPosition::default();
        Ok(live.map(|live| self.with_start(live)))
    }

    /// Compares `live`, the content under the configured name, with the file of the position, which is gone.
    pub(super) fn replacement(&self, live: Option<&FileSegment>) -> Result<Replacement> {
        match live {
            _ if !self.follows() => Ok(Replacement::Unrelated),
            None if self.segments.path.exists() => Ok(Replacement::Beginning),
            None => Ok(Replacement::Undecided(LINGER_TIME)),
            Some(live) if live.inode.is_none() => Ok(Replacement::Unrelated),
            Some(live) => Replacement::of(&files::open(&live.path)?, self.opener.encoding, &self.position)
                .map_err(|error| Error::io(&live.path, error)),
        }
    }

    /// Returns the position with the fingerprint of the first `length` bytes of `segment`.
    fn position_up_to(&self, segment: &FileSegment, length: u64) -> Result<ReadPosition> {
        let file = files::open(&segment.path)?;
        let io_error = |error| Error::io(&segment.path, error);
        let fingerprint = Fingerprint::from_file(&file, length).map_err(io_error)?;
        let first_lines = self.text_of(&file).and_then(|text| text.first_lines(length)).map_err(io_error)?;
        Ok(ReadPosition { fingerprint: Some(fingerprint), first_lines, ..self.position })
    }

    /// Returns the number of rows that a position counts in the first `length` bytes of `segment`.
    fn count_rows(&self, segment: &FileSegment, length: u64, cx: &Context) -> Result<u64> {
        let growth = Growth::new(length);
        growth.end_at(length);
        let has_cr_endings = self.position.has_cr_endings;
        let former_header = self.former_header(self.position);
        let part = FileSegment {
            growth: Some(growth),
            is_reopened: true,
            has_cr_endings,
            former_header,
            ..segment.clone()
        };
        let mut rows = (self.opener.open)(&part)?;

        let mut count = 0_u64;
        while let Some(chunk) = rows.read_chunk(false, usize::MAX)? {
            cx.check()?;
            count = (count + chunk.rows()).saturating_add_signed(rows.take_position_offset());
        }
        Ok(count)
    }

    /// Returns how the last header applies to a file that is opened at `position`.
    fn former_header(&self, position: ReadPosition) -> FormerHeader {
        match self.header.clone() {
            Some(header) if position.rows == 0 => FormerHeader::Offered(header),
            Some(header) if position.lacks_header => FormerHeader::InUse(header),
            _ => FormerHeader::Unused,
        }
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
            claims.finish(ReadPosition { empty_since: None, ..self.position });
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
        Ok(self.locate()?.is_none())
    }

    /// Returns the file and position that follow the end of the current file.
    pub(super) fn next_segment(&self) -> Result<Option<(FileSegment, ReadPosition)>> {
        let Some(fingerprint) = &self.position.fingerprint else { return Ok(None) };
        let next = match self.locate()? {
            // A copy, which may have more rows.
            Some(located) if located.inode != Some(fingerprint.inode) => {
                return Ok(Some(self.with_position(located)));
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
            let mut segment = FileSegment { former_header: self.former_header(position), ..segment.clone() };
            if self.follows() && !segment.is_compressed {
                segment.growth = Some(growth_of(&segment, file.as_ref(), self.opener.encoding, position)?);
                segment.is_reopened = position.rows > 0;
            }
            // After the length is fixed, so that the sample has every line break that the reader gets.
            segment.has_cr_endings = (position.has_cr_endings && position.rows > 0)
                || (file.is_some() && has_cr_endings(&segment.path));

            let mut rows = (self.opener.open)(&segment)?;
            let has_all_rows = rows.skip_rows(position.rows, cx)?;
            Ok((OpenSegment { rows, segment, file, has_all_rows }, fingerprint))
        };
        let opened = open();
        if segment.has_moved() {
            return Ok(());
        }
        let (current, fingerprint) = opened?;
        let path = segment.path.display();
        if !current.has_all_rows && position.fingerprint.is_none() && fingerprint.is_some() {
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
        self.position = ReadPosition {
            fingerprint,
            has_cr_endings: current.segment.has_cr_endings,
            lacks_header: current.rows.lacks_header(),
            ..position
        };
        self.current = Some(current);
        self.includes_rotated = false;
        Ok(())
    }
}

/// Starts to follow the `file` of `segment` with the lines that are complete now.
fn growth_of(
    segment: &FileSegment,
    file: Option<&File>,
    encoding: Option<Encoding>,
    position: ReadPosition,
) -> Result<Growth> {
    let path = &segment.path;
    let refuse = |reason: &str| {
        let message = format!("{} cannot be followed: it is {reason}", path.display());
        Err(Error::invalid("file.follow", message).with_hint("read it without `follow`"))
    };
    match file {
        None => refuse("a pipe or a device"),
        Some(_) if files::is_compressed(path)? => refuse("compressed, or a workbook"),
        Some(file) => {
            let end = FileText::new(file, encoding, position.end_mark).and_then(|text| text.end(0));
            Ok(Growth::new(end.map_err(|error| Error::io(path, error))?.complete))
        }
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
