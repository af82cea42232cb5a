//! Sorts the rows of a batch by file, and writes each file once.

use std::{collections::HashMap, sync::Arc};

use indexmap::IndexMap;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    node::{Inputs, Outputs},
};

use super::Appender;
use crate::growing_file::{AppendMode, Appended, GrowingFile};

/// Beyond this number, the files without rows in the present batch are forgotten.
const MAX_FILES: usize = 1000;

/// The rows of one batch for one file.
struct FileBatch {
    inputs: Inputs,
    rows: Vec<Value>,
    /// The index of each row's item in the batch.
    items: Vec<usize>,
}

/// A batch that is being written.
#[derive(Default)]
pub(super) struct AppendBatch {
    /// The files that still lack their rows.
    unwritten: IndexMap<Text, FileBatch>,
    /// The result of the call for each item.
    pub(super) results: Vec<Result<Outputs>>,
    /// The files that have their rows, with their new lengths.
    pub(super) written: Vec<(Text, Option<u64>)>,
    /// The files that are forgotten.
    pub(super) closed: Vec<Text>,
}

/// What the state says about a file.
#[derive(Clone, Copy, Default)]
pub(super) struct StoredFile {
    pub(super) length: Option<u64>,
    pub(super) is_announced: bool,
}

impl AppendBatch {
    /// Sorts the `calls`, one for each item. A call may have its file already.
    pub(super) fn new(appender: &impl Appender, calls: Vec<Result<(Option<Text>, Inputs)>>) -> Self {
        let mut batch = Self::default();
        for (item, call) in calls.into_iter().enumerate() {
            let result = call.and_then(|(chosen_path, mut inputs)| {
                let call = appender.call(&mut inputs)?;
                let new = || FileBatch { inputs, rows: Vec::new(), items: Vec::new() };
                let file = batch.unwritten.entry(chosen_path.unwrap_or(call.file_path)).or_insert_with(new);
                file.items.extend(call.rows.iter().map(|_| item));
                file.rows.extend(call.rows);
                Ok(call.outputs)
            });
            batch.results.push(result);
        }
        batch
    }

    pub(super) fn unwritten_files(&self) -> impl Iterator<Item = &Text> {
        self.unwritten.keys()
    }
}

pub(super) struct OpenFiles<A: Appender> {
    appender: Arc<A>,
    files: HashMap<Text, GrowingFile<A::Encoder>>,
}

impl<A: Appender> OpenFiles<A> {
    pub(super) fn new(appender: Arc<A>) -> Self {
        Self { appender, files: HashMap::new() }
    }

    /// Writes each unwritten file of `batch` once, with what is `stored` about it. Returns the files whose rows must be
    /// announced first, with the lengths to store. Blocks.
    ///
    /// # Errors
    /// A failure that may pass, such as a full disk.
    pub(super) fn write_all(
        &mut self,
        batch: &mut AppendBatch,
        stored: Vec<StoredFile>,
    ) -> Result<Vec<(Text, Option<u64>)>> {
        if self.files.len() > MAX_FILES && batch.written.is_empty() {
            let idle = self.files.extract_if(|file_path, file| {
                !batch.unwritten.contains_key(file_path) && file.has_caught_up()
            });
            batch.closed.extend(idle.map(|(file_path, _)| file_path));
        }

        let mut unannounced = Vec::new();
        for ((file_path, rows), stored) in std::mem::take(&mut batch.unwritten).into_iter().zip(stored) {
            match self.write(&file_path, &rows, stored) {
                Ok((Appended::Done(rejected), length)) => {
                    for (row, error) in rejected {
                        batch.results[rows.items[row]] = Err(error);
                    }
                    batch.written.push((file_path, length));
                }
                Ok((_, length)) => {
                    unannounced.push((file_path.clone(), length));
                    batch.unwritten.insert(file_path, rows);
                }
                Err(error) if is_temporary(&error) => return Err(error),
                Err(error) => {
                    for item in rows.items {
                        batch.results[item] = Err(error.clone());
                    }
                    batch.written.push((file_path, stored.length));
                }
            }
        }
        Ok(unannounced)
    }

    /// Appends the rows, or rewrites the file for them. Also returns its length.
    fn write(
        &mut self,
        file_path: &Text,
        batch: &FileBatch,
        stored: StoredFile,
    ) -> Result<(Appended, Option<u64>)> {
        let known = self.files.remove(file_path);
        let mut file = known.map_or_else(|| self.appender.file(file_path, batch.inputs.clone()), Ok)?;
        file.length = stored.length;

        let mode = AppendMode { is_announced: stored.is_announced, is_atomic: true };
        let mut appended = file.append(&batch.rows, mode)?;
        if let Appended::Blocked(missing, obstacle) = appended {
            appended = match self.appender.rewrite(file_path, batch.inputs.clone(), &missing, obstacle) {
                Ok(()) => file.begin(false).map(|_| Appended::Done(Vec::new()))?,
                Err(error) if is_temporary(&error) => return Err(error),
                Err(_) => file.append(&batch.rows, AppendMode { is_atomic: false, ..mode })?,
            };
        }

        let length = file.length;
        self.files.insert(file_path.clone(), file);
        Ok((appended, length))
    }
}

pub(super) fn is_temporary(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Limit) && error.retry() != Retry::Never
}
