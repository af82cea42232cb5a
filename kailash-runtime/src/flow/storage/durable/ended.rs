//! Keeps the ledgers of a flow that has ended with dead letters, until its next start.
//!
//! ```text
//! the flow ends ──> its ledger folder moves to `dead-letters/ended/` ──┬─ letters were sent again: it moves back
//!                                                                      └─ otherwise the next start deletes it
//! ```
//! With its ledgers, the flow processes only those letters: its sources have ended, and its writers continue their files.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use kailash_core::{
    Result,
    folders::{rename_durably, sync_folder},
};

use super::{
    LedgerStore,
    commit_log::CommitMark,
    store::{REMOVED_SUFFIX, folder_error, remove_atomically},
};
use crate::flow::storage::{dead_letters::DeadLetters, layout::FlowLayout, layout_index::LayoutIndex};

/// Takes the ledger `folder` of a flow that has ended out of its `root`.
pub(super) fn retire(root: &Path, folder: &Path) -> Result<()> {
    let letters = DeadLetters::in_folder(root);
    let name = folder.file_name().unwrap_or_default();
    let is_whole = CommitMark::of(folder).is_none() && !name.to_string_lossy().ends_with(REMOVED_SUFFIX);
    if !is_whole || letters.is_empty()? {
        return remove_atomically(folder);
    }

    discard(root)?;
    let ended = letters.ended_folder();
    fs::create_dir(&ended).map_err(|error| folder_error(&error, &ended))?;
    rename_durably(folder, &ended.join(name))?;
    sync_folder(root).map_err(|error| folder_error(&error, root))
}

/// Returns the ledger folder of the flow in `root` that has ended, if one of its nodes has letters to take again.
pub(super) fn find_with_letters(root: &Path) -> Result<Option<PathBuf>> {
    let letters = DeadLetters::in_folder(root);
    for folder in LedgerStore::ledger_folders(&letters.ended_folder())? {
        if folder.to_string_lossy().ends_with(REMOVED_SUFFIX) {
            continue;
        }
        let Some(layout) = FlowLayout::read(&folder)? else { continue };

        let index = LayoutIndex::new(&layout);
        for node in layout.nodes.iter().filter(|node| index.takes_letters(node)) {
            if letters.has_resent(&node.id)? {
                return Ok(Some(folder));
            }
        }
    }
    Ok(None)
}

/// Moves that folder back into `root`, whose lock the caller holds, or else deletes it.
pub(super) fn resume_or_discard(root: &Path) -> Result<()> {
    if LedgerStore::ledger_folders(root)?.is_empty()
        && let Some(folder) = find_with_letters(root)?
    {
        rename_durably(&folder, &root.join(folder.file_name().unwrap_or_default()))?;
    }
    discard(root)
}

fn discard(root: &Path) -> Result<()> {
    let ended = DeadLetters::in_folder(root).ended_folder();
    for folder in LedgerStore::ledger_folders(&ended)? {
        remove_atomically(&folder)?;
    }

    match fs::remove_dir(&ended) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(folder_error(&error, &ended)),
        _ => Ok(()),
    }
}
