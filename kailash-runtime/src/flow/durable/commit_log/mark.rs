//! The end of a folder's name which says that a commit log has records that its ledgers lack.

use std::path::{Path, PathBuf};

use kailash_core::RunId;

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
}
