//! Splits delimited text into rows of cells, handling quotes, line endings and line numbers.
//!
//! ```text
//! reader ──> buffer │ complete rows ─────────> CellBuffer, which takes over the same memory
//!                   │ start of the next row ─> buffer of the next call
//! ```
//! The `csv` crate miscounts lines after `\r\n`, and treats an unclosed quote as text up to the end of the file. Both
//! matter to a user who has to fix a file. This scanner also avoids copying cells.
//! A property test compares it with that crate.

use std::{io::Read, ops::Range, path::Path};

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_nodes_kit::files::MAX_RECORD_BYTES;
use memchr::{memchr, memchr_iter, memchr2};

use super::{
    cells::CellBuffer,
    input::{is_cut_off, read_error},
    invalid_rows::InvalidRows,
};
use crate::{
    growth::is_pending,
    invalid_line::{LinePart, leading_zeros, no_line_break_error, zero_bytes_error},
};

/// Number of bytes read at once.
const FILL_BYTES: usize = 256 << 10;
/// The buffer grows by copies of this block. In an unoptimised build, `resize` takes milliseconds for each read.
static ZEROS: [u8; 4096] = [0; 4096];

/// How cells are separated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CsvDialect {
    pub(super) delimiter: u8,
    /// Whether a space follows each delimiter and is not part of a cell. If the delimiter is a space, any number
    /// of them separates two cells.
    pub(super) is_spaced: bool,
}

/// A reader of delimited text.
pub(super) struct RowScanner {
    source: Box<dyn Read + Send>,
    dialect: CsvDialect,
    /// Bytes that were read but are not yet part of a row.
    rest: Vec<u8>,
    is_at_end: bool,
    /// The line on which `rest` starts.
    line: u64,
    bytes: u64,
    has_odd_quotes: bool,
    /// Why the source has ended early, until that is reported.
    cut: Option<Error>,
    pub(super) invalid: InvalidRows,
    /// Whether a CR at the present end of the source completes its row.
    pub(super) has_cr_endings: bool,
}

/// The result of scanning a row.
enum RowScan {
    /// The row ends before this offset.
    Row(usize),
    /// More bytes are needed.
    Incomplete,
    /// The quoting is invalid. Holds the offset of the opening quote and the reason.
    BadQuote(usize, &'static str),
}

/// The result of scanning a quoted cell.
enum QuotedScan {
    /// The text ends at `text_end` and the cell at `end`. If `needs_unescape` is set, the text still contains quotes.
    Cell { text_end: usize, end: usize, needs_unescape: bool },
    /// The closing quote is missing.
    Unclosed,
}

impl RowScanner {
    /// Creates a scanner for `source`, whose first line has the number `line`.
    pub(super) fn new(source: Box<dyn Read + Send>, dialect: CsvDialect, line: u64) -> Self {
        Self {
            source,
            dialect,
            rest: Vec::new(),
            is_at_end: false,
            line,
            bytes: 0,
            has_odd_quotes: false,
            cut: None,
            invalid: InvalidRows::default(),
            has_cr_endings: false,
        }
    }

    /// Returns the number of bytes scanned so far.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of the next line.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Returns whether text followed a closing quote, which suggests a different delimiter.
    pub(super) fn has_odd_quotes(&self) -> bool {
        self.has_odd_quotes
    }

    /// Replaces `cells` with the next rows, or empties it at the end. Blank rows are skipped.
    ///
    /// # Errors
    /// Fails on an I/O error, a row over 16 MiB, or as [`InvalidRows::add`]. The invalid row is then the last of `cells`.
    pub(super) fn read(&mut self, cells: &mut CellBuffer, path: &Path) -> Result<()> {
        cells.clear();
        std::mem::swap(&mut cells.text, &mut self.rest);
        let mut from = 0;
        // One search for each buffer is cheaper than one for each row.
        let mut zero = next_zero(&cells.text, 0);
        while !self.is_at_end || from < cells.text.len() {
            if zero <= from {
                from = self.skip_zeros(cells, from, path)?;
                zero = next_zero(&cells.text, from);
            }
            match self.scan_row(cells, from) {
                RowScan::Row(end) => {
                    if cells.is_last_empty() {
                        cells.pop_row();
                    } else if zero < end || self.is_at_end {
                        self.check_row(cells, from..end, None, path)?;
                    }
                    self.bytes += (end - from) as u64;
                    from = end;
                }
                RowScan::Incomplete => {
                    cells.pop_row();
                    if cells.len() > 0 {
                        break;
                    }
                    cells.text.drain(..from);
                    from = 0;
                    if cells.text.len() > MAX_RECORD_BYTES {
                        return Err(row_too_long_error(path, self.line));
                    }
                    if !self.fill(&mut cells.text, path)? {
                        break;
                    }
                    zero = next_zero(&cells.text, 0);
                }
                RowScan::BadQuote(quote, message) => {
                    // The row was torn on the line of the quote, so the next line starts a row.
                    let end = line_end(&cells.text, quote).unwrap_or(cells.text.len());
                    self.line += line_breaks(cells.text.get(from..quote).unwrap_or_default());
                    cells.pop_row();
                    cells.start_row(self.line);
                    let error = Error::invalid("csv.quote", message)
                        .with_hint("close the quote; double a quote inside a quoted cell");
                    self.check_row(cells, from..end, Some(error), path)?;
                    self.line += 1;
                    self.bytes += (end - from) as u64;
                    from = end;
                }
            }
        }
        if let Some(error) = self.cut.take() {
            self.invalid.add_part(self.line, LinePart::Incomplete, b"", error, path)?;
        }
        self.rest.clear();
        self.rest.extend_from_slice(cells.text.get(from..).unwrap_or_default());
        cells.text.truncate(from);
        Ok(())
    }

    /// Returns the offset after the zero bytes at `from`.
    #[cold]
    fn skip_zeros(&mut self, cells: &mut CellBuffer, from: usize, path: &Path) -> Result<usize> {
        let (zeros, has_row) = leading_zeros(cells.text.get(from..).unwrap_or_default());
        if has_row {
            let added = self.invalid.add_part(self.line, LinePart::Prefix, b"", zero_bytes_error(), path);
            added.inspect_err(|_| cells.start_row(self.line))?;
        }
        self.bytes += zeros as u64;
        Ok(from + zeros)
    }

    /// Removes the last row of `cells`, whose text is at `range`, if it is damaged or has an `error`.
    #[cold]
    fn check_row(
        &mut self,
        cells: &mut CellBuffer,
        range: Range<usize>,
        mut error: Option<Error>,
        path: &Path,
    ) -> Result<()> {
        let line = cells.line(cells.len().saturating_sub(1));
        let text = cells.text.get(range).unwrap_or_default();
        if text.contains(&0) {
            error = Some(zero_bytes_error());
        }
        if !matches!(text.last(), Some(b'\n' | b'\r')) {
            self.invalid.incomplete_line = Some(line);
            error =
                self.cut.take().or(error).or_else(|| self.invalid.skip.incomplete.then(no_line_break_error));
        }
        if let Some(error) = error {
            self.invalid.add(line, text, error, path)?;
            cells.pop_row();
        }
        Ok(())
    }

    /// Reads more text. Returns `false` if it is not written yet.
    fn fill(&mut self, text: &mut Vec<u8>, path: &Path) -> Result<bool> {
        // Grow in proportion to the buffer, so that a long row is not rescanned too often.
        let length = text.len();
        let additional = FILL_BYTES.max(text.len());
        while text.len() < length + additional {
            text.extend_from_slice(&ZEROS);
        }

        // Read only once, so that available data from a pipe is not delayed.
        let read = self.source.read(&mut text[length..]);
        text.truncate(length + *read.as_ref().unwrap_or(&0));
        match read {
            Ok(_) => {}
            Err(error) if is_pending(&error) => return Ok(false),
            Err(error) if is_cut_off(&error) => self.cut = Some(read_error(path, error)),
            Err(error) => return Err(read_error(path, error)),
        }
        self.is_at_end = text.len() == length;
        Ok(true)
    }

    /// Adds the row that starts at `from` to `cells`.
    fn scan_row(&mut self, cells: &mut CellBuffer, from: usize) -> RowScan {
        if !self.dialect.is_spaced
            && let Some(next) = cells.push_simple_row(from, self.dialect.delimiter, self.line)
        {
            self.line += 1;
            return RowScan::Row(next);
        }
        cells.start_row(self.line);
        let mut offset = from;
        let mut breaks = 0;
        let mut has_escapes = false;
        let is_aligned = self.dialect.is_spaced && self.dialect.delimiter == b' ';
        let end = loop {
            if is_aligned {
                offset = after_spaces(&cells.text, offset);
            }
            if self.dialect.is_spaced && offset > from && cells.text.get(offset) == Some(&b' ') {
                offset += 1;
            }
            if cells.text.get(offset) == Some(&b'"') {
                match self.scan_quoted(&cells.text, offset + 1) {
                    QuotedScan::Cell { text_end, end, needs_unescape } => {
                        let inner = cells.text.get(offset + 1..end).unwrap_or_default();
                        let inner_breaks = line_breaks(inner);
                        let trailing = cells.text.get(text_end + 1..end).unwrap_or_default();
                        let has_trailing_text = !trailing.trim_ascii().is_empty();
                        self.has_odd_quotes |= has_trailing_text;
                        if inner_breaks > 0 && has_trailing_text {
                            let message = "a quoted cell that starts here spans the next lines and is followed by more text";
                            return RowScan::BadQuote(offset, message);
                        }
                        breaks += inner_breaks;
                        has_escapes |= needs_unescape;
                        cells.push(offset + 1..if needs_unescape { end } else { text_end }, true);
                        offset = end;
                    }
                    QuotedScan::Unclosed if self.is_at_end => {
                        return RowScan::BadQuote(offset, "a quote is opened here and never closed");
                    }
                    QuotedScan::Unclosed
                        if cells.text.len() - from > MAX_RECORD_BYTES
                            && line_end(&cells.text, offset).is_some() =>
                    {
                        return RowScan::BadQuote(
                            offset,
                            "a quote is opened here and not closed within 16 MiB",
                        );
                    }
                    QuotedScan::Unclosed => return RowScan::Incomplete,
                }
            } else {
                let end = self.scan_unquoted(&cells.text, offset);
                cells.push(offset..end, false);
                offset = end;
            }
            if is_aligned
                && matches!(cells.text.get(after_spaces(&cells.text, offset)), None | Some(b'\r' | b'\n'))
            {
                offset = after_spaces(&cells.text, offset);
            }
            match (cells.text.get(offset), cells.text.get(offset + 1)) {
                (Some(byte), _) if *byte == self.dialect.delimiter => offset += 1,
                (Some(b'\r'), Some(b'\n')) => break offset + 2,
                (Some(b'\r'), None) if self.has_cr_endings => break offset + 1,
                (Some(b'\r'), None) | (None, _) if !self.is_at_end => return RowScan::Incomplete,
                (Some(_), _) => break offset + 1,
                (None, _) => break offset,
            }
        };
        if has_escapes {
            cells.unescape_quotes();
        }
        self.line += 1 + breaks;
        RowScan::Row(end)
    }

    /// Scans the quoted cell whose text starts at `from`.
    fn scan_quoted(&self, text: &[u8], from: usize) -> QuotedScan {
        let mut offset = from;
        let mut needs_unescape = false;
        loop {
            let Some(next) = memchr(b'"', text.get(offset..).unwrap_or_default()) else {
                return QuotedScan::Unclosed;
            };
            let quote = offset + next;
            match text.get(quote + 1) {
                Some(b'"') => {
                    offset = quote + 2;
                    needs_unescape = true;
                }
                None if !self.is_at_end => return QuotedScan::Unclosed,
                _ => {
                    let end = self.scan_unquoted(text, quote + 1);
                    return QuotedScan::Cell {
                        text_end: quote,
                        end,
                        needs_unescape: needs_unescape || end > quote + 1,
                    };
                }
            }
        }
    }

    /// Returns the offset of the first delimiter or line ending at or after `from`.
    fn scan_unquoted(&self, text: &[u8], from: usize) -> usize {
        let ends = |byte: &u8| *byte == self.dialect.delimiter || *byte == b'\n' || *byte == b'\r';
        let rest = text.get(from..).unwrap_or_default();
        from + rest.iter().position(ends).unwrap_or(rest.len())
    }
}

/// Returns the offset of the first zero byte at or after `from`, or `usize::MAX`.
fn next_zero(text: &[u8], from: usize) -> usize {
    memchr(0, text.get(from..).unwrap_or_default()).map_or(usize::MAX, |offset| from + offset)
}

/// Returns the offset after the first line ending at or after `from`.
fn line_end(text: &[u8], from: usize) -> Option<usize> {
    let end = from + memchr2(b'\n', b'\r', text.get(from..)?)?;
    Some(end + 1 + usize::from(text.get(end..)?.starts_with(b"\r\n")))
}

fn after_spaces(text: &[u8], from: usize) -> usize {
    from + text.iter().skip(from).take_while(|byte| **byte == b' ').count()
}

/// Counts the line endings (`\n`, `\r\n` or `\r`) in `text`.
fn line_breaks(text: &[u8]) -> u64 {
    let ends = memchr_iter(b'\n', text).count();
    let lone_returns = memchr_iter(b'\r', text).filter(|offset| text.get(offset + 1) != Some(&b'\n')).count();
    (ends + lone_returns) as u64
}

fn row_too_long_error(path: &Path, line: u64) -> Error {
    Error::new(ErrorKind::Limit, "csv.row_size", format!("the row is longer than {MAX_RECORD_BYTES} bytes"))
        .with_retry(Retry::Never)
        .at(format!("{} line {line}", path.display()))
        .with_fixed_limit("check for an unclosed quote")
}

#[cfg(test)]
mod tests;
