//! A line that a reader cannot turn into a row, and what becomes of it.

use std::time::Duration;

use kailash_core::{Error, Result, Retry, Value, node::Context};

/// How much of an invalid line is kept for the output `error`.
const MAX_TEXT_BYTES: usize = 1024;

/// The part of a line that is invalid, in the order of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinePart {
    /// Zero bytes before a row, which the writer has appended after a power loss.
    Prefix,
    /// The whole line. Only this part counts in a stored position, so that the row of the others is still read.
    Whole,
    /// A last line without a line break, which its writer may still complete.
    Incomplete,
}

/// An invalid line of a file.
#[derive(Debug)]
pub(crate) struct InvalidLine {
    pub(crate) part: LinePart,
    pub(crate) text: Value,
    /// The cause, with file and line.
    pub(crate) error: Error,
}

impl InvalidLine {
    pub(crate) fn new(part: LinePart, text: &[u8], error: Error) -> Self {
        let text = String::from_utf8_lossy(text.get(..MAX_TEXT_BYTES).unwrap_or(text).trim_ascii_end());
        let (retry, way_out) = match part {
            LinePart::Incomplete => (
                Retry::After(Duration::ZERO),
                "if the file is still being written, try again or set `skip_incomplete`",
            ),
            _ => (Retry::Never, "`skip_invalid` skips such lines"),
        };
        let hint = error.hint().map_or_else(|| way_out.to_owned(), |hint| format!("{hint}; {way_out}"));
        Self { part, text: Value::from(&*text), error: error.with_retry(retry).with_hint(hint) }
    }

    /// Reports that the line is skipped.
    pub(crate) fn warn(&self, cx: &Context) {
        let code = if self.part == LinePart::Incomplete { "file.incomplete" } else { "file.skipped_line" };
        cx.warn(code, 1, || {
            let message = format!("skipped: {}", self.error.message());
            let warning = match self.part {
                LinePart::Incomplete => Error::invalid("file.incomplete", message),
                _ => Error::invalid("file.skipped_line", message),
            };
            warning.at(self.error.place().unwrap_or_default())
        });
    }
}

/// The lines that a reader skips with a warning.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SkipPolicy {
    pub(crate) invalid: bool,
    pub(crate) incomplete: bool,
}

impl SkipPolicy {
    pub(crate) fn allows(self, part: LinePart) -> bool {
        self.invalid || (self.incomplete && part == LinePart::Incomplete)
    }

    /// Skips `line`, or fails with its error.
    pub(crate) fn apply(self, line: &InvalidLine, cx: &Context) -> Result<()> {
        if self.allows(line.part) {
            line.warn(cx);
            return Ok(());
        }
        Err(line.error.clone())
    }
}

pub(crate) fn zero_bytes_error() -> Error {
    let message = "the line has zero bytes, from a power loss or from UTF-16 without a byte order mark";
    Error::invalid("file.zero_bytes", message)
}

pub(crate) fn no_line_break_error() -> Error {
    Error::invalid("file.incomplete", "the last line has no line break yet")
}

/// Returns the number of zero bytes to drop from the start of `text`, and whether a row follows them. If none does, one
/// of them stays and marks the line.
pub(crate) fn leading_zeros(text: &[u8]) -> (usize, bool) {
    let zeros = text.iter().take_while(|byte| **byte == 0).count();
    match text.get(zeros) {
        None | Some(b'\n' | b'\r') => (zeros.saturating_sub(1), false),
        Some(_) => (zeros, zeros > 0),
    }
}
