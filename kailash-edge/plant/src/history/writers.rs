//! The file `writers`: how far the batches of each node are sealed, and which nodes a crash has interrupted.
//!
//! A node that resumes skips its sealed batches, which could otherwise undo a later correction by another node. Until it
//! resumes or its samples are rescued, queries say that they are missing. Without the file, a node that resumes loses none.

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
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Writers(pub(super) BTreeMap<Text, Writer>);

#[derive(Serialize, Deserialize)]
struct StoredWriters {
    format: FormatVersion,
    writers: BTreeMap<Text, Writer>,
}

impl Writers {
    /// Reads the file at a start at the time `now`.
    pub(super) fn read(folder: &Path, now: Micros) -> Result<Self> {
        let check = |stored: StoredWriters| FORMAT.check(stored.format).map(|()| stored.writers);
        let mut writers = state_file::read(folder, FILE, check)?.unwrap_or_default();

        for writer in writers.values_mut().filter(|writer| writer.is_open) {
            writer.is_open = false;
            writer.missed_at = Some(now);
        }
        Ok(Self(writers))
    }

    pub(super) fn write(&self, folder: &Path) -> Result<()> {
        state_file::write(folder, FILE, &StoredWriters { format: FORMAT, writers: self.0.clone() })
    }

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
