//! The latest lines that a function has logged.

use std::{
    collections::VecDeque,
    fmt,
    sync::{Arc, Mutex},
};

use kailash_core::{
    exec::{Clock, SystemClock, Timestamp},
    locks::MutexExt,
};
use serde::{Deserialize, Serialize};

const MAX_LINES: usize = 256;
const MAX_LINE_BYTES: usize = 1024;

/// A line of a function's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogLine {
    /// The number of the line, from 1.
    pub sequence: u64,
    /// When it was written.
    pub time: Timestamp,
    /// The text, in which control characters other than tabs are replaced.
    pub text: String,
}

/// The last 256 lines of a function, each cut to 1 KiB. Clones share the lines.
#[derive(Clone)]
pub struct FunctionLog {
    lines: Arc<Mutex<VecDeque<LogLine>>>,
    clock: Arc<dyn Clock>,
}

impl Default for FunctionLog {
    fn default() -> Self {
        Self::new(Arc::new(SystemClock::default()))
    }
}

impl fmt::Debug for FunctionLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FunctionLog").finish_non_exhaustive()
    }
}

impl FunctionLog {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { lines: Arc::default(), clock }
    }

    /// Appends the lines of `text`.
    pub fn append(&self, text: &str) {
        let time = self.clock.now();
        let newest: Vec<&str> = text.lines().rev().take(MAX_LINES).collect();
        let mut lines = self.lines.locked();
        for line in newest.into_iter().rev() {
            let sequence = lines.back().map_or(1, |last| last.sequence + 1);
            if lines.len() == MAX_LINES {
                lines.pop_front();
            }
            // The text comes from untrusted code, and ends up in terminals.
            let text = line[..line.floor_char_boundary(MAX_LINE_BYTES)]
                .replace(|character: char| character.is_control() && character != '\t', "?");
            lines.push_back(LogLine { sequence, time, text });
        }
    }

    /// Returns the lines after the one numbered `sequence`, oldest first; 0 returns all.
    #[must_use]
    pub fn after(&self, sequence: u64) -> Vec<LogLine> {
        self.lines.locked().iter().filter(|line| line.sequence > sequence).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_bounded_and_has_no_escape_sequences() {
        let log = FunctionLog::default();
        (0..300).for_each(|number| log.append(&format!("\x1b[2J{number} {}", "é".repeat(1000))));
        let lines = log.after(0);
        assert_eq!((lines.len(), lines[0].sequence), (MAX_LINES, 45));
        assert!(lines[0].text.starts_with("?[2J44 ") && lines[0].text.len() <= MAX_LINE_BYTES);
        assert_eq!(log.after(299).len(), 1);
    }
}
