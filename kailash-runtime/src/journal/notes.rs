//! What the journal keeps about a node besides its result: earlier attempts and printed text.

use std::{collections::HashMap, sync::Mutex};

use kailash_core::{Error, locks::MutexExt, node::UnitKey, secrets::mask_text};
use serde::{Deserialize, Serialize};

/// The end of a text usually shows why its node failed, so that part is kept.
const MAX_PRINTED_BYTES: usize = 4 << 10;

const MAX_RETRIED_ERRORS: usize = 5;
const MAX_ERROR_CHARS: usize = 512;

/// Stands for the part of a text that was cut.
const ELLIPSIS: &str = "…";

/// What happened while a node ran.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NodeNotes {
    /// The number of attempts before the last one.
    pub retries: u32,
    /// The errors of the latest five such attempts, oldest first.
    pub retried_errors: Vec<String>,
    /// The last 4 KiB that the node printed, with secrets masked.
    pub printed: String,
    /// Whether the node did not run, because a retry took its result from the earlier run.
    pub is_reused: bool,
}

impl NodeNotes {
    pub(crate) fn add_retry(&mut self, attempt: u32, error: &Error) {
        self.retries = attempt;
        if self.retried_errors.len() == MAX_RETRIED_ERRORS {
            self.retried_errors.remove(0);
        }
        self.retried_errors.push(error.to_string().chars().take(MAX_ERROR_CHARS).collect());
    }

    /// Masks first and cuts afterwards, because half a secret is no longer recognised.
    pub(crate) fn add_printed(&mut self, text: &str) {
        self.printed.push_str(&mask_text(text));
        if self.printed.len() > MAX_PRINTED_BYTES {
            let excess = self.printed.len() + ELLIPSIS.len() - MAX_PRINTED_BYTES;
            self.printed.replace_range(..self.printed.ceil_char_boundary(excess), ELLIPSIS);
        }
    }
}

/// The notes of the units that have not ended. Most units have none.
#[derive(Default)]
pub(crate) struct PendingNotes(Mutex<HashMap<UnitKey, NodeNotes>>);

impl PendingNotes {
    pub(crate) fn update(&self, unit: UnitKey, change: impl FnOnce(&mut NodeNotes)) {
        change(self.0.locked().entry(unit).or_default());
    }

    /// Removes the notes of `unit`, with the text that its `members` printed.
    pub(crate) fn take(
        &self,
        unit: UnitKey,
        members: impl FnOnce() -> Vec<UnitKey>,
    ) -> Option<Box<NodeNotes>> {
        let mut pending = self.0.locked();
        if pending.is_empty() {
            return None;
        }
        let mut notes = pending.remove(&unit);
        for member in members().iter().filter_map(|member| pending.remove(member)) {
            notes.get_or_insert_default().add_printed(&member.printed);
        }
        notes.map(Box::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_text_is_masked_and_keeps_its_end() {
        let mut notes = NodeNotes::default();
        notes.add_printed(&"ä".repeat(10_000));
        notes.add_printed("\npassword=hunter2\n");
        assert!(notes.printed.len() <= MAX_PRINTED_BYTES && notes.printed.starts_with("…ä"));
        assert!(notes.printed.ends_with("\npassword=***\n"));
    }

    #[test]
    fn only_the_latest_errors_are_kept() {
        let mut notes = NodeNotes::default();
        (1..=7).for_each(|attempt| notes.add_retry(attempt, &Error::node("test.no", attempt.to_string())));
        assert_eq!(notes.retries, 7);
        assert_eq!(notes.retried_errors, ["3", "4", "5", "6", "7"]);
    }
}
