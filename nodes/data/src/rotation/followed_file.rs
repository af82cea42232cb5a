//! Follows one name: decides when to read more, to wait, and to leave a rotated file. All functions block.
//!
//! A program writes to a renamed file until it opens the new one. So the cursor stays until a newer file has content.

use std::{fs, os::unix::fs::MetadataExt, time::Duration};

use kailash_core::{Error, ErrorKind, Result, node::Context};
use tokio::time::Instant;

use super::cursor::{ReadPosition, RotationCursor};
use crate::blocking_rows::{RowChunk, RowReader};

/// After this time without growth, an entry is complete, and the writers of a rotated file have all moved on.
const QUIET_TIME: Duration = Duration::from_secs(2);
/// How long a file stays open that was deleted or moved out of the folder, and has no successor.
const LINGER_TIME: Duration = Duration::from_secs(60);

/// What must change for a file to have new rows, once all were read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FileStamp {
    /// The inode, length and time of the file that has the name. It is empty if there is none.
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
    /// When the open file was last seen to grow.
    pub(super) grown_at: Instant,
    /// The inode and the length that it had then.
    seen_extent: Option<(u64, u64)>,
    has_read_in_turn: bool,
    /// Set after a batch has failed, which loses its good rows. They are then read one by one.
    is_near_damage: bool,
}

impl<R: RowReader> FollowedFile<R> {
    pub(super) fn new(cursor: RotationCursor<R>, resting_at: Option<FileStamp>, now: Instant) -> Self {
        Self {
            cursor,
            resting_at,
            grown_at: now,
            seen_extent: None,
            has_read_in_turn: false,
            is_near_damage: false,
        }
    }

    /// Reads up to `limit` rows. A turn ends at the length that the file had at its start.
    pub(super) fn read(&mut self, limit: usize, now: Instant, cx: &Context) -> Result<FollowedRead> {
        // Taken first, so that it misses no change during the read.
        let stamp = self.stamp();
        if let Some(rested) = self.resting_at.take() {
            if rested == stamp {
                self.resting_at = Some(rested);
                return Ok(FollowedRead::CaughtUp);
            }
            // Removing a file that was read to its end is no loss to warn of.
            if stamp.named.is_empty() && self.cursor.current.is_none() && self.cursor.is_file_gone()? {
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
                return Ok(FollowedRead::Chunk(chunk));
            }
            let read = match self.act_at_end(now)? {
                EndAction::ReadOn => continue,
                EndAction::EndTurn => FollowedRead::Behind,
                EndAction::Wait => FollowedRead::CaughtUp,
                EndAction::Rest => {
                    self.resting_at = Some(stamp);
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
            format!("{} {} {}.{}", file.ino(), file.len(), file.mtime(), file.mtime_nsec())
        };
        FileStamp {
            named: named.map(describe).unwrap_or_default(),
            rotated_length: rotated.map(|file| file.len()),
        }
    }

    fn act_at_end(&mut self, now: Instant) -> Result<EndAction> {
        let Some(current) = &mut self.cursor.current else {
            return Ok(if self.cursor.segments.is_live_held() { EndAction::Wait } else { EndAction::Rest });
        };
        let (Some(file), Some(growth)) = (&current.file, current.segment.growth.clone()) else {
            return Ok(EndAction::Rest);
        };
        let metadata = file.metadata().map_err(|error| Error::io(&current.segment.path, error))?;
        if growth.length() != Some(metadata.len()) {
            if self.has_read_in_turn {
                return Ok(EndAction::EndTurn);
            }
            let has_shrunk = growth.length() > Some(metadata.len());
            if has_shrunk || current.rows.is_provisional() && metadata.nlink() > 0 {
                self.cursor.current = None;
            } else {
                growth.extend_to(metadata.len());
            }
            self.grown_at = now;
            return Ok(EndAction::ReadOn);
        }
        let quiet = now.duration_since(self.grown_at);
        let holds_row = current.rows.holds_row();
        if holds_row && quiet >= QUIET_TIME {
            current.rows.release_row();
            return Ok(EndAction::ReadOn);
        }
        let has_name =
            fs::metadata(&self.cursor.segments.path).is_ok_and(|named| named.ino() == metadata.ino());
        match if has_name { None } else { self.time_to_leave()? } {
            // A copy has taken its place, and may complete its last line.
            Some(wait) if quiet >= wait && self.has_copy()? => {
                self.cursor.current = None;
                Ok(EndAction::ReadOn)
            }
            Some(wait) if quiet >= wait => {
                growth.end();
                self.cursor.current.iter_mut().for_each(|current| current.segment.is_rotated = true);
                Ok(EndAction::ReadOn)
            }
            None if !holds_row => Ok(EndAction::Rest),
            _ => Ok(EndAction::Wait),
        }
    }

    fn has_copy(&self) -> Result<bool> {
        let Some(file) = self.cursor.position.fingerprint else { return Ok(false) };
        Ok(self.cursor.segments.find(&file)?.is_some_and(|located| located.inode != Some(file.inode)))
    }

    /// Returns how long the open file, which was rotated, must be quiet before it is left. Returns `None` while its
    /// writer has no other file.
    fn time_to_leave(&self) -> Result<Option<Duration>> {
        Ok(match self.cursor.next_segment()? {
            Some((next, _)) if next.is_rotated => Some(Duration::ZERO),
            Some(_) => Some(QUIET_TIME),
            None => self.cursor.is_file_gone()?.then_some(LINGER_TIME),
        })
    }
}
