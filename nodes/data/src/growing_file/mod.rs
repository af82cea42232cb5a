//! A file that grows with each batch, for writers in a flow.
//!
//! Each checkpoint stores the file's length. After a crash, the rows at that place are those of the batch that is
//! delivered again, and are not written twice.
//!
//! Rows go elsewhere if the file is new, has another writer, or needs a further column. The writer *announces* such a batch
//! in a checkpoint first. After a crash it then searches the rest of the file for exactly these rows.

mod encoded_rows;
mod stage;

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, Value, folders::sync_parent};

use self::encoded_rows::{EncodedRows, find};

/// The rows that cannot be written, by their position, with the reason.
type RejectedRows = Vec<(usize, Error)>;

/// The format of a growing file. The same rows must yield the same bytes after a restart.
pub(crate) trait RowEncoder: Send + 'static {
    /// Prepares for the file at `path` and for its `next` row. Returns the header, if the file `is_empty`. Blocks.
    fn start(&mut self, path: &Path, next: Option<&Value>, is_empty: bool) -> Result<Vec<u8>>;

    /// Returns a row with its line ending.
    fn encode(&mut self, row: &Value) -> Result<Vec<u8>>;

    fn line_end(&self) -> Vec<u8>;
}

#[derive(Clone, Copy)]
pub(crate) struct AppendMode {
    /// Whether a checkpoint says that the batch may be anywhere beyond the stored length.
    pub(crate) is_announced: bool,
    /// Whether a row that cannot be written blocks the others.
    pub(crate) is_atomic: bool,
}

/// The result of [`GrowingFile::append`].
pub(crate) enum Appended {
    /// All rows are in the file, except these.
    Done(RejectedRows),
    /// Nothing was written. The file's length must be stored with the announcement, before the next attempt.
    Unannounced,
    /// Nothing was written, because of this error of a row. These rows are not in the file.
    Blocked(Vec<Value>, Error),
}

/// A file that rows are appended to in place.
pub(crate) struct GrowingFile<E> {
    path: PathBuf,
    encoder: E,
    /// The length after the last batch, once it is known.
    pub(crate) length: Option<u64>,
    /// Up to here, the file may hold rows that come again. Bytes beyond it are those of another writer.
    repeats_until: Option<u64>,
    is_started: bool,
}

impl<E: RowEncoder> GrowingFile<E> {
    pub(crate) fn new(path: PathBuf, encoder: E) -> Self {
        Self { path, encoder, length: None, repeats_until: None, is_started: false }
    }

    /// Opens the file by its name, because another program may have rotated it. Returns it with its length.
    fn open(&self) -> io::Result<(File, u64)> {
        let file = OpenOptions::new().read(true).append(true).create(true).open(&self.path)?;
        let length = file.metadata()?.len();
        if length == 0 {
            sync_parent(&self.path)?;
        }
        Ok((file, length))
    }

    /// Returns the length at which the next row starts, and completes a last line that lacks its end.
    fn end_of(&self, mut file: &File, length: u64) -> io::Result<u64> {
        let line_end = self.encoder.line_end();
        let mut last = vec![0; line_end.len().min(usize::try_from(length).unwrap_or(usize::MAX))];
        let position = length - last.len() as u64;
        file.read_exact_at(&mut last, position)?;
        if length == 0 || last == line_end || last.ends_with(b"\n") {
            return Ok(length);
        }
        file.write_all(&line_end).map(|()| length + line_end.len() as u64)
    }

    /// Finds where the rows of a first start begin. Blocks.
    pub(crate) fn begin(&mut self, replaces: bool) -> Result<u64> {
        let begin = || {
            let (file, length) = self.open()?;
            let length = if replaces { file.set_len(0).map(|()| 0)? } else { self.end_of(&file, length)? };
            file.sync_data().map(|()| length)
        };
        let length = begin().map_err(|error| Error::io(&self.path, error))?;
        self.repeats_until = Some(length);
        Ok(*self.length.insert(length))
    }

    /// Returns whether all rows that a crash has left in the file have come again.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.length >= self.repeats_until
    }

    /// Appends all `rows` durably or none, for a caller without checkpoints. Blocks.
    pub(crate) fn append_once(mut self, rows: &[Value]) -> Result<()> {
        match self.append(rows, AppendMode { is_announced: true, is_atomic: true })? {
            Appended::Blocked(_, error) => Err(error),
            Appended::Done(_) | Appended::Unannounced => Ok(()),
        }
    }

    /// Appends `rows` durably, except those that a crash has left in the file. Blocks.
    pub(crate) fn append(&mut self, rows: &[Value], mode: AppendMode) -> Result<Appended> {
        let path = self.path.clone();
        let failed = |error| Error::io(&path, error);
        // No other writer may come between the look at the length and the write.
        let lock = lock_directory(&path);
        let (mut file, actual) = self.open().map_err(failed)?;
        let (mut encoded, present, end) = self.encode_for(rows, &file, actual, mode)?;

        let is_blocked = mode.is_atomic && !encoded.rejected.is_empty();
        if present == encoded.bytes.len() && !is_blocked {
            self.advance_to(end, actual);
            return Ok(Appended::Done(encoded.rejected));
        }
        if is_blocked || !mode.is_announced && end != Some(actual) {
            self.is_started &= !is_blocked && actual > 0;
            if mode.is_announced {
                return Ok(Appended::Blocked(
                    encoded.missing(rows, present),
                    encoded.rejected.swap_remove(0).1,
                ));
            }
            if present == 0 {
                self.length = Some(self.end_of(&file, actual).map_err(failed)?);
                self.repeats_until = self.length;
            }
            return Ok(Appended::Unannounced);
        }

        let start = if end == Some(actual) { actual } else { self.end_of(&file, actual).map_err(failed)? };
        let rest = &encoded.bytes[present..];
        let end = start + rest.len() as u64;
        let written = file.write_all(rest);
        drop(lock);
        if let Err(error) = written.and_then(|()| file.sync_data()) {
            // The next attempt must not take these bytes for durable ones. Those of another writer must stay.
            let _lock = lock_directory(&path);
            if file.metadata().map_err(failed)?.len() <= end {
                file.set_len(start).map_err(failed)?;
            }
            return Err(failed(error));
        }
        self.advance_to(Some(end), actual);
        Ok(Appended::Done(encoded.rejected))
    }

    /// Records the `end` of a batch in a file that had the length `actual` before.
    fn advance_to(&mut self, end: Option<u64>, actual: u64) {
        self.length = end;
        self.repeats_until = self.repeats_until.min(Some(actual)).max(end);
    }

    /// Encodes `rows` for `file`, which has the length `actual`. Also returns how many of the bytes a crash has left in
    /// it, and where the writer's own bytes then end.
    fn encode_for(
        &mut self,
        rows: &[Value],
        file: &File,
        actual: u64,
        mode: AppendMode,
    ) -> Result<(EncodedRows, usize, Option<u64>)> {
        let repeats_until = actual.min(*self.repeats_until.get_or_insert(actual));
        let Some(start) = self.length.filter(|length| *length < repeats_until) else {
            return Ok((self.encode(rows, actual == 0)?, 0, self.length));
        };

        let mut encoded = self.encode(rows, start == 0)?;
        let mut present =
            encoded.present_at(file, start, actual).map_err(|error| Error::io(&self.path, error))?;
        if present == 0 && start == 0 {
            // The header is not this writer's.
            self.is_started = false;
            encoded = self.encode(rows, false)?;
        }

        let mut end = start + present as u64;
        if mode.is_announced && present < encoded.bytes.len() {
            let found = find(&encoded.bytes[present..], &self.encoder.line_end(), file, end, actual);
            if let Some((at, count)) = found.map_err(|error| Error::io(&self.path, error))? {
                present += count;
                end = at + count as u64;
            }
        }
        Ok((encoded, present, Some(end)))
    }

    fn encode(&mut self, rows: &[Value], is_empty: bool) -> Result<EncodedRows> {
        let mut bytes = Vec::new();
        if is_empty || !self.is_started {
            bytes = self.encoder.start(&self.path, rows.first(), is_empty)?;
            self.is_started = !rows.is_empty();
        }

        let mut ends = vec![bytes.len()];
        let mut rejected = Vec::new();
        for (position, row) in rows.iter().enumerate() {
            match self.encoder.encode(row) {
                Ok(line) => bytes.extend(line),
                Err(error) => rejected.push((position, error)),
            }
            ends.push(bytes.len());
        }
        Ok(EncodedRows { bytes, ends, rejected })
    }
}

/// Locks the directory of `path` against other writers that append, because a file that one of them copies would lose
/// the rows of the others. Returns `None` if the directory cannot be locked.
pub(crate) fn lock_directory(path: &Path) -> Option<File> {
    let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = File::open(directory.unwrap_or(Path::new("."))).ok()?;
    directory.lock().ok()?;
    Some(directory)
}
