//! Directory traversal with glob and policy filters, and the description of each file.

use std::{
    fs::Metadata,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use fast_glob::glob_match;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value, exec::Timestamp, node::Context, path_text, value,
};
use kailash_nodes_kit::policy::NodePolicy;
use walkdir::{DirEntry, FilterEntry, IntoIter, WalkDir};

use kailash_nodes_kit::media_type;

/// The parameters of a directory scan.
#[derive(Clone)]
pub(crate) struct DirectoryQuery {
    pub(crate) directory: PathBuf,
    /// The maximum directory depth, starting at 1.
    pub(crate) depth: usize,
    pub(crate) include_hidden: bool,
    pub(crate) patterns: Vec<String>,
    /// The name of the input that holds `patterns`, for hints.
    pub(crate) patterns_input: &'static str,
    pub(crate) exclude: Vec<String>,
    pub(crate) max_files: usize,
    /// Entries that this policy does not allow nodes to read are skipped.
    pub(crate) policy: NodePolicy,
}

/// A file that matches the query.
pub(crate) struct FileEntry {
    pub(crate) path: PathBuf,
    pub(super) info: Value,
    pub(super) kind: &'static str,
    pub(super) size: u64,
    pub(super) modified: Option<Timestamp>,
    /// When the file was last written, renamed or otherwise changed, in nanoseconds.
    pub(super) changed: i64,
    pub(super) inode: u64,
}

impl FileEntry {
    /// Adds the MIME type to the file's description.
    pub(super) fn add_mime_type(&mut self) {
        let mut info = std::mem::take(&mut self.info).into_map().unwrap_or_default();
        info.insert("mime_type", media_type::from_path(&self.path).unwrap_or("application/octet-stream"));
        self.info = info.into();
    }
}

/// Iterates over the files of a directory in path order.
pub(super) struct DirectoryWalk {
    query: DirectoryQuery,
    entries: FilterEntry<IntoIter, EntryFilter>,
    count: usize,
}

type EntryFilter = Box<dyn FnMut(&DirEntry) -> bool + Send>;

impl DirectoryQuery {
    /// Starts the traversal. Blocks.
    pub(super) fn walk(self) -> Result<DirectoryWalk> {
        let metadata =
            std::fs::metadata(&self.directory).map_err(|error| Error::io(&self.directory, error))?;
        if !metadata.is_dir() {
            return Err(Error::io(&self.directory, std::io::ErrorKind::NotADirectory.into())
                .with_hint("specify a directory"));
        }
        let walk = WalkDir::new(&self.directory).min_depth(1).max_depth(self.depth).follow_root_links(true);
        let include_hidden = self.include_hidden;
        let policy = self.policy.clone();
        let is_visible: EntryFilter = Box::new(move |entry: &DirEntry| {
            (entry.depth() == 0 || include_hidden || !is_hidden(entry))
                && policy.check_use(entry.path()).is_ok()
        });
        let entries = walk.sort_by_file_name().into_iter().filter_entry(is_visible);
        Ok(DirectoryWalk { query: self, entries, count: 0 })
    }

    /// Returns all matching files, sorted by path. Blocks.
    pub(crate) fn scan(self, cx: &Context) -> Result<Vec<FileEntry>> {
        let mut walk = self.walk()?;
        let mut files = Vec::new();
        while let Some(file) = walk.next_file(cx, |_| true)? {
            files.push(file);
        }
        Ok(files)
    }

    /// Applies the patterns. A pattern with a `/` matches the relative path; any other matches the file name.
    fn selects(&self, entry: &DirEntry) -> bool {
        let name = path_text::encode(entry.file_name());
        let relative = path_text::encode(entry.path().strip_prefix(&self.directory).unwrap_or(entry.path()));
        let is_match = |pattern: &String| {
            let subject = if pattern.contains('/') { &relative } else { &name };
            matches_glob(pattern, subject)
        };
        (self.patterns.is_empty() || self.patterns.iter().any(is_match)) && !self.exclude.iter().any(is_match)
    }

    fn io_error(&self, error: walkdir::Error) -> Error {
        let path = error.path().unwrap_or(&self.directory).to_owned();
        Error::io(&path, error.into())
    }

    fn too_many_files_error(&self) -> Error {
        let message = format!("{} has more than {} matching files", self.directory.display(), self.max_files);
        Error::new(ErrorKind::Limit, "directory.max_files", message)
            .with_retry(Retry::Never)
            .with_hint(format!("narrow `{}`, or raise `max_files`", self.patterns_input))
    }
}

impl DirectoryWalk {
    /// Returns the next file that passes `accept`. Symlinks to files count as files; symlinks to directories are not
    /// followed. Blocks.
    pub(super) fn next_file(
        &mut self,
        cx: &Context,
        mut accept: impl FnMut(&mut FileEntry) -> bool,
    ) -> Result<Option<FileEntry>> {
        let mut visited = 0_usize;
        loop {
            if visited.is_multiple_of(16) {
                cx.check()?;
            }
            visited += 1;
            let Some(entry) = self.entries.next() else { return Ok(None) };
            let entry = match entry {
                // A subdirectory was removed since the listing.
                Err(error) if error.depth() > 0 && error.io_error().is_some_and(is_missing) => continue,
                entry => entry.map_err(|error| self.query.io_error(error))?,
            };
            if !self.query.selects(&entry) {
                continue;
            }
            // Skip files that were deleted since the listing, and dangling symlinks.
            let Some(metadata) = std::fs::metadata(entry.path()).ok().filter(Metadata::is_file) else {
                continue;
            };
            let mut file = describe(entry.path(), &metadata);
            if !accept(&mut file) {
                continue;
            }
            if self.count >= self.query.max_files {
                return Err(self.query.too_many_files_error());
            }
            self.count += 1;
            return Ok(Some(file));
        }
    }
}

/// Returns whether `name` matches `pattern`. Extensions are case-insensitive: `*.csv` also matches `REPORT.CSV`.
pub(crate) fn matches_glob(pattern: &str, name: &str) -> bool {
    glob_match(pattern, name.as_bytes())
        || with_lowercase_extension(pattern)
            .zip(with_lowercase_extension(name))
            .is_some_and(|(pattern, name)| glob_match(&pattern, name.as_bytes()))
}

fn with_lowercase_extension(name: &str) -> Option<String> {
    let (stem, extension) = name.rsplit_once('.')?;
    // An extension with a class such as `[A-Z]` is case-sensitive.
    (!extension.contains(['[', ']', '/', '\\'])).then(|| format!("{stem}.{}", extension.to_lowercase()))
}

fn is_missing(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::NotFound
}

fn is_hidden(entry: &DirEntry) -> bool {
    entry.file_name().as_encoded_bytes().starts_with(b".")
}

fn describe(path: &Path, metadata: &Metadata) -> FileEntry {
    let name = path_text::encode(path.file_name().unwrap_or_default());
    let extension =
        path.extension().map_or_else(String::new, |suffix| format!(".{}", path_text::encode(suffix)));
    let extension = extension.to_lowercase();
    let kind = kind_of(&extension);
    let modified = modified_time(metadata);
    let size = metadata.len();
    let info = value!({
        "file_path": (path_text::encode(path).into_owned()),
        "file_name": (name.into_owned()),
        "file_type": kind,
        "file_extension": extension,
        "file_size": size,
        "modified_time": (modified.map(|time| time.to_string())),
    });
    let changed = metadata.ctime().saturating_mul(1_000_000_000).saturating_add(metadata.ctime_nsec());
    FileEntry { path: path.to_owned(), info, kind, size, modified, changed, inode: metadata.ino() }
}

/// Returns the `modified_time` of a file's description.
pub(crate) fn modified_time(metadata: &Metadata) -> Option<Timestamp> {
    let since = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(Timestamp::from_unix_millis(i64::try_from(since.as_millis()).ok()?))
}

fn kind_of(extension: &str) -> &'static str {
    match extension {
        ".csv" => "csv",
        ".json" => "json",
        ".jsonl" | ".ndjson" => "jsonl",
        ".txt" => "txt",
        ".xml" => "xml",
        ".yaml" | ".yml" => "yaml",
        ".md" => "markdown",
        ".py" => "python",
        ".js" => "javascript",
        ".html" => "html",
        ".css" => "css",
        ".pdf" => "pdf",
        ".doc" | ".docx" => "word",
        ".xls" | ".xlsx" => "excel",
        ".png" | ".jpg" | ".jpeg" | ".gif" | ".svg" => "image",
        _ => "unknown",
    }
}
