//! The folder that holds the ledgers of a flow.
//!
//! ```text
//! lock                                             one process at a time
//! <id of the flow>.<hash of its durable links>/    valid only for these links
//!     <hash of a node's id>/                       its ledger
//! ended.gone/                                      see `completion.rs`
//! ```

use std::{
    fs, io,
    path::{Path, PathBuf},
    str::FromStr,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, Step, Text, UnitId,
    exec::BlobRef,
    log::{Folder, disk_error},
};

use super::{CheckpointWriter, ledger::Ledger};

/// The suffix of a folder that is being removed.
pub(in crate::flow) const REMOVED_SUFFIX: &str = ".gone";

/// Holds the ledgers of the local nodes.
pub(in crate::flow) trait CheckpointStore {
    /// Opens the ledger of `node`, which has the given number of `outputs`, and returns its checkpoint writer.
    ///
    /// # Errors
    /// Code `flow.changed` for a source that ended with other `inputs`; a corrupt record, a newer format, storage
    /// errors.
    fn open_checkpoints(&self, node: &Text, outputs: usize, inputs: &str) -> Result<CheckpointWriter>;
}

/// The ledger folder of a flow.
pub(in crate::flow) struct LedgerStore {
    folder: PathBuf,
    id: RunId,
    /// `None` in a process that runs only a part of the flow.
    lock: Option<Folder>,
}

impl LedgerStore {
    /// Opens the unfinished flow in `root`, or creates a new one. `links` describes its durable links.
    ///
    /// # Errors
    /// Code `flow.changed` if the flow had other links at its last start; kind `Conflict` while another process uses
    /// the folder; storage errors.
    pub(in crate::flow) fn open(root: &Path, links: &str) -> Result<Self> {
        let lock = Folder::open(root)?;
        let io_error = |error| folder_error(&error, root);
        finish_removals(root).map_err(io_error)?;
        let hash = hash_of(links);
        let id = find_flow(root, &hash)?.unwrap_or_else(RunId::generate);
        let folder = root.join(format!("{id}.{hash}"));
        fs::create_dir_all(&folder).map_err(io_error)?;
        Ok(Self { folder, id, lock: Some(lock) })
    }

    /// Joins a flow that another process has opened in `root`, to run a part of it.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.parts`, if no process has opened it.
    pub(in crate::flow) fn join(root: &Path, links: &str) -> Result<Self> {
        let hash = hash_of(links);
        let not_opened =
            || Error::missing("flow.parts", "no process has opened the folder for the whole flow");
        let id = find_flow(root, &hash)?.ok_or_else(|| not_opened().at(root.display().to_string()))?;
        Ok(Self { folder: root.join(format!("{id}.{hash}")), id, lock: None })
    }

    /// Checks whether a flow with these `links` can start or resume in `root`.
    ///
    /// # Errors
    /// As [`LedgerStore::open`], except that the lock is not checked.
    pub(in crate::flow) fn check(root: &Path, links: &str) -> Result<()> {
        if root.exists() { find_flow(root, &hash_of(links)).map(drop) } else { Ok(()) }
    }

    /// Returns the id of the flow. It survives restarts until the flow has ended.
    pub(in crate::flow) fn id(&self) -> RunId {
        self.id
    }

    /// Removes the ledgers of a flow that has ended. Does nothing in a process that only joined the flow.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn remove(&self) -> Result<()> {
        if self.lock.is_none() {
            return Ok(());
        }
        remove_atomically(&self.folder)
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

    /// Removes the ledgers in `root`, whose lock the caller holds.
    ///
    /// # Errors
    /// Storage errors.
    pub(in crate::flow) fn remove_all(root: &Path) -> Result<()> {
        Self::ledger_folders(root)?.iter().try_for_each(|folder| remove_atomically(folder))
    }
}

impl CheckpointStore for LedgerStore {
    fn open_checkpoints(&self, node: &Text, outputs: usize, inputs: &str) -> Result<CheckpointWriter> {
        let path = vec![Step { node: node.clone(), iteration: 0, item: 0 }];
        let name = UnitId { run: self.id, path }.idempotency_key();
        let (ledger, recovered) = Ledger::open(Folder::open(self.folder.join(name))?, self.id, outputs)?;
        CheckpointWriter::resume(ledger, recovered, node, inputs)
    }
}

/// Removes the ledgers in `folder` all at once: otherwise half of a flow could restart after the other half has ended.
fn remove_atomically(folder: &Path) -> Result<()> {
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

/// Returns the id of the flow in `root`, if there is one. Its links must have this `hash`.
fn find_flow(root: &Path, hash: &str) -> Result<Option<RunId>> {
    let io_error = |error| folder_error(&error, root);
    for entry in fs::read_dir(root).map_err(io_error)? {
        let name = entry.map_err(io_error)?.file_name();
        let Some((id, links_hash)) = name.to_str().and_then(|name| name.split_once('.')) else { continue };
        match RunId::from_str(id) {
            Ok(id) if links_hash == hash => return Ok(Some(id)),
            Ok(_) if !links_hash.ends_with(REMOVED_SUFFIX) => {
                let error = changed_error("the durable links differ from those of the last start");
                return Err(error.at(root.display().to_string()));
            }
            _ => {}
        }
    }
    Ok(None)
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

pub(super) fn changed_error(reason: &str) -> Error {
    Error::new(
        ErrorKind::Conflict,
        "flow.changed",
        format!("{reason}, and the folder may hold unprocessed items"),
    )
    .with_retry(Retry::Never)
    .with_hint("finish the flow with its previous document, or start it in another folder")
}
