//! The file `writers`: how far the batches of each node are sealed, and which nodes a crash has interrupted.
//!
//! A node that resumes skips its sealed batches, which could otherwise undo a later correction by another node. Until it
//! resumes or its samples are rescued, queries say that they are missing. Without the file, a node that resumes loses none.
//!
//! The file also has the newest sample of each series in which a sample from the future has a later time.

use std::{collections::BTreeMap, ops::Range, path::Path};

use kailash_core::{FormatVersion, Result, Text};
use kailash_insights::state_file;
use serde::{Deserialize, Serialize};

use super::{block::FORMAT, sample::Micros};

const FILE: &str = "writers";

/// The most writers that are remembered. Those that were last active the longest ago go first.
const MAX_WRITERS: usize = 1000;

/// One replica of a `History` node in a flow.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Writer {
    pub(super) flow: Text,
    /// Its batches before this number are in the history. In the file, that means in blocks.
    pub(super) batches: u64,
    /// Whether it may have further batches.
    pub(super) is_open: bool,
    /// The last time at which it was open, and the history had all its samples.
    pub(super) complete_at: Micros,
    /// When a start has found it open, unless it has resumed since.
    pub(super) missed_at: Option<Micros>,
}

/// The writers by the id that each has in its state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Writers(pub(super) BTreeMap<Text, Writer>);

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct WritersFile {
    format: FormatVersion,
    pub(super) writers: Writers,
    /// The encoded samples by series. Blocks are sorted by time, and so do not show which sample came last.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) newest: BTreeMap<Text, Vec<u8>>,
}

impl WritersFile {
    pub(super) fn new(writers: Writers, newest: BTreeMap<Text, Vec<u8>>) -> Self {
        Self { format: FORMAT, writers, newest }
    }

    /// Reads the file at a start at the time `now`.
    pub(super) fn read(folder: &Path, now: Micros) -> Result<Self> {
        let check = |stored: Self| FORMAT.check(stored.format).map(|()| (stored.writers, stored.newest));
        let (mut writers, newest) = state_file::read(folder, FILE, check)?.unwrap_or_default();

        for writer in writers.0.values_mut().filter(|writer| writer.is_open) {
            writer.is_open = false;
            writer.missed_at = Some(now);
        }
        Ok(Self::new(writers, newest))
    }

    pub(super) fn write(&self, folder: &Path) -> Result<()> {
        state_file::write(folder, FILE, self)
    }
}

impl Writers {
    /// Returns the writers as they are once all samples so far are sealed.
    pub(super) fn after_seal(&mut self, now: Micros) -> Self {
        for writer in self.0.values_mut().filter(|writer| writer.is_open) {
            writer.complete_at = now;
        }

        while self.0.len() > MAX_WRITERS {
            let closed = self.0.iter().filter(|(_, writer)| !writer.is_open);
            let Some((oldest, _)) = closed.min_by_key(|(_, writer)| writer.complete_at) else { break };
            self.0.remove(&oldest.clone());
        }
        self.clone()
    }

    /// Returns a message for each interrupted writer that may have had samples in `range`.
    pub(super) fn missing_in(&self, range: &Range<Micros>) -> Vec<String> {
        let mut messages = Vec::new();
        for writer in self.0.values() {
            if writer.missed_at.is_some_and(|missed_at| range.start <= missed_at)
                && writer.complete_at < range.end
            {
                let flow = &writer.flow;
                messages.push(format!(
                    "the last samples of the flow `{flow}` before a crash are missing, unless its `History` node has saved them and runs again"
                ));
            }
        }
        messages.dedup();
        messages
    }
}
