//! Sorts the rows of a batch by file, and writes each file once.

use std::{collections::HashMap, sync::Arc};

use indexmap::IndexMap;
use kailash_core::{Error, ErrorKind, Result, Retry, Text, Value, node::Inputs};

use super::Appender;
use crate::growing_file::GrowingFile;

/// Beyond this number, the files without rows in the present batch are forgotten.
const MAX_FILES: usize = 1000;

/// The rows of one batch for one file.
struct FileBatch {
    inputs: Inputs,
    rows: Vec<Value>,
    /// The index of each row's item in the batch.
    items: Vec<usize>,
    stored_length: Option<u64>,
}

/// What became of a [`FileBatch`].
enum FileResult {
    /// The new length, and the items that could not be written.
    Written(u64, Vec<(usize, Error)>),
    /// The length of a file that was unknown. Nothing was written.
    Measured(u64),
    Refused(Error),
}

/// What became of a batch. Items are given by their index.
#[derive(Default)]
pub(super) struct BatchResult {
    pub(super) lengths: Vec<(Text, u64)>,
    pub(super) closed: Vec<Text>,
    pub(super) waiting: Vec<(usize, Text)>,
    pub(super) failed: Vec<(usize, Error)>,
}

pub(super) struct OpenFiles<A: Appender> {
    appender: Arc<A>,
    files: HashMap<Text, GrowingFile<A::Encoder>>,
}

impl<A: Appender> OpenFiles<A> {
    pub(super) fn new(appender: Arc<A>) -> Self {
        Self { appender, files: HashMap::new() }
    }

    /// Makes the `calls`, one for each item, with one write for each file. A call may have its file already. Blocks.
    pub(super) fn write_all(
        &mut self,
        calls: Vec<Result<(Option<Text>, Inputs)>>,
        lengths: &HashMap<Text, u64>,
    ) -> Result<BatchResult> {
        let mut result = BatchResult::default();
        let mut batches: IndexMap<Text, FileBatch> = IndexMap::new();
        for (item, call) in calls.into_iter().enumerate() {
            match call.and_then(|(chosen, mut inputs)| Ok((chosen, self.appender.rows(&mut inputs)?, inputs)))
            {
                Ok((chosen_path, (file_path, rows), inputs)) => {
                    let file_path = chosen_path.unwrap_or(file_path);
                    let stored_length = lengths.get(&file_path).copied();
                    let new = || FileBatch { inputs, rows: Vec::new(), items: Vec::new(), stored_length };
                    let batch = batches.entry(file_path).or_insert_with(new);
                    batch.items.extend(rows.iter().map(|_| item));
                    batch.rows.extend(rows);
                }
                Err(error) => result.failed.push((item, error)),
            }
        }
        if self.files.len() > MAX_FILES {
            let idle = self
                .files
                .extract_if(|file_path, file| !batches.contains_key(file_path) && file.has_caught_up());
            result.closed = idle.map(|(file_path, _)| file_path).collect();
        }
        for (file_path, mut batch) in batches {
            let written = self.write(&file_path, &batch)?;
            batch.items.dedup();
            match written {
                FileResult::Written(length, failed) => {
                    result.lengths.push((file_path, length));
                    result.failed.extend(failed);
                }
                FileResult::Measured(length) => {
                    result.waiting.extend(batch.items.iter().map(|item| (*item, file_path.clone())));
                    result.lengths.push((file_path, length));
                }
                FileResult::Refused(error) => {
                    result.failed.extend(batch.items.iter().map(|item| (*item, error.clone())));
                }
            }
        }
        Ok(result)
    }

    /// # Errors
    /// A failure that may pass, such as a full disk.
    fn write(&mut self, file_path: &Text, batch: &FileBatch) -> Result<FileResult> {
        let mut write = || {
            let known = self.files.remove(file_path);
            let mut file = known.map_or_else(|| self.appender.file(file_path, batch.inputs.clone()), Ok)?;
            file.length = batch.stored_length;
            let result = match batch.stored_length {
                None => FileResult::Measured(file.begin(false)?),
                Some(_) => {
                    let failed = self.append(&mut file, file_path, batch)?;
                    FileResult::Written(file.length.unwrap_or_default(), failed)
                }
            };
            self.files.insert(file_path.clone(), file);
            Ok(result)
        };
        write()
            .or_else(|error| if is_temporary(&error) { Err(error) } else { Ok(FileResult::Refused(error)) })
    }

    /// Returns the items that cannot be written.
    fn append(
        &self,
        file: &mut GrowingFile<A::Encoder>,
        file_path: &Text,
        batch: &FileBatch,
    ) -> Result<Vec<(usize, Error)>> {
        let Err(obstacle) = file.append(&batch.rows, true) else { return Ok(Vec::new()) };
        match self.appender.rewrite(file_path, batch.inputs.clone(), &batch.rows, obstacle) {
            Ok(()) => file.begin(false).map(|_| Vec::new()),
            Err(error) if is_temporary(&error) => Err(error),
            Err(_) => {
                let rejected = file.append(&batch.rows, false)?.into_iter();
                Ok(rejected.map(|(row, error)| (batch.items[row], error)).collect())
            }
        }
    }
}

pub(super) fn is_temporary(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Limit) && error.retry() != Retry::Never
}
