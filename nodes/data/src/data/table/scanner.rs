//! Splits delimited text into rows of cells, handling quotes, line endings and line numbers.
//!
//! ```text
//! reader ──> buffer │ complete rows ─────────> CellBuffer, which takes over the same memory
//!                   │ start of the next row ─> buffer of the next call
//! ```
//! The `csv` crate miscounts lines after `\r\n`, and treats an unclosed quote as text up to the end of the file. Both
//! matter to a user who has to fix a file. This scanner also avoids copying cells.

use std::{
    io::{self, Read},
    path::Path,
};

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_nodes_kit::files::MAX_RECORD_BYTES;
use memchr::{memchr, memchr_iter};

use super::cells::CellBuffer;

/// Number of bytes read at once.
const FILL_BYTES: usize = 256 << 10;

/// How cells are separated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CsvDialect {
    pub(super) delimiter: u8,
    /// Whether a space follows each delimiter and is not part of a cell.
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
}

/// The result of scanning a row.
enum RowScan {
    /// The row ends before this offset.
    Row(usize),
    /// More bytes are needed.
    Incomplete,
    /// The quoting is invalid. Holds the line offset within the row and the reason.
    BadQuote(u64, &'static str),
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
        Self { source, dialect, rest: Vec::new(), is_at_end: false, line, bytes: 0, has_odd_quotes: false }
    }

    /// Returns the number of bytes scanned so far.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether the source has ended. This is detected only when no complete row is left.
    pub(super) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// Returns whether text followed a closing quote, which suggests a different delimiter.
    pub(super) fn has_odd_quotes(&self) -> bool {
        self.has_odd_quotes
    }

    /// Replaces `cells` with the next rows, or empties it at the end. Blank rows are skipped.
    ///
    /// # Errors
    /// Fails on an I/O error, an unclosed quote, or a row over 16 MiB.
    pub(super) fn read(&mut self, cells: &mut CellBuffer, path: &Path) -> Result<()> {
        cells.clear();
        std::mem::swap(&mut cells.text, &mut self.rest);
        let mut from = 0;
        while !self.is_at_end || from < cells.text.len() {
            match self.scan_row(cells, from) {
                RowScan::Row(end) => {
                    self.bytes += (end - from) as u64;
                    from = end;
                    if cells.is_last_empty() {
                        cells.pop_row();
                    }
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
                    self.fill(&mut cells.text).map_err(|error| super::input::read_error(path, error))?;
                }
                RowScan::BadQuote(lines, message) => {
                    return Err(Error::invalid("csv.quote", message)
                        .at(format!("{} line {}", path.display(), self.line + lines))
                        .with_hint("close the quote; double a quote inside a quoted cell"));
                }
            }
        }
        self.rest.clear();
        self.rest.extend_from_slice(cells.text.get(from..).unwrap_or_default());
        cells.text.truncate(from);
        Ok(())
    }

    fn fill(&mut self, text: &mut Vec<u8>) -> io::Result<()> {
        // Grow in proportion to the buffer, so that a long row is not rescanned too often.
        let length = text.len();
        let additional = FILL_BYTES.max(text.len());
        text.resize(length + additional, 0);
        // Read only once, so that available data from a pipe is not delayed.
        let read = self.source.read(&mut text[length..]);
        text.truncate(length + *read.as_ref().unwrap_or(&0));
        self.is_at_end = read? == 0;
        Ok(())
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
        let end = loop {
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
                            return RowScan::BadQuote(breaks, message);
                        }
                        breaks += inner_breaks;
                        has_escapes |= needs_unescape;
                        cells.push(offset + 1..if needs_unescape { end } else { text_end }, true);
                        offset = end;
                    }
                    QuotedScan::Unclosed if self.is_at_end => {
                        return RowScan::BadQuote(breaks, "a quote is opened here and never closed");
                    }
                    QuotedScan::Unclosed => return RowScan::Incomplete,
                }
            } else {
                let end = self.scan_unquoted(&cells.text, offset);
                cells.push(offset..end, false);
                offset = end;
            }
            match (cells.text.get(offset), cells.text.get(offset + 1)) {
                (Some(byte), _) if *byte == self.dialect.delimiter => offset += 1,
                (Some(b'\r'), Some(b'\n')) => break offset + 2,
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
        .with_hint("check for an unclosed quote")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan(text: &str, delimiter: u8, is_spaced: bool) -> Result<Vec<(u64, Vec<String>)>> {
        // Read byte by byte, so that each row is split at every position.
        struct OneByteReader(std::vec::IntoIter<u8>);
        impl Read for OneByteReader {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                Ok(self.0.next().map_or(0, |byte| {
                    buffer[0] = byte;
                    1
                }))
            }
        }
        scan_from(Box::new(OneByteReader(text.as_bytes().to_vec().into_iter())), delimiter, is_spaced)
    }

    fn scan_from(
        source: Box<dyn Read + Send>,
        delimiter: u8,
        is_spaced: bool,
    ) -> Result<Vec<(u64, Vec<String>)>> {
        let mut scanner = RowScanner::new(source, CsvDialect { delimiter, is_spaced }, 1);
        let mut cells = CellBuffer::default();
        let mut rows = Vec::new();
        loop {
            scanner.read(&mut cells, "t.csv".as_ref())?;
            if cells.len() == 0 {
                return Ok(rows);
            }
            rows.extend((0..cells.len()).map(|row| {
                let text = |cell: &_| String::from_utf8(cells.bytes(*cell).to_vec()).unwrap();
                (cells.line(row), cells.row(row).iter().map(text).collect())
            }));
        }
    }

    fn row(line: u64, cells: &[&str]) -> (u64, Vec<String>) {
        (line, cells.iter().map(|cell| (*cell).to_owned()).collect())
    }

    #[test]
    fn line_numbers_are_correct_for_every_line_ending() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("a,b{end}1,\"x{end}\"\"y\"\"\"{end}{end},{end}  {end}2,{end}");
            let quoted = format!("x{end}\"y\"");
            let rows = [row(1, &["a", "b"]), row(2, &["1", &quoted]), row(7, &["2", ""])];
            assert_eq!(scan(&text, b',', false).unwrap(), rows, "{end:?}");
        }
    }

    #[test]
    fn quotes_are_read_as_spreadsheets_write_them() {
        let rows = [row(1, &["", "5\" pipe", "ab c", ";"]), row(2, &[""])];
        assert_eq!(scan("\"\";5\" pipe;\"a\"b c;\";\"\n\"\"", b';', false).unwrap(), rows);
        assert_eq!(scan("a, \"b, c\", d", b',', true).unwrap(), [row(1, &["a", "b, c", "d"])]);
        assert_eq!(scan("a, \"b\"", b',', false).unwrap(), [row(1, &["a", " \"b\""])]);
    }

    #[test]
    fn unclosed_quote_error_has_the_line_number() {
        for text in ["a,b\r\n1,\"x\r\n2,y\r\n", "a,b\n1,\"x\n2,\"y\"\n"] {
            let error = scan(text, b',', false).unwrap_err();
            assert_eq!((error.code(), error.place()), ("csv.quote", Some("t.csv line 2")), "{text:?}");
        }
    }

    #[test]
    fn fast_path_matches_the_general_scanner() {
        use proptest::prelude::*;
        // Without spaces in the text, `is_spaced` only turns the fast path off.
        proptest!(|(text in "(([aä\\x0b-]{0,10}|\"[a,]{0,9}\"|[a\"\r\n]{0,2})(,|,|\n|\r\n)){0,20}")| {
            let scanned = |is_spaced| {
                scan_from(Box::new(io::Cursor::new(text.clone())), b',', is_spaced).map_err(|error| format!("{error:?}"))
            };
            prop_assert_eq!(scanned(false), scanned(true));
        });
    }

    #[test]
    fn well_formed_text_from_the_csv_crate_round_trips() {
        use proptest::prelude::*;
        let cell = prop_oneof!["[a-c ]{0,3}", "[a,\"\r\n;]{0,5}"];
        let table = proptest::collection::vec(proptest::collection::vec(cell, 2..4), 0..5);
        proptest!(ProptestConfig::with_cases(64), |(table in table)| {
            let mut writer = csv::WriterBuilder::new().flexible(true).quote_style(csv::QuoteStyle::Always).from_writer(Vec::new());
            for cells in &table {
                writer.write_record(cells).unwrap();
            }
            let text = String::from_utf8(writer.into_inner().unwrap()).unwrap();
            let rows: Vec<Vec<String>> = scan(&text, b',', false).unwrap().into_iter().map(|row| row.1).collect();
            prop_assert_eq!(rows, table);
        });
    }
}
