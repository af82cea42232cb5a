//! Joins the lines of a log into entries, such as a message with its stack trace.

use kailash_core::{Error, Result, Value, node::Context};
use kailash_nodes_kit::files::MAX_RECORD_BYTES;
use regex_automata::{
    Anchored, Input,
    nfa::thompson::{
        self,
        pikevm::{Cache, PikeVM},
    },
};

use crate::{blocking_rows::RowReader, invalid_line::InvalidLine, lines::LineReader};

const MAX_PATTERN_BYTES: usize = 1 << 20;

/// The pattern with which the first line of an entry begins.
#[derive(Clone)]
pub(super) struct EntryStart(PikeVM);

impl EntryStart {
    pub(super) fn new(pattern: &str) -> Result<Self> {
        let limit = thompson::Config::new().nfa_size_limit(Some(MAX_PATTERN_BYTES));
        PikeVM::builder().thompson(limit).build(pattern).map(Self).map_err(|error| {
            let report = std::error::Error::source(&error).unwrap_or(&error).to_string();
            let cause = report.lines().last().unwrap_or_default().trim_start_matches("error: ");
            Error::invalid("config.invalid", format!("`{pattern}` is not a supported pattern: {cause}"))
                .at("entry_start")
        })
    }
}

/// Reads entries as rows. A position counts their lines, so it stays valid if the pattern changes.
pub(super) struct EntryReader {
    lines: LineReader,
    start: EntryStart,
    cache: Cache,
    /// The entry that the next line may continue, and the number of its lines.
    text: String,
    line_count: i64,
    /// The lines beyond the first of each entry that was returned.
    position_offset: i64,
    is_released: bool,
}

impl EntryReader {
    pub(super) fn new(lines: LineReader, start: EntryStart) -> Self {
        let cache = start.0.create_cache();
        Self {
            lines,
            start,
            cache,
            text: String::new(),
            line_count: 0,
            position_offset: 0,
            is_released: false,
        }
    }

    fn take_entry(&mut self) -> Option<Value> {
        let entry = self.holds_row().then(|| Value::from(self.text.as_str()))?;
        self.position_offset += std::mem::take(&mut self.line_count) - 1;
        self.text.clear();
        Some(entry)
    }
}

impl RowReader for EntryReader {
    fn next_row(&mut self) -> Result<Option<Value>> {
        while let Some(line) = self.lines.next_row()? {
            let line = line.as_str().unwrap_or_default();
            let is_first = self.text.len() + line.len() >= MAX_RECORD_BYTES
                || self.start.0.is_match(&mut self.cache, Input::new(line).anchored(Anchored::Yes));
            let finished = if is_first { self.take_entry() } else { None };
            if self.line_count > 0 {
                self.text.push('\n');
            }
            self.text.push_str(line);
            self.line_count += 1;
            if finished.is_some() {
                return Ok(finished);
            }
        }
        let may_continue = !std::mem::take(&mut self.is_released) && self.lines.is_waiting;
        Ok(if may_continue { None } else { self.take_entry() })
    }

    fn bytes_read(&self) -> u64 {
        self.lines.bytes_read()
    }

    fn take_invalid(&mut self) -> Option<InvalidLine> {
        self.lines.take_invalid()
    }

    fn holds_row(&self) -> bool {
        self.line_count > 0
    }

    fn release_row(&mut self) {
        self.is_released = true;
    }

    fn take_position_offset(&mut self) -> i64 {
        std::mem::take(&mut self.position_offset)
    }

    fn skip_rows(&mut self, count: u64, cx: &Context) -> Result<bool> {
        self.lines.skip_rows(count, cx)
    }
}
