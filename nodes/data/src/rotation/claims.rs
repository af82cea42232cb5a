//! Keeps the followed names of one node from reading a file twice, when rotation gives it another of these names.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use kailash_core::locks::MutexExt;
use kailash_nodes_kit::fingerprint::Fingerprint;

use super::{position::ReadPosition, segments::FileSegment};

/// A name that gets a finished file takes it up at the next listing, so few need to be remembered.
const MAX_FINISHED_FILES: usize = 64;

/// The files that the cursors of a node are reading or have finished. Clones share them.
#[derive(Clone, Default)]
pub(super) struct FileClaims(Arc<Mutex<ClaimTable>>);

#[derive(Default)]
struct ClaimTable {
    /// The file of each followed name.
    held: HashMap<PathBuf, Fingerprint>,
    /// Oldest first.
    finished: Vec<ReadPosition>,
    has_changed: bool,
}

/// The inode is required, because different files may begin with the same lines.
fn describes(fingerprint: &Fingerprint, segment: &FileSegment) -> bool {
    segment.inode == Some(fingerprint.inode) && segment.matching(fingerprint).is_some()
}

impl FileClaims {
    pub(super) fn new(finished: Vec<ReadPosition>) -> Self {
        Self(Arc::new(Mutex::new(ClaimTable { finished, ..ClaimTable::default() })))
    }

    pub(super) fn hold(&self, name: &Path, file: Option<Fingerprint>) {
        let held = &mut self.0.locked().held;
        match file {
            Some(file) => held.insert(name.to_owned(), file),
            None => held.remove(name),
        };
    }

    /// Returns whether the cursor of another name than `name` is at `segment`. Blocks.
    pub(super) fn is_held_by_another(&self, name: &Path, segment: &FileSegment) -> bool {
        self.0.locked().held.iter().any(|(holder, file)| describes(file, segment) && holder != name)
    }

    /// Records that a cursor has left a file at its `end`.
    pub(super) fn finish(&self, end: ReadPosition) {
        let inode = |position: &ReadPosition| position.fingerprint.map(|file| file.inode);
        let mut table = self.0.locked();
        table.finished.retain(|earlier| inode(earlier) != inode(&end));
        table.finished.push(end);
        let excess = table.finished.len().saturating_sub(MAX_FINISHED_FILES);
        table.finished.drain(..excess);
        table.has_changed = true;
    }

    /// Returns where a cursor has left `segment`, or else its start. Blocks.
    pub(super) fn start_of(&self, segment: &FileSegment) -> ReadPosition {
        let is_same = |end: &&ReadPosition| end.fingerprint.is_some_and(|file| describes(&file, segment));
        self.0.locked().finished.iter().find(is_same).copied().unwrap_or_default()
    }

    /// Returns the finished files if they have changed since the last call.
    pub(super) fn take_changed(&self) -> Option<Vec<ReadPosition>> {
        let mut table = self.0.locked();
        std::mem::take(&mut table.has_changed).then(|| table.finished.clone())
    }
}
