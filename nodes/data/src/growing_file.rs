//! A file that grows with each batch, for writers in a flow.
//!
//! Each checkpoint stores the file's length. After a crash, the bytes beyond it are those of the batch that is delivered
//! again, and are not written twice. Any other bytes there stay, and the rows follow them.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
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

/// The format of a growing file. The same rows must yield the same bytes after a restart.
pub(crate) trait RowEncoder: Send + 'static {
    /// Prepares for the file at `path` and for its `next` row. Returns the header, if the file `is_empty`. Blocks.
    fn start(&mut self, path: &Path, next: Option<&Value>, is_empty: bool) -> Result<Vec<u8>>;

    /// Returns a row with its line ending.
    fn encode(&mut self, row: &Value) -> Result<Vec<u8>>;

    fn line_end(&self) -> Vec<u8>;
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

    /// Appends `rows` durably. Returns the position and the error of each that cannot be written. With `is_atomic`, the
    /// first such error is returned instead, and nothing is written. Blocks.
    pub(crate) fn append(&mut self, rows: &[Value], is_atomic: bool) -> Result<RejectedRows> {
        let path = self.path.clone();
        let failed = |error| Error::io(&path, error);
        let (mut file, actual) = self.open().map_err(failed)?;
        let repeats_until = *self.repeats_until.get_or_insert(actual);
        let mut start = match self.length {
            Some(length) if length == actual || length < actual.min(repeats_until) => length,
            _ => self.end_of(&file, actual).map_err(failed)?,
        };
        let (mut bytes, mut rejected) = self.encode(rows, start == 0)?;
        let mut present =
            vec![0; bytes.len().min(usize::try_from(actual.saturating_sub(start)).unwrap_or(usize::MAX))];
        file.read_exact_at(&mut present, start).map_err(failed)?;
        if !bytes.starts_with(&present) {
            start = self.end_of(&file, actual).map_err(failed)?;
            self.is_started = false;
            self.repeats_until = Some(start);
            (bytes, rejected) = self.encode(rows, false)?;
            present.clear();
        }
        if is_atomic && !rejected.is_empty() {
            self.is_started = false;
            return Err(rejected.swap_remove(0).1);
        }
        if let Err(error) = file.write_all(&bytes[present.len()..]).and_then(|()| file.sync_data()) {
            // The next attempt must not take these bytes for durable ones.
            file.set_len(start.max(actual)).map_err(failed)?;
            return Err(failed(error));
        }
        self.length = Some(start + bytes.len() as u64);
        self.repeats_until = self.repeats_until.min(Some(actual)).max(self.length);
        Ok(rejected)
    }

    fn encode(&mut self, rows: &[Value], is_empty: bool) -> Result<(Vec<u8>, RejectedRows)> {
        let mut bytes = Vec::new();
        if is_empty || !self.is_started {
            bytes = self.encoder.start(&self.path, rows.first(), is_empty)?;
            self.is_started = !rows.is_empty();
        }
        let mut rejected = Vec::new();
        for (position, row) in rows.iter().enumerate() {
            match self.encoder.encode(row) {
                Ok(line) => bytes.extend(line),
                Err(error) => rejected.push((position, error)),
            }
        }
        Ok((bytes, rejected))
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
        let rows: Vec<Value> = items.iter().map(|item| item.value.clone()).collect();
        let (rejected, length) =
            self.file.with(cx, move |file| Ok((file.append(&rows, false)?, file.length))).await?;
        self.state.set(LENGTH_KEY, length);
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
