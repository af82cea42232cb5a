//! The trace of a world: a hash of all events, and the most recent lines for debugging.

use std::{collections::VecDeque, fmt::Display};

/// Number of lines retained.
const MAX_LINES: usize = 400;

/// The trace of one world.
pub(crate) struct EventTrace {
    hasher: blake3::Hasher,
    lines: VecDeque<String>,
    /// Whether every line is printed immediately.
    verbose: bool,
}

impl EventTrace {
    pub(crate) fn new() -> Self {
        let verbose = std::env::var_os("KAILASH_TRACE").is_some();
        Self { hasher: blake3::Hasher::new(), lines: VecDeque::new(), verbose }
    }

    /// Records a readable line.
    pub(crate) fn log(&mut self, now: u64, message: impl Display) {
        let line = format!("{now:>6} {message}");
        self.hasher.update(line.as_bytes());
        if self.verbose {
            println!("{line}");
        }
        if self.lines.len() == MAX_LINES {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// Adds numbers to the hash only.
    pub(crate) fn hash_numbers(&mut self, numbers: &[u64]) {
        for number in numbers {
            self.hasher.update(&number.to_le_bytes());
        }
    }

    pub(crate) fn hash(&self) -> blake3::Hash {
        self.hasher.finalize()
    }

    pub(crate) fn tail(&self) -> String {
        self.lines.iter().map(|line| format!("{line}\n")).collect()
    }
}
