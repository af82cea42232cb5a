//! A [`Storage`] in a segment log.
//!
//! A record is one or more log entries, each with a tag in its first byte. A replacement is appended between two marks,
//! and the segments before it are deleted afterwards. A record or a replacement without its end is cut off.

use std::time::Duration;

use bytes::Bytes;
use kailash_core::{
    Result,
    log::{Disk, LogSettings, SegmentLog},
};
use pollster::block_on;

use crate::{Storage, codec::damaged};

/// The most bytes of a record in one log entry. A whole batch fits, and so costs one sync.
const PIECE_BYTES: usize = 4 << 20;

/// Space is freed by whole segments.
const SEGMENT_BYTES: u64 = 2 << 20;

const PIECE: u8 = 0;
const LAST_PIECE: u8 = 1;
const REPLACEMENT_START: u8 = 2;
const REPLACEMENT_END: u8 = 3;

/// Records in the files of a folder. A full disk fails a write, and later ones succeed once there is space.
pub struct LogStorage {
    log: SegmentLog,
    /// The index after the last complete record or replacement.
    end: u64,
}

impl LogStorage {
    /// Opens the log on `disk`.
    ///
    /// # Errors
    /// As [`SegmentLog::open`].
    pub fn open(disk: impl Disk + 'static) -> Result<Self> {
        // The store groups its writes itself.
        let settings =
            LogSettings { segment_bytes: SEGMENT_BYTES, patience: Duration::ZERO, ..LogSettings::default() };
        let log = SegmentLog::open(disk, settings)?;
        Ok(Self { end: log.next(), log })
    }

    /// Runs `write` after the last complete record, and cuts off what it leaves if it fails.
    fn complete(&mut self, write: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        self.cut_off_incomplete()?;
        if let Err(error) = write(self) {
            // This frees the space early. The next write tries again, and reports a failure.
            drop(self.cut_off_incomplete());
            return Err(error);
        }
        self.end = self.log.next();
        Ok(())
    }

    fn cut_off_incomplete(&self) -> Result<()> {
        if self.log.next() > self.end {
            block_on(self.log.truncate(self.end)?)?;
        }
        Ok(())
    }

    fn write_record(&self, mut record: &[u8]) -> Result<()> {
        while record.len() > PIECE_BYTES {
            self.write_entry(PIECE, &record[..PIECE_BYTES])?;
            record = &record[PIECE_BYTES..];
        }
        self.write_entry(LAST_PIECE, record)
    }

    fn write_entry(&self, tag: u8, content: &[u8]) -> Result<()> {
        block_on(self.log.append(vec![[&[tag], content].concat().into()])?).map(drop)
    }
}

impl Storage for LogStorage {
    fn load(&mut self) -> Result<Vec<Bytes>> {
        let mut records = Vec::new();
        let mut pieces = Vec::new();
        let mut replacement = None;
        // Segments are deleted only after a replacement, so a log that does not start at 0 must contain one.
        let mut is_whole = self.log.first() == 0;
        self.end = self.log.first();
        self.log.scan(self.log.first(), self.log.next(), |index, entry| {
            match entry.split_first() {
                Some((&PIECE, content)) => pieces.extend_from_slice(content),
                Some((&LAST_PIECE, content)) => {
                    pieces.extend_from_slice(content);
                    replacement.as_mut().unwrap_or(&mut records).push(std::mem::take(&mut pieces).into());
                }
                Some((&REPLACEMENT_START, _)) => replacement = Some(Vec::new()),
                Some((&REPLACEMENT_END, _)) => {
                    if let Some(new) = replacement.take() {
                        records = new;
                        is_whole = true;
                    }
                }
                _ => return Err(damaged(format!("entry {index} of the log has an unknown tag"))),
            }
            if pieces.is_empty() && replacement.is_none() {
                self.end = index + 1;
            }
            Ok(())
        })?;
        if !is_whole {
            let error = damaged("the first segments of the log are missing");
            return Err(
                error.with_hint("restore the folder, or delete it to fetch the data from other replicas")
            );
        }
        Ok(records)
    }

    fn append(&mut self, record: Bytes) -> Result<()> {
        self.complete(|storage| storage.write_record(&record))
    }

    fn replace(&mut self, records: &mut dyn Iterator<Item = Result<Bytes>>) -> Result<()> {
        let start = self.end;
        self.complete(|storage| {
            storage.write_entry(REPLACEMENT_START, &[])?;
            for record in records {
                storage.write_record(&record?)?;
            }
            storage.write_entry(REPLACEMENT_END, &[])
        })?;
        block_on(self.log.purge(start)?).map(drop)
    }

    fn bytes(&self) -> u64 {
        self.log.segments().iter().map(|(_, bytes)| bytes).sum()
    }
}
