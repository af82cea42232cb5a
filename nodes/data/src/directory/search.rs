//! The file filter and the streaming source of `FileDiscovery`.

use async_trait::async_trait;
use kailash_core::{
    Result, Value,
    exec::Timestamp,
    node::{Context, Emit, Item, Outputs, Progress, Source},
    path_text, value,
};

use super::discovery::Out;
use super::{
    magic,
    scan::{DirectoryWalk, FileEntry},
};
use crate::blocking_rows::{FileSource, RowReader};

/// Filters on time, size and kind, applied to files whose names match.
pub(super) struct FileFilter {
    pub(super) after: Option<Timestamp>,
    pub(super) before: Option<Timestamp>,
    pub(super) min_bytes: u64,
    pub(super) max_bytes: u64,
    pub(super) types: Vec<String>,
    pub(super) detect_content: bool,
}

impl FileFilter {
    /// Returns whether `file` passes the filter. Reads its first bytes if needed. Blocks.
    fn accepts(&self, file: &mut FileEntry) -> bool {
        let in_time_range = match file.modified {
            Some(modified) => {
                self.after.is_none_or(|after| modified >= after)
                    && self.before.is_none_or(|before| modified < before)
            }
            None => self.after.is_none() && self.before.is_none(),
        };
        if !in_time_range || !(self.min_bytes..=self.max_bytes).contains(&file.size) {
            return false;
        }
        if self.detect_content
            && let Some(kind) = magic::detect_kind(&file.path)
        {
            file.kind = kind;
        }
        self.types.is_empty() || self.types.iter().any(|kind| kind.eq_ignore_ascii_case(file.kind))
    }
}

/// A directory walk that yields the files that pass a filter.
pub(super) struct FilteredWalk {
    walk: DirectoryWalk,
    filter: FileFilter,
    cx: Context,
    size: u64,
}

impl FilteredWalk {
    /// Applies `filter` to the files of `walk`.
    pub(super) fn new(walk: DirectoryWalk, filter: FileFilter, cx: Context) -> Self {
        Self { walk, filter, cx, size: 0 }
    }

    /// Returns the total size in bytes of the files found so far.
    pub(super) fn size(&self) -> u64 {
        self.size
    }
}

impl RowReader for FilteredWalk {
    fn next_row(&mut self) -> Result<Option<Value>> {
        let filter = &self.filter;
        let entry = self.walk.next_file(&self.cx, |file| filter.accepts(file))?;
        Ok(entry.map(|file| {
            self.size += file.size;
            value!({
                "path": (path_text::encode(&file.path).into_owned()),
                "name": (path_text::encode(file.path.file_name().unwrap_or_default()).into_owned()),
                "size": (file.size),
                "modified": (file.modified.map(|modified| modified.to_string())),
                "type": (file.kind),
            })
        }))
    }

    /// Files are listed but not read, so only their number limits a batch.
    fn bytes_read(&self) -> u64 {
        0
    }
}

/// The stream source of a search. It counts the emitted files and their bytes.
pub(super) struct DiscoverySource {
    files: FileSource<FilteredWalk>,
    count: usize,
    size: u64,
}

impl DiscoverySource {
    pub(super) fn new(files: FileSource<FilteredWalk>) -> Self {
        Self { files, count: 0, size: 0 }
    }
}

#[async_trait]
impl Source for DiscoverySource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let mut counter = CountingEmitter { out, count: 0, size: 0 };
        let progress = self.files.pull(cx, &mut counter).await?;
        self.count += counter.count;
        self.size += counter.size;
        Ok(progress)
    }

    fn has_backlog(&self) -> bool {
        true
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::COUNT, self.count);
        outputs.set(Out::TOTAL_SIZE, self.size);
        Ok(outputs)
    }
}

struct CountingEmitter<'o> {
    out: &'o mut dyn Emit,
    count: usize,
    size: u64,
}

#[async_trait]
impl Emit for CountingEmitter<'_> {
    async fn emit(&mut self, port: usize, items: Vec<Item>) -> Result<()> {
        self.count += items.len();
        self.size += items.iter().filter_map(|item| item.value.get("size")?.as_u64()).sum::<u64>();
        self.out.emit(port, items).await
    }

    fn room(&self) -> usize {
        self.out.room()
    }
}
