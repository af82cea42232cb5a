//! The folder of a flow with durable links.
//!
//! ```text
//! lock                                             one process at a time
//! <id of the flow>.<hash of its durable links>/    what lies there means nothing to other links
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

use super::{Keeper, ledger::Ledger};

/// What the name of a folder ends with that is being removed.
pub(in crate::flow) const GONE: &str = ".gone";

/// Where the ledgers of a flow lie.
pub(in crate::flow) struct Store {
    folder: PathBuf,
    id: RunId,
    /// None in a process that has a part of the flow only.
    lock: Option<Folder>,
}

impl Store {
    /// The flow that `root` holds; a new one if it holds none that has not ended. `links` describes its durable links.
    ///
    /// # Errors
    /// Code `flow.changed` if it had other links when it was started last; kind `Conflict` while somebody else has the
    /// folder; failing storage.
    pub(in crate::flow) fn open(root: &Path, links: &str) -> Result<Self> {
        let lock = Folder::open(root)?;
        let failed = |error| folder_error(&error, root);
        remove_gone(root).map_err(failed)?;
        let hash = hash_of(links);
        let id = known(root, &hash)?.unwrap_or_else(RunId::generate);
        let folder = root.join(format!("{id}.{hash}"));
        fs::create_dir_all(&folder).map_err(failed)?;
        Ok(Self { folder, id, lock: Some(lock) })
    }

    /// A part of the flow that somebody else has opened in `root`.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.parts`, if nobody has.
    pub(in crate::flow) fn join(root: &Path, links: &str) -> Result<Self> {
        let hash = hash_of(links);
        let none = || Error::missing("flow.parts", "nobody has opened the folder for all parts of the flow");
        let id = known(root, &hash)?.ok_or_else(|| none().at(root.display().to_string()))?;
        Ok(Self { folder: root.join(format!("{id}.{hash}")), id, lock: None })
    }

    /// Whether a flow with these `links` may begin or go on in `root`.
    ///
    /// # Errors
    /// As [`Store::open`], but for who has the folder.
    pub(in crate::flow) fn check(root: &Path, links: &str) -> Result<()> {
        if root.exists() { known(root, &hash_of(links)).map(drop) } else { Ok(()) }
    }

    /// The flow's id: the same until it has ended, whatever happens to its process.
    pub(in crate::flow) fn id(&self) -> RunId {
        self.id
    }

    /// What a node with so many outputs keeps.
    ///
    /// # Errors
    /// Code `flow.changed` if it is a source that had ended with other `inputs`; damage, a later format, failing storage.
    pub(in crate::flow) fn keeper(&self, node: &Text, outputs: usize, inputs: &str) -> Result<Keeper> {
        let inputs = Text::from(hash_of(inputs));
        let path = vec![Step { node: node.clone(), iteration: 0, item: 0 }];
        let name = UnitId { run: self.id, path }.idempotency_key();
        let (ledger, past) = Ledger::open(Folder::open(self.folder.join(name))?, self.id, outputs)?;
        if past.ended.is_some() && past.inputs != inputs {
            let error = changed(&self.folder, "one of its sources had ended, and has other inputs now");
            return Err(error.at(format!("node `{node}`")));
        }
        Ok(Keeper::new(ledger, past, inputs))
    }

    /// Forgets a flow that has ended; only who has the whole of it does.
    ///
    /// # Errors
    /// Failing storage.
    pub(in crate::flow) fn forget(&self) -> Result<()> {
        if self.lock.is_none() {
            return Ok(());
        }
        remove(&self.folder)
    }

    /// The folders of ledgers in `root`, also those that are being removed.
    ///
    /// # Errors
    /// Failing storage.
    pub(in crate::flow) fn all(root: &Path) -> Result<Vec<PathBuf>> {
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
    /// Failing storage.
    pub(in crate::flow) fn forget_all(root: &Path) -> Result<()> {
        Self::all(root)?.iter().try_for_each(|folder| remove(folder))
    }
}

/// Removes the ledgers in `folder` all at once: otherwise half of a flow could restart after the other half has ended.
fn remove(folder: &Path) -> Result<()> {
    let mut gone = folder.as_os_str().to_owned();
    gone.push(GONE);
    let removed = fs::rename(folder, &gone).and_then(|()| fs::remove_dir_all(&gone));
    removed.map_err(|error| disk_error(&error, &format!("removing {}", folder.display())))
}

/// The error of a failed operation on `folder`.
pub(in crate::flow) fn folder_error(error: &io::Error, folder: &Path) -> Error {
    disk_error(error, &format!("the folder {}", folder.display()))
}

/// A short text that is another one for another text.
pub(in crate::flow) fn hash_of(text: &str) -> String {
    BlobRef::of(text.as_bytes(), "").hash[..16].to_owned()
}

/// The flow in a folder, whose links must have this hash.
fn known(root: &Path, hash: &str) -> Result<Option<RunId>> {
    let failed = |error| folder_error(&error, root);
    for entry in fs::read_dir(root).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        let Some((id, of)) = name.to_str().and_then(|name| name.split_once('.')) else { continue };
        match RunId::from_str(id) {
            Ok(id) if of == hash => return Ok(Some(id)),
            Ok(_) if !of.ends_with(GONE) => {
                return Err(changed(root, "its durable links are others than when it was started last"));
            }
            _ => {}
        }
    }
    Ok(None)
}

/// Goes on removing what was being removed.
fn remove_gone(root: &Path) -> io::Result<()> {
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| name.ends_with(GONE)) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

fn changed(root: &Path, what: &str) -> Error {
    Error::new(ErrorKind::Conflict, "flow.changed", format!("{what}, and items may wait there"))
        .with_retry(Retry::Never)
        .at(root.display().to_string())
        .with_hint("let it end with the document that it had, or begin anew in another folder")
}
