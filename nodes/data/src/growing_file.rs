//! A file that grows with each batch, for writers in a flow.
//!
//! Each checkpoint stores the file's length. After a crash, the rows at that place are those of the batch that is
//! delivered again, and are not written twice.
//!
//! Rows go elsewhere if the file is new, has another writer, or needs a further column. The writer *announces* such a batch
//! in a checkpoint first. After a crash it then searches the rest of the file for exactly these rows.

use std::{
    fs::{File, OpenOptions},
    io::{self, BufReader, Read, Seek, SeekFrom, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use kailash_core::{
    Error, Result, Text, Value,
    folders::sync_parent,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Stage, StageState},
};

use super::blocking_rows::{BlockingHandle, writer_outputs};

/// The rows that cannot be written, by their position, with the reason.
type RejectedRows = Vec<(usize, Error)>;

/// The state keys: the path as configured, the length of the file, and the number of rows written.
const PATH_KEY: &str = "path";
const LENGTH_KEY: &str = "length";
const ROWS_KEY: &str = "rows";
/// The state key that marks an announced batch.
const ANNOUNCED_KEY: &str = "announced";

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

/// The bytes of a batch.
struct EncodedRows {
    bytes: Vec<u8>,
    /// Where the header ends, and then each row.
    ends: Vec<usize>,
    rejected: RejectedRows,
}

impl EncodedRows {
    /// Returns how many of the bytes `file` has at `start`: whole rows, or any part with which it ends at `length`.
    fn present_at(&self, file: &File, start: u64, length: u64) -> io::Result<usize> {
        let mut present =
            vec![0; self.bytes.len().min(usize::try_from(length - start).unwrap_or(usize::MAX))];
        file.read_exact_at(&mut present, start)?;

        let equal = present.iter().zip(&self.bytes).take_while(|(one, other)| one == other).count();
        if equal == present.len() {
            return Ok(equal);
        }
        Ok(self.ends.iter().copied().rfind(|end| *end <= equal).unwrap_or(0))
    }

    /// Returns those of their `rows` that a file lacks which has the first `present` bytes.
    fn missing(&self, rows: &[Value], present: usize) -> Vec<Value> {
        let is_missing =
            |row: usize| self.ends[row + 1] > present || self.rejected.iter().any(|(other, _)| *other == row);
        (0..rows.len()).filter(|row| is_missing(*row)).map(|row| rows[row].clone()).collect()
    }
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
            let found = self.find(&encoded.bytes[present..], file, end, actual);
            if let Some((at, count)) = found.map_err(|error| Error::io(&self.path, error))? {
                present += count;
                end = at + count as u64;
            }
        }
        Ok((encoded, present, Some(end)))
    }

    /// Returns the first line from `start` on at which `file` has all `bytes`, or ends with some of them, and their number.
    fn find(
        &self,
        bytes: &[u8],
        mut file: &File,
        start: u64,
        length: u64,
    ) -> io::Result<Option<(u64, usize)>> {
        let line_end = self.encoder.line_end();
        file.seek(SeekFrom::Start(start))?;

        let mut begins_line = true;
        for (at, byte) in (start..length).zip(BufReader::new(file).bytes()) {
            let byte = byte?;
            if begins_line && bytes.first() == Some(&byte) {
                let mut present =
                    vec![0; bytes.len().min(usize::try_from(length - at).unwrap_or(usize::MAX))];
                file.read_exact_at(&mut present, at)?;
                if bytes.starts_with(&present) {
                    return Ok(Some((at, present.len())));
                }
            }
            begins_line = line_end.last().is_none_or(|last| *last == byte);
        }
        Ok(None)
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

    /// Returns the stage of a writer whose config names the file as `file_path`.
    pub(crate) fn into_stage(self, file_path: Text, replaces: bool) -> Box<dyn Stage> {
        Box::new(GrowingFileStage {
            file: BlockingHandle::Ready(self),
            file_path,
            replaces,
            state: StageState::default(),
        })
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

struct GrowingFileStage<E> {
    file: BlockingHandle<GrowingFile<E>>,
    file_path: Text,
    /// Whether the first start empties the file.
    replaces: bool,
    state: StageState,
}

impl<E: RowEncoder> GrowingFileStage<E> {
    fn stored(&self, key: &str) -> Option<u64> {
        self.state.get(key).and_then(Value::as_u64)
    }

    /// Continues at the stored length, or else begins the file.
    async fn begin(&mut self, cx: &Context) -> Result<()> {
        let is_same = self.state.get(PATH_KEY).and_then(Value::as_str) == Some(&self.file_path);
        let stored = self.stored(LENGTH_KEY).filter(|_| is_same);
        let replaces = self.replaces;
        // The inner result keeps the handle usable after a failure.
        let begin = move |file: &mut GrowingFile<E>| {
            file.length = stored;
            Ok(stored.map_or_else(|| file.begin(replaces), Ok))
        };
        let length = self.file.with(cx, begin).await??;
        self.state.set(PATH_KEY, self.file_path.clone());
        self.state.set(LENGTH_KEY, length);
        Ok(())
    }
}

#[async_trait]
impl<E: RowEncoder> Stage for GrowingFileStage<E> {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        match self.begin(cx).await {
            // The first batch meets the same failure, and the flow retries it.
            Err(error) if error.kind() == kailash_core::ErrorKind::Unavailable => Ok(()),
            begun => begun,
        }
    }

    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        if self.state.get(PATH_KEY).and_then(Value::as_str) != Some(&self.file_path) {
            self.begin(cx).await?;
        }
        let rejected = loop {
            let rows: Vec<Value> = items.iter().map(|item| item.value.clone()).collect();
            let mode = AppendMode { is_announced: self.state.get(ANNOUNCED_KEY).is_some(), is_atomic: false };
            let (appended, length) =
                self.file.with(cx, move |file| Ok((file.append(&rows, mode)?, file.length))).await?;
            self.state.set(LENGTH_KEY, length);
            if let Appended::Done(rejected) = appended {
                break rejected;
            }

            self.state.set(ANNOUNCED_KEY, true);
            out.commit(&mut self.state)?;
            out.flush().await?;
        };

        self.state.remove(ANNOUNCED_KEY);
        self.state.set(ROWS_KEY, self.stored(ROWS_KEY).unwrap_or(0) + (items.len() - rejected.len()) as u64);
        for (position, error) in rejected {
            out.leave_out(items[position].clone(), error).await?;
        }
        Ok(())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        // A file without rows gets its header.
        self.process(MAIN_PORT, Vec::new(), cx, out).await?;
        Ok(writer_outputs(&self.file_path, self.stored(ROWS_KEY).unwrap_or(0)))
    }
}
