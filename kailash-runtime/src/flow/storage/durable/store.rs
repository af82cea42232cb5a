//! The folder that holds the ledgers of a flow.
//!
//! ```text
//! lock                                             one process at a time
//! <id of the flow>.<hash of its durable links>/    `changed` replaces the hash at the first change of nodes or links
//!                                                  a mark follows while a commit log has more than the ledgers
//!     layout                                       see `storage/layout.rs`
//!     restored                                     see `restored.rs`
//!     <hash of a ledger's name>/                   the ledger of a node, or a backlog
//! _commits/                                        see `commit_log/`, unless a folder above has it
//! ended.gone/                                      see `completion.rs`
//! ```

use std::{
    collections::HashSet,
    fs, io,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, Step, Text, UnitId,
    exec::BlobRef,
    folders::{list_paths, rename_durably, sync_folder},
    log::{Folder, disk_error},
};

use super::{
    CheckpointWriter, ClosedLedger, RecoveredCheckpoint,
    commit_log::{CommitMark, CommitSettings, FlowCommits, recover},
    ended,
    ledger::Ledger,
    restored::RestorePoints,
    storage::open_unlocked,
};
use crate::flow::storage::layout::FlowLayout;

/// The suffix of a folder that is being removed.
pub(in crate::flow) const REMOVED_SUFFIX: &str = ".gone";

/// Ends the name of a folder that only its layout describes. Releases without layouts refuse it, as one of other links.
const CHANGED_SUFFIX: &str = "changed";

/// Holds the ledgers of the local nodes.
pub(in crate::flow) trait CheckpointStore {
    /// Opens the ledger `name` of a node with the given number of `outputs`, and returns its checkpoint writer. What is
    /// already `known` of the ledger need not be read again.
    ///
    /// # Errors
    /// Code `flow.changed` for a source that ended with other `inputs`; a corrupt record, a newer format, storage
    /// errors.
    fn open_checkpoints(
        &self,
        name: &Text,
        outputs: usize,
        inputs: &str,
        known: Option<RecoveredCheckpoint>,
    ) -> Result<CheckpointWriter>;
}

/// The durable links with which a flow starts.
pub(in crate::flow) struct LinkSignature {
    /// Describes the links. Its hash names the folder of a new flow.
    pub(in crate::flow) text: String,
    /// Whether other hosts run some of the nodes, so that the links must be those of the last start.
    pub(in crate::flow) is_part: bool,
}

/// The ledger folder of a flow.
pub(in crate::flow) struct LedgerStore {
    /// The folder of the whole flow.
    root: PathBuf,
    folder: PathBuf,
    id: RunId,
    /// `None` in a process that runs only a part of the flow.
    lock: Option<Folder>,
    /// Set while the ledgers that are opened write to a commit log.
    commits: Option<Arc<FlowCommits>>,
    /// Why the ledgers cannot be read: a commit log has more, and is in use or cannot be replayed.
    obstacle: Option<Error>,
    /// Whether a release without layouts, and therefore without commit logs, has run the flow last.
    pub(in crate::flow) is_inherited: bool,
}

impl LedgerStore {
    /// Opens the unfinished flow in `root`, or creates a new one.
    ///
    /// # Errors
    /// As [`LedgerStore::check`]; kind `Conflict` while another process uses the folder; storage errors.
    pub(in crate::flow) fn open(root: &Path, links: &LinkSignature) -> Result<Self> {
        let lock = Some(Folder::open(root)?);
        let io_error = |error| folder_error(&error, root);
        finish_removals(root).map_err(io_error)?;
        ended::resume_or_discard(root)?;
        if let Some(mut found) = Self::find(root)? {
            found.check(links)?;
            found.check_complete()?;
            found.is_inherited = FlowLayout::read(&found.folder)?.is_none();
            found.lock = lock;
            return Ok(found);
        }

        let id = RunId::generate();
        let folder = root.join(format!("{id}.{}", hash_of(&links.text)));
        fs::create_dir_all(&folder).map_err(io_error)?;
        Ok(Self::new(root, folder, id, lock))
    }

    fn new(root: &Path, folder: PathBuf, id: RunId, lock: Option<Folder>) -> Self {
        Self { root: root.to_owned(), folder, id, lock, commits: None, obstacle: None, is_inherited: false }
    }

    /// Joins a flow that another process has opened in `root`, to run a part of it.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.parts`, if no process has opened it.
    pub(in crate::flow) fn join(root: &Path) -> Result<Self> {
        let not_opened =
            || Error::missing("flow.parts", "no process has opened the folder for the whole flow");
        Self::find(root)?.ok_or_else(|| not_opened().at(root.display().to_string()))
    }

    /// Returns the unfinished flow in `root`, without locking it. After a crash, it first replays the flow's commit log.
    /// A flow that has ended is unfinished again once a dead letter is sent to it.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn find(root: &Path) -> Result<Option<Self>> {
        let mut folders = Self::ledger_folders(root)?;
        // A reader that has raced with a start may have created the folder again under its former name.
        folders.sort_by_key(|folder| CommitMark::of(folder).is_none());
        folders.extend(ended::find_with_letters(root)?);

        for folder in folders {
            let name = folder.file_name().unwrap_or_default().to_string_lossy();
            let id = name.split_once('.').and_then(|(id, _)| RunId::from_str(id).ok());
            let Some(id) = id.filter(|_| !name.ends_with(REMOVED_SUFFIX)) else { continue };

            let mut store = Self::new(root, folder, id, None);
            if let Some(mark) = CommitMark::of(&store.folder) {
                match recover(&store.folder, mark) {
                    Ok(()) => store.folder = CommitMark::strip(&store.folder),
                    Err(error) => store.obstacle = Some(error),
                }
            }
            return Ok(Some(store));
        }
        Ok(None)
    }

    fn check_complete(&self) -> Result<()> {
        match &self.obstacle {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Lets the ledgers that are opened from now on write to a commit log, until this value is dropped. On a disk that has
    /// no room for one, they still write their own files.
    pub(in crate::flow) fn commit_through(&mut self, settings: &CommitSettings) -> Option<Arc<FlowCommits>> {
        match FlowCommits::open(&self.folder, settings) {
            Ok(Some(commits)) => {
                commits.folder().clone_into(&mut self.folder);
                self.commits = Some(commits);
            }
            Ok(None) => {
                tracing::info!("the disk is nearly full, so each node of the flow syncs its own ledger");
            }
            Err(error) => {
                tracing::warn!(%error, "cannot create a commit log, so each node of the flow syncs its own ledger");
            }
        }
        self.commits.clone()
    }

    /// Writes all that the commit log has of this flow to its ledgers, which take no more checkpoints. Blocks.
    fn leave_commit_log(&mut self) {
        if let Some(commits) = self.commits.take() {
            self.folder = commits.close();
        }
    }

    /// Checks whether a flow with these `links` can continue the stored one.
    ///
    /// # Errors
    /// Code `flow.changed` for other links, if the folder has no layout or either flow is a part.
    pub(in crate::flow) fn check(&self, links: &LinkSignature) -> Result<()> {
        if CommitMark::strip(&self.folder).extension().is_some_and(|hash| *hash == *hash_of(&links.text)) {
            return Ok(());
        }

        let error = changed_error("the durable links differ from those of the last start");
        let error = error.at(self.root().display().to_string());
        match FlowLayout::read(&self.folder)? {
            Some(layout) if !layout.is_part && !links.is_part => Ok(()),
            Some(_) => Err(error),
            None => Err(error.with_hint(
                "an earlier release has written it: start its previous document once, then this one",
            )),
        }
    }

    /// Returns the folder that holds the layout and the ledgers.
    pub(in crate::flow) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the folder of the whole flow.
    pub(in crate::flow) fn root(&self) -> &Path {
        &self.root
    }

    fn ledger_folder(&self, name: &Text) -> PathBuf {
        let path = vec![Step { node: name.clone(), iteration: 0, item: 0 }];
        self.folder.join(UnitId { run: self.id, path }.idempotency_key())
    }

    /// Returns whether the ledger `name` is on this host.
    pub(super) fn has_ledger(&self, name: &Text) -> bool {
        self.ledger_folder(name).is_dir()
    }

    /// Opens the ledger `name` for reading. Later reads may fail if the flow starts meanwhile.
    ///
    /// # Errors
    /// Code `log.locked` while its node runs; a corrupt record, a newer format, storage errors.
    pub(in crate::flow) fn read_ledger(&self, name: &Text) -> Result<ClosedLedger> {
        self.check_complete()?;
        ClosedLedger::new(open_unlocked(&self.ledger_folder(name))?, self.id)
    }

    /// Prepares the folder for a layout that its name does not describe, and makes the names of new ledgers durable.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn mark_changed(&mut self) -> Result<()> {
        let changed = self.folder.with_extension(CHANGED_SUFFIX);
        if changed != self.folder {
            rename_durably(&self.folder, &changed)?;
            self.folder = changed;
        }
        sync_folder(&self.folder).map_err(|error| folder_error(&error, &self.folder))
    }

    /// Removes every folder but those of the ledgers `kept`.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn remove_other_ledgers<'n>(
        &self,
        kept: impl Iterator<Item = &'n Text>,
    ) -> Result<()> {
        let kept: HashSet<PathBuf> = kept.map(|name| self.ledger_folder(name)).collect();
        let io_error = |error| folder_error(&error, &self.folder);
        for path in list_paths(&self.folder).map_err(io_error)? {
            if path.is_dir() && !kept.contains(&path) {
                fs::remove_dir_all(&path).map_err(io_error)?;
            }
        }
        Ok(())
    }

    /// Returns the id of the flow. It survives restarts until the flow has ended.
    pub(in crate::flow) fn id(&self) -> RunId {
        self.id
    }

    /// Removes the ledgers of a flow that has ended. Does nothing in a process that only joined the flow.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn remove(&mut self) -> Result<()> {
        if self.lock.is_none() {
            return Ok(());
        }
        self.leave_commit_log();
        ended::retire(&self.root, &self.folder)
    }

    /// Lists the ledger folders in `root`, including those that are being removed.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn ledger_folders(root: &Path) -> Result<Vec<PathBuf>> {
        if !root.exists() {
            return Ok(Vec::new());
        }
        let entries = fs::read_dir(root).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = entries.map_err(|error| folder_error(&error, root))?;
        let has_ledgers = |entry: &&fs::DirEntry| {
            entry
                .file_name()
                .to_string_lossy()
                .split_once('.')
                .is_some_and(|(id, _)| RunId::from_str(id).is_ok())
        };
        Ok(entries.iter().filter(has_ledgers).map(fs::DirEntry::path).collect())
    }

    /// Removes the ledgers of the flow in `root` that has ended. No other process may use them.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn remove_all(root: &Path) -> Result<()> {
        Self::ledger_folders(root)?.iter().try_for_each(|folder| ended::retire(root, folder))
    }
}

impl CheckpointStore for LedgerStore {
    fn open_checkpoints(
        &self,
        name: &Text,
        outputs: usize,
        inputs: &str,
        known: Option<RecoveredCheckpoint>,
    ) -> Result<CheckpointWriter> {
        self.check_complete()?;
        let folder = self.ledger_folder(name);
        let (ledger, recovered) =
            Ledger::open(&folder, (self.id, outputs), known.unwrap_or_default(), self.commits.as_ref())?;
        if let Some(record) = RestorePoints::read(&self.folder).of(name) {
            ledger.set_restore_point(record);
        }
        CheckpointWriter::resume(ledger, recovered, name, inputs)
    }
}

impl Drop for LedgerStore {
    fn drop(&mut self) {
        self.leave_commit_log();
    }
}

/// Removes the ledgers in `folder` all at once: otherwise half of a flow could restart after the other half has ended.
pub(super) fn remove_atomically(folder: &Path) -> Result<()> {
    let mut renamed = folder.as_os_str().to_owned();
    renamed.push(REMOVED_SUFFIX);
    let removed = fs::rename(folder, &renamed).and_then(|()| fs::remove_dir_all(&renamed));
    removed.map_err(|error| disk_error(&error, &format!("removing {}", folder.display())))
}

/// Wraps the error of a failed operation on `folder`.
pub(in crate::flow) fn folder_error(error: &io::Error, folder: &Path) -> Error {
    disk_error(error, &format!("the folder {}", folder.display()))
}

/// Returns a short hash of `text`.
pub(in crate::flow) fn hash_of(text: &str) -> String {
    BlobRef::of(text.as_bytes(), "").hash[..16].to_owned()
}

/// Completes interrupted removals.
fn finish_removals(root: &Path) -> io::Result<()> {
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| name.ends_with(REMOVED_SUFFIX)) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

pub(in crate::flow) fn changed_error(reason: &str) -> Error {
    Error::new(
        ErrorKind::Conflict,
        "flow.changed",
        format!("{reason}, and the folder may hold unprocessed items"),
    )
    .with_retry(Retry::Never)
    .with_hint("finish the flow with its previous document, or start it in another folder")
}
