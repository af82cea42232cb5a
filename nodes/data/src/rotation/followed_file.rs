//! Follows one name: decides when to read more, to wait, and to leave a rotated file. All functions block.
//!
//! A program writes to a renamed file until it opens the new one. So the cursor stays until a newer file has content.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, node::Context};
use tokio::time::Instant;

use super::{
    cursor::RotationCursor,
    file_text::FileEnd,
    position::ReadPosition,
    replacement::{LINGER_TIME, Replacement},
};
use crate::blocking_rows::{RowChunk, RowReader};

/// After this time without growth, an entry is complete, and the writers of a rotated file have all moved on.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// A file that keeps growing for this long, and is still shorter than before, is a new log and not an upload.
const MAX_UPLOAD_TIME: Duration = Duration::from_secs(600);
/// A shorter text shows neither its encoding nor its line ending.
const MIN_SAMPLE_BYTES: u64 = 4;

/// What must change for a file to have new rows, once all were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FileStamp {
    /// The inode, length and times of the file that has the name. It is empty if there is none.
    pub(super) named: String,
    /// The length of the open file, if that is another one.
    pub(super) rotated_length: Option<u64>,
}

/// The result of a read.
pub(super) enum FollowedRead {
    Chunk(RowChunk),
    /// The file has more rows, but it is the turn of the others.
    Behind,
    CaughtUp,
}

/// What to do at the present end of the open file.
enum EndAction {
    ReadOn,
    EndTurn,
    /// A time must pass.
    Wait,
    /// A file must change.
    Rest,
}

pub(super) struct FollowedFile<R> {
    pub(super) cursor: RotationCursor<R>,
    /// Set while all rows are read.
    pub(super) resting_at: Option<FileStamp>,
    /// When the rest ends even if nothing changes.
    resting_until: Option<Instant>,
    /// Since when the cursor has been waiting for the content of its position to return.
    undecided_since: Option<Instant>,
    /// Whether the file had no further rows when it was last seen.
    was_read_to_end: bool,
    /// When the open file was last seen to grow.
    pub(super) grown_at: Instant,
    /// The inode and the length that it had then.
    seen_extent: Option<(u64, u64)>,
    /// The end of its content at the last look.
    seen_end: FileEnd,
    /// Its length and its time of change at that look.
    seen_version: Option<(u64, i64, i64)>,
    has_read_in_turn: bool,
    /// Set after a batch has failed, which loses its good rows. They are then read one by one.
    is_near_damage: bool,
}

impl<R: RowReader> FollowedFile<R> {
    pub(super) fn new(cursor: RotationCursor<R>, resting_at: Option<FileStamp>, now: Instant) -> Self {
        Self {
            cursor,
            resting_at,
            resting_until: None,
            undecided_since: None,
            was_read_to_end: false,
            grown_at: now,
            seen_extent: None,
            seen_end: FileEnd::default(),
            seen_version: None,
            has_read_in_turn: false,
            is_near_damage: false,
        }
    }

    /// Reads up to `limit` rows. A turn ends at the length that the file had at its start.
    pub(super) fn read(&mut self, limit: usize, now: Instant, cx: &Context) -> Result<FollowedRead> {
        // Taken first, so that it misses no change during the read.
        let stamp = self.stamp();
        self.cursor.is_overdue = false;
        if let Some(rested) = self.resting_at.take() {
            self.was_read_to_end |= self.resting_until.is_none();
            let has_stopped = rested == stamp && self.resting_until.is_some_and(|until| now >= until);
            let takes_too_long = self.undecided_since.is_some_and(|since| now >= since + MAX_UPLOAD_TIME);
            self.cursor.is_overdue = has_stopped || takes_too_long;
            if rested == stamp && !self.cursor.is_overdue && !self.has_lines_in_padding() {
                self.resting_at = Some(rested);
                return Ok(FollowedRead::CaughtUp);
            }

            // Removing a file that was read to its end is no loss to warn of.
            let is_removed = self.cursor.is_overdue && stamp.named.is_empty();
            if is_removed && self.was_read_to_end && self.cursor.is_file_gone()? {
                self.cursor.position = ReadPosition::default();
            }
        }

        loop {
            let batch = self.next_batch(limit, cx)?;
            if let extent @ Some(_) = self.open_extent()
                && std::mem::replace(&mut self.seen_extent, extent) != extent
            {
                self.grown_at = now;
            }
            if let Some((chunk, _)) = batch {
                self.has_read_in_turn = true;
                self.was_read_to_end = false;
                self.undecided_since = None;
                return Ok(FollowedRead::Chunk(chunk));
            }
            let read = match self.act_at_end(now)? {
                EndAction::ReadOn => continue,
                EndAction::EndTurn => FollowedRead::Behind,
                EndAction::Wait => FollowedRead::CaughtUp,
                EndAction::Rest => {
                    self.resting_at = Some(stamp);
                    self.resting_until = self.cursor.patience.map(|patience| now + patience);
                    self.undecided_since = self.cursor.patience.and(self.undecided_since.or(Some(now)));
                    FollowedRead::CaughtUp
                }
            };
            self.has_read_in_turn = false;
            return Ok(read);
        }
    }

    /// Reads up to a line that ends the reading, and then continues with the next file once there is one.
    fn next_batch(&mut self, limit: usize, cx: &Context) -> Result<Option<(RowChunk, ReadPosition)>> {
        let batch = self.cursor.next_batch(if self.is_near_damage { 1 } else { limit }, cx);
        match &batch {
            Err(error) if matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Limit) => {
                if !std::mem::replace(&mut self.is_near_damage, true) {
                    return self.next_batch(1, cx);
                }
                self.is_near_damage = !self.cursor.skip_file(cx)?;
            }
            Ok(None) => self.is_near_damage = false,
            _ => {}
        }
        batch
    }

    /// Returns the stamp with which a restart may continue to rest.
    pub(super) fn lasting_stamp(&self) -> Option<&str> {
        let stamp = self.resting_at.as_ref()?;
        if stamp.rotated_length.is_some() || self.resting_until.is_some() {
            return None;
        }
        Some(&stamp.named)
    }

    /// Returns whether new lines follow the position. A write through a memory map may leave the stamp as it is.
    fn has_lines_in_padding(&self) -> bool {
        let Some(fingerprint) = self.cursor.position.fingerprint else { return false };
        let has_lines = |file: &File, from: u64| {
            let end = self.cursor.text_of(file).and_then(|text| text.end_before_padding(from));
            end.is_ok_and(|end| end.complete > from)
        };

        if let Some(current) = &self.cursor.current
            && let (Some(file), Some(length)) = (&current.file, current.followed_length())
        {
            return file.metadata().is_ok_and(|file| file.len() > length) && has_lines(file, length);
        }
        let path = &self.cursor.segments.path;
        let has_more_bytes = |file: fs::Metadata| {
            file.is_file() && file.ino() == fingerprint.inode && file.len() > fingerprint.length
        };
        fs::metadata(path).is_ok_and(has_more_bytes)
            && File::open(path).is_ok_and(|file| has_lines(&file, fingerprint.length))
    }

    /// Returns whether the file is open, and could be opened again.
    pub(super) fn can_close(&self) -> bool {
        let file = self.cursor.current.as_ref().and_then(|current| current.file.as_ref());
        file.is_some_and(|file| file.metadata().is_ok_and(|file| file.nlink() > 0))
    }

    /// Closes the file. Its next rows then cost reading it from its start.
    pub(super) fn close(&mut self) {
        self.cursor.current = None;
        self.resting_at.iter_mut().for_each(|stamp| stamp.rotated_length = None);
    }

    fn open_extent(&self) -> Option<(u64, u64)> {
        let current = self.cursor.current.as_ref()?;
        current.segment.inode.zip(current.followed_length())
    }

    fn stamp(&self) -> FileStamp {
        let named = fs::metadata(&self.cursor.segments.path).ok();
        let open = self.cursor.current.as_ref().and_then(|current| current.file.as_ref()?.metadata().ok());
        let rotated = open.filter(|open| named.as_ref().is_none_or(|named| named.ino() != open.ino()));
        let describe = |file: fs::Metadata| {
            let (length, seconds, nanoseconds) = version_of(&file);
            format!("{} {length} {}.{} {seconds}.{nanoseconds}", file.ino(), file.mtime(), file.mtime_nsec())
        };
        FileStamp {
            named: named.map(describe).unwrap_or_default(),
            rotated_length: rotated.map(|file| file.len()),
        }
    }

    fn act_at_end(&mut self, now: Instant) -> Result<EndAction> {
        let Some(current) = &self.cursor.current else {
            return Ok(if self.cursor.segments.is_live_held() { EndAction::Wait } else { EndAction::Rest });
        };
        let (Some(file), Some(growth), Some(length)) =
            (&current.file, current.segment.growth.clone(), current.followed_length())
        else {
            return Ok(EndAction::Rest);
        };
        let io_error = |error| Error::io(&current.segment.path, error);
        let metadata = file.metadata().map_err(io_error)?;
        let has_name =
            fs::metadata(&self.cursor.segments.path).is_ok_and(|named| named.ino() == metadata.ino());

        let end = self.find_end(file, &metadata, length).map_err(io_error)?;
        if end.written != self.seen_end.written {
            self.grown_at = now;
        }
        self.seen_end = end;
        let has_changed = self.seen_version.is_some_and(|seen| seen != version_of(&metadata));
        self.seen_version = Some(version_of(&metadata));

        if end.complete != length {
            if self.has_read_in_turn {
                return Ok(EndAction::EndTurn);
            }
            let is_provisional = current.rows.is_provisional()
                || !current.has_all_rows
                || (has_name && length < MIN_SAMPLE_BYTES);
            if end.complete < length || (is_provisional && metadata.nlink() > 0) {
                self.cursor.current = None;
            } else {
                growth.extend_to(end.complete);
            }
            self.grown_at = now;
            return Ok(EndAction::ReadOn);
        }

        // Rows may have come and gone to a copy, and the header may have been written again.
        if has_changed && has_name && self.cursor.position.empty_since.is_some() {
            self.cursor.current = None;
            return Ok(EndAction::ReadOn);
        }

        let quiet = now.duration_since(self.grown_at);
        let holds_row = current.rows.holds_row();
        if holds_row && quiet >= QUIET_TIME {
            self.cursor.current.iter_mut().for_each(|current| current.rows.release_row());
            return Ok(EndAction::ReadOn);
        }
        match if has_name { None } else { self.time_to_leave()? } {
            // A copy has taken its place, and may complete its last line.
            Some(wait) if quiet >= wait && self.has_copy()? => {
                self.cursor.current = None;
                Ok(EndAction::ReadOn)
            }
            Some(wait) if quiet >= wait => {
                growth.end_at(end.written);
                self.cursor.current.iter_mut().for_each(|current| current.segment.is_rotated = true);
                Ok(EndAction::ReadOn)
            }
            None if !holds_row => Ok(EndAction::Rest),
            _ => Ok(EndAction::Wait),
        }
    }

    /// Returns the end of the content of the open `file`, which is read up to `length`.
    fn find_end(&self, file: &File, metadata: &fs::Metadata, length: u64) -> io::Result<FileEnd> {
        let text = self.cursor.text_of(file)?;
        if self.seen_version.is_some_and(|(seen_length, ..)| seen_length == metadata.len()) {
            let end = text.end_before_padding(length)?;
            // A change that adds no line here may have added some beyond a hole.
            let is_unchanged = self.seen_version == Some(version_of(metadata)) && end == self.seen_end;
            if end.complete > length || is_unchanged {
                return Ok(end);
            }
        }
        text.end(length)
    }

    /// Returns whether another file has the rows of the open one, or may be about to get them.
    fn has_copy(&self) -> Result<bool> {
        let Some(file) = self.cursor.position.fingerprint else { return Ok(false) };
        if let Some(located) = self.cursor.locate()? {
            return Ok(located.inode != Some(file.inode));
        }
        let Some(live) = self.cursor.segments.after(None)? else { return Ok(false) };
        Ok(self.cursor.replacement(Some(&live))? != Replacement::Unrelated)
    }

    /// Returns how long the open file, which was rotated, must be quiet before it is left. Returns `None` while its
    /// writer has no other file.
    fn time_to_leave(&self) -> Result<Option<Duration>> {
        let next = self.cursor.next_segment()?.map(|(next, _)| next);
        if next.as_ref().is_some_and(|next| next.is_rotated) {
            return Ok(Some(Duration::ZERO));
        }
        if !self.cursor.is_file_gone()? {
            return Ok(next.map(|_| QUIET_TIME));
        }

        // The file may have been deleted in order to be uploaded again.
        Ok(match self.cursor.replacement(next.as_ref())? {
            Replacement::Beginning => None,
            Replacement::Undecided(_) if next.is_none() => Some(LINGER_TIME),
            _ => Some(QUIET_TIME),
        })
    }
}

fn version_of(file: &fs::Metadata) -> (u64, i64, i64) {
    (file.len(), file.ctime(), file.ctime_nsec())
}
