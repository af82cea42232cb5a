//! Appends to the ledgers what only a commit log has. All functions block, and repeating one is harmless.

use std::{
    collections::{BTreeMap, HashMap},
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId,
    folders::{list_paths, readable_paths},
    log::SegmentLog,
};

use super::{COMMITS_FOLDER, CommitMark, format::CommitDecoder, shared_log::SEGMENT_BYTES};
use crate::flow::storage::durable::{
    folder_error, record,
    storage::{append_all, open_behind_commit_log, open_commit_log},
};

/// The folders of the flows that share commit logs.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct FlowTree {
    pub(super) root: PathBuf,
    /// The number of folders between the root and a ledger folder.
    depth: usize,
}

pub(super) struct MarkedFolders {
    pub(super) folders: Vec<(CommitMark, PathBuf)>,
    /// Whether every folder that may contain one could be read.
    is_complete: bool,
}

/// The records that a log has of one ledger, which are consecutive.
struct LoggedRecords {
    first: u64,
    records: Vec<Bytes>,
}

impl FlowTree {
    /// Returns the tree of the ledger `folder`. Without a `root` above it, the flow has a tree of its own.
    pub(super) fn around(folder: &Path, root: Option<&Path>) -> Result<Self> {
        let folder = absolute(folder)?;
        let root = root.map(absolute).transpose()?;
        let depth = folder.ancestors().skip(1).position(|ancestor| Some(ancestor) == root.as_deref());
        let depth = depth.unwrap_or(0);
        Ok(Self { root: folder.ancestors().nth(depth + 1).unwrap_or(&folder).to_owned(), depth })
    }

    /// Returns the tree of the ledger `folder` that has the log `id`. The folder may have moved since it was marked.
    pub(super) fn with_log(folder: &Path, id: RunId) -> Result<Option<Self>> {
        for (depth, root) in absolute(folder)?.ancestors().skip(1).enumerate() {
            let tree = Self { root: root.to_owned(), depth };
            if tree.log_folder(id).is_dir() {
                return Ok(Some(tree));
            }
        }
        Ok(None)
    }

    /// Returns whether both lead to the same folder. A copy of a root has the same logs, but is another tree.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.root == other.root
            || fs::canonicalize(&self.root)
                .is_ok_and(|root| fs::canonicalize(&other.root).is_ok_and(|other| root == other))
    }

    pub(super) fn log_folder(&self, id: RunId) -> PathBuf {
        self.root.join(COMMITS_FOLDER).join(id.to_string())
    }

    /// Returns the ledger folders that need the log `id`.
    pub(super) fn marked_folders(&self, id: RunId) -> MarkedFolders {
        let mut is_complete = true;
        let mut paths = vec![self.root.clone()];
        for _ in 0..=self.depth {
            let mut children = Vec::new();
            for path in paths.iter().filter(|path| !path.is_file() && !path.ends_with("lost+found")) {
                match list_paths(path) {
                    Ok(listed) => children.extend(listed),
                    // A flow may have been removed meanwhile, but a link may lead to a disk that is not mounted yet.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {
                        is_complete &= !path.is_symlink();
                    }
                    Err(error) => is_complete &= error.kind() == io::ErrorKind::NotADirectory,
                }
            }
            paths = children;
        }

        let marked = paths.into_iter().filter_map(|path| Some((CommitMark::of(&path)?, path)));
        MarkedFolders { folders: marked.filter(|(mark, _)| mark.log == id).collect(), is_complete }
    }
}

fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path).map_err(|error| folder_error(&error, path))
}

/// Replays the log `id`, which no process may have open, and removes it unless a flow still needs it. Returns the error of
/// each such flow, by its start.
///
/// # Errors
/// Code `log.locked` while another process has the log open; `log.damaged`; storage errors.
pub(super) fn replay_and_remove(tree: &FlowTree, id: RunId) -> Result<Vec<(u32, Error)>> {
    let folder = tree.log_folder(id);
    let opened = open_commit_log(&folder, SEGMENT_BYTES).and_then(|log| {
        // A log has a segment before any folder has its mark.
        if log.segments().is_empty() {
            Err(damaged("the commit log has no files".to_owned()))
        } else {
            Ok(log)
        }
    });
    let marked = tree.marked_folders(id);
    let log = match opened {
        Err(error) if error.code() == "log.damaged" && marked.is_complete && marked.folders.is_empty() => {
            remove_log(&folder);
            return Ok(Vec::new());
        }
        opened => opened.map_err(|error| with_way_out(error, &folder))?,
    };

    let failures = replay(&log, &marked.folders).map_err(|error| with_way_out(error, &folder))?;
    if failures.is_empty() && marked.is_complete {
        remove_log(&folder);
    }
    Ok(failures)
}

/// Removes a log that no flow needs. What remains of it is removed when the next one is created.
pub(super) fn remove_log(folder: &Path) {
    if let Err(error) = fs::remove_dir_all(folder) {
        tracing::warn!(%error, folder = %folder.display(), "cannot remove a commit log");
    }
    // This fails while there are other logs.
    drop(folder.parent().map(fs::remove_dir));
}

/// Completes the ledgers in the `marked` folders, and removes their marks. Returns the error of each flow for which that
/// fails, by its start.
///
/// # Errors
/// The log cannot be read.
pub(super) fn replay(log: &SegmentLog, marked: &[(CommitMark, PathBuf)]) -> Result<Vec<(u32, Error)>> {
    if marked.is_empty() {
        return Ok(Vec::new());
    }

    let mut by_start: HashMap<u32, BTreeMap<Bytes, LoggedRecords>> =
        marked.iter().map(|(mark, _)| (mark.start, BTreeMap::new())).collect();
    let mut decoder = CommitDecoder::default();
    log.scan(log.first(), log.next(), |_, commit| {
        for entry in decoder.decode(commit)? {
            let Some(ledgers) = by_start.get_mut(&entry.start) else { continue };
            let empty = LoggedRecords { first: entry.index, records: Vec::new() };
            let logged = ledgers.entry(entry.ledger).or_insert(empty);
            if entry.index != logged.first + logged.records.len() as u64 {
                return Err(damaged(format!("record {} of a ledger is out of order", entry.index)));
            }
            logged.records.push(entry.record);
        }
        Ok(())
    })?;

    let mut failures = Vec::new();
    for (mark, folder) in marked {
        // A flow that is removed meanwhile needs nothing.
        if folder.exists()
            && let Err(error) = complete_flow(folder, &by_start[&mark.start])
            && folder.exists()
        {
            failures.push((mark.start, error));
        }
    }
    Ok(failures)
}

fn complete_flow(folder: &Path, ledgers: &BTreeMap<Bytes, LoggedRecords>) -> Result<()> {
    for (name, logged) in ledgers {
        let ledger = folder.join(&*String::from_utf8_lossy(name));
        complete_ledger(&ledger, logged).map_err(|error| error.at(ledger.display().to_string()))?;
    }
    CommitMark::remove_from(folder)
}

fn complete_ledger(folder: &Path, LoggedRecords { first, records }: &LoggedRecords) -> Result<()> {
    let log = open_behind_commit_log(folder)?;

    // A crash has interrupted the removal of records that were no longer needed. They include no part of the state.
    if log.next() < *first {
        if last_snapshot(records)?.is_none_or(|snapshot| snapshot < *first) {
            return Err(damaged(format!("the records {} to {first} of a ledger are missing", log.next())));
        }
        pollster::block_on(log.restart(*first)?)?;
    }

    // A process that was killed may have written records without syncing them.
    for file in readable_paths(folder) {
        File::open(&file).and_then(|file| file.sync_data()).map_err(|error| folder_error(&error, folder))?;
    }

    let stored = usize::try_from(log.next() - first).unwrap_or(usize::MAX);
    append_all(&log, records.get(stored..).unwrap_or_default())
}

/// Returns the record at which the state of the last complete checkpoint among `records` starts.
fn last_snapshot(records: &[Bytes]) -> Result<Option<u64>> {
    for bytes in records.iter().rev() {
        let (header, _) = record::decode_header(bytes)?;
        if !header.is_continued {
            return Ok(Some(header.snapshot_record));
        }
    }
    Ok(None)
}

/// Removes the mark of a `folder` whose log does not exist, if it has no ledger that could lack anything.
///
/// # Errors
/// Code `log.damaged` if it has one.
pub(super) fn continue_without_log(folder: &Path) -> Result<()> {
    // Another thread has replayed the log meanwhile.
    if !folder.exists() {
        return Ok(());
    }
    if has_no_ledger(folder) {
        return CommitMark::remove_from(folder);
    }

    let message =
        format!("the newest checkpoints are in a commit log, and no folder `{COMMITS_FOLDER}` above has it");
    Err(with_way_out(damaged(message), folder))
}

pub(super) fn has_no_ledger(folder: &Path) -> bool {
    list_paths(folder).is_ok_and(|paths| !paths.iter().any(|path| path.is_dir()))
}

fn damaged(message: String) -> Error {
    Error::new(ErrorKind::Internal, "log.damaged", message).with_retry(Retry::Never)
}

/// Replaces the hint of a damaged log, which is one for journals.
fn with_way_out(error: Error, folder: &Path) -> Error {
    if error.code() != "log.damaged" {
        return error;
    }
    error.at(folder.display().to_string()).with_hint(format!(
        "restore the flow and `{COMMITS_FOLDER}` from one backup; or remove the last dot and what follows it from the name \
         of the folder that ends with `+` and a number, which loses the newest checkpoints"
    ))
}
