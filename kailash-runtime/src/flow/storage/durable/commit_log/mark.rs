//! The end of a folder's name which says that a commit log has records that its ledgers lack.

use std::{
    fs,
    path::{Path, PathBuf},
};

use kailash_core::{
    Result, RunId,
    folders::{readable_paths, rename_durably},
};

/// Names a commit log, and one start of a flow in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::flow) struct CommitMark {
    pub(super) log: RunId,
    pub(super) start: u32,
}

impl CommitMark {
    /// Returns the mark of a ledger folder, if it has one.
    pub(in crate::flow) fn of(folder: &Path) -> Option<Self> {
        let (log, start) = folder.extension()?.to_str()?.split_once('+')?;
        Some(Self { log: log.parse().ok()?, start: start.parse().ok()? })
    }

    pub(super) fn add_to(self, folder: &Path) -> PathBuf {
        folder.with_added_extension(format!("{}+{}", self.log, self.start))
    }

    /// Returns the path that `folder` has while it has no mark.
    pub(in crate::flow) fn strip(folder: &Path) -> PathBuf {
        if Self::of(folder).is_some() { folder.with_extension("") } else { folder.to_owned() }
    }

    /// Renames `folder`, whose ledgers must be complete. Blocks.
    pub(super) fn remove_from(folder: &Path) -> Result<()> {
        let unmarked = Self::strip(folder);
        // A reader that has raced with the start may have created ledgers under the former name.
        if unmarked.exists() && has_only_locks(&unmarked) {
            drop(fs::remove_dir_all(&unmarked));
        }
        rename_durably(folder, &unmarked)
    }
}

fn has_only_locks(folder: &Path) -> bool {
    readable_paths(folder)
        .all(|path| if path.is_dir() { has_only_locks(&path) } else { path.ends_with("lock") })
}
