//! Delimited text to rows of cells: quotes, line ends and line numbers.
//!
//! ```text
//! reader ──> buffer │ whole rows ─────────────────> Cells, which are parts of the same memory
//!                   │ beginning of the next row ──> buffer of the next call
//! ```
//! The crate `csv` counts lines wrongly after `\r\n`, and takes a quote that never closes for text up to the end of the
//! file; both matter to whoever has to mend a file. Cells need no copy of their own here.

use std::{
    io::{self, Read},
    path::Path,
};

use kailash_core::{Error, ErrorKind, Result, Retry};
use memchr::{memchr, memchr_iter};

use super::cells::Cells;
use crate::data::files::MAX_RECORD_BYTES;

/// Bytes that are read at once.
const FILL_BYTES: usize = 256 << 10;

/// How cells are set apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Marks {
    pub(super) delimiter: u8,
    /// Whether a space stands behind each delimiter and belongs to no cell.
    pub(super) is_spaced: bool,
}

/// A reader of delimited text.
pub(super) struct Scanner {
    source: Box<dyn Read + Send>,
    marks: Marks,
    /// What was read and belongs to no row yet.
    rest: Vec<u8>,
    is_at_end: bool,
    /// The line on which the rest begins.
    line: u64,
    bytes: u64,
    has_odd_quotes: bool,
}

/// What became of a row.
enum Scanned {
    /// It ends before this position.
    Row(usize),
    /// More bytes are needed.
    Unfinished,
    /// Its quotes are wrong: in so many lines after its first, and why.
    Wrong(u64, &'static str),
}

/// What became of a quoted cell.
enum Quoted {
    /// Its text ends here, the cell there. Quotes in the text have to be taken out if `is_raw`.
    Cell { text_end: usize, end: usize, is_raw: bool },
    /// It is not closed.
    Open,
}

impl Scanner {
    /// Reads `source`, whose first line has the number `line`.
    pub(super) fn new(source: Box<dyn Read + Send>, marks: Marks, line: u64) -> Self {
        Self { source, marks, rest: Vec::new(), is_at_end: false, line, bytes: 0, has_odd_quotes: false }
    }

    /// How many bytes the rows so far took.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the source has ended. That shows only when no complete row is left to read.
    pub(super) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// Whether text stood behind a closing quote: a sign of another delimiter.
    pub(super) fn has_odd_quotes(&self) -> bool {
        self.has_odd_quotes
    }

    /// Replaces `cells` by the next rows; by none at the end. Rows without any text are left out.
    ///
    /// # Errors
    /// A failed read, a quote that never closes, a row over 16 MiB.
    pub(super) fn read(&mut self, cells: &mut Cells, path: &Path) -> Result<()> {
        cells.clear();
        std::mem::swap(&mut cells.text, &mut self.rest);
        let mut from = 0;
        while !self.is_at_end || from < cells.text.len() {
            match self.row(cells, from) {
                Scanned::Row(end) => {
                    self.bytes += (end - from) as u64;
                    from = end;
                    if cells.is_last_empty() {
                        cells.undo();
                    }
                }
                Scanned::Unfinished => {
                    cells.undo();
                    if cells.len() > 0 {
                        break;
                    }
                    cells.text.drain(..from);
                    from = 0;
                    if cells.text.len() > MAX_RECORD_BYTES {
                        return Err(too_long(path, self.line));
                    }
                    self.fill(&mut cells.text).map_err(|error| super::input::failure(path, error))?;
                }
                Scanned::Wrong(lines, message) => {
                    return Err(Error::invalid("csv.quote", message)
                        .at(format!("{} line {}", path.display(), self.line + lines))
                        .with_hint("close the quote; a quote within a quoted cell is written twice"));
                }
            }
        }
        self.rest.clear();
        self.rest.extend_from_slice(cells.text.get(from..).unwrap_or_default());
        cells.text.truncate(from);
        Ok(())
    }

    fn fill(&mut self, text: &mut Vec<u8>) -> io::Result<()> {
        // In proportion to what is there, so that a long row is not looked at too often.
        let (length, wanted) = (text.len(), FILL_BYTES.max(text.len()));
        text.resize(length + wanted, 0);
        // Once: what a pipe has is not kept waiting for more.
        let read = self.source.read(&mut text[length..]);
        text.truncate(length + *read.as_ref().unwrap_or(&0));
        self.is_at_end = read? == 0;
        Ok(())
    }

    /// Adds the row that begins at `from` to `cells`.
    fn row(&mut self, cells: &mut Cells, from: usize) -> Scanned {
        if !self.marks.is_spaced
            && let Some(next) = cells.push_simple_row(from, self.marks.delimiter, self.line)
        {
            self.line += 1;
            return Scanned::Row(next);
        }
        cells.begin(self.line);
        let (mut at, mut breaks, mut has_raw) = (from, 0, false);
        let end = loop {
            if self.marks.is_spaced && at > from && cells.text.get(at) == Some(&b' ') {
                at += 1;
            }
            if cells.text.get(at) == Some(&b'"') {
                match self.quoted(&cells.text, at + 1) {
                    Quoted::Cell { text_end, end, is_raw } => {
                        let inner = cells.text.get(at + 1..end).unwrap_or_default();
                        let inner_breaks = line_breaks(inner);
                        let behind = cells.text.get(text_end + 1..end).unwrap_or_default();
                        let has_text_behind = !behind.trim_ascii().is_empty();
                        self.has_odd_quotes |= has_text_behind;
                        if inner_breaks > 0 && has_text_behind {
                            let message = "a quoted cell that begins here takes in the next lines and is followed by more text";
                            return Scanned::Wrong(breaks, message);
                        }
                        breaks += inner_breaks;
                        has_raw |= is_raw;
                        cells.push(at + 1..if is_raw { end } else { text_end }, true);
                        at = end;
                    }
                    Quoted::Open if self.is_at_end => {
                        return Scanned::Wrong(breaks, "a quote is opened here and never closed");
                    }
                    Quoted::Open => return Scanned::Unfinished,
                }
            } else {
                let end = self.unquoted(&cells.text, at);
                cells.push(at..end, false);
                at = end;
            }
            match (cells.text.get(at), cells.text.get(at + 1)) {
                (Some(sign), _) if *sign == self.marks.delimiter => at += 1,
                (Some(b'\r'), Some(b'\n')) => break at + 2,
                (Some(b'\r'), None) | (None, _) if !self.is_at_end => return Scanned::Unfinished,
                (Some(_), _) => break at + 1,
                (None, _) => break at,
            }
        };
        if has_raw {
            cells.take_out_quotes();
        }
        self.line += 1 + breaks;
        Scanned::Row(end)
    }

    /// The quoted cell whose text begins at `from`.
    fn quoted(&self, text: &[u8], from: usize) -> Quoted {
        let (mut at, mut is_raw) = (from, false);
        loop {
            let Some(next) = memchr(b'"', text.get(at..).unwrap_or_default()) else { return Quoted::Open };
            let quote = at + next;
            match text.get(quote + 1) {
                Some(b'"') => {
                    at = quote + 2;
                    is_raw = true;
                }
                None if !self.is_at_end => return Quoted::Open,
                _ => {
                    let end = self.unquoted(text, quote + 1);
                    return Quoted::Cell { text_end: quote, end, is_raw: is_raw || end > quote + 1 };
                }
            }
        }
    }

    /// Where the text that begins at `from` comes to a delimiter or to the end of its line.
    fn unquoted(&self, text: &[u8], from: usize) -> usize {
        let ends = |byte: &u8| *byte == self.marks.delimiter || *byte == b'\n' || *byte == b'\r';
        let rest = text.get(from..).unwrap_or_default();
        from + rest.iter().position(ends).unwrap_or(rest.len())
    }
}

/// How many lines end in `text`, with `\n`, `\r\n` or `\r`.
fn line_breaks(text: &[u8]) -> u64 {
    let ends = memchr_iter(b'\n', text).count();
    let alone = memchr_iter(b'\r', text).filter(|at| text.get(at + 1) != Some(&b'\n')).count();
    (ends + alone) as u64
}

fn too_long(path: &Path, line: u64) -> Error {
    Error::new(ErrorKind::Limit, "csv.row_size", format!("the row takes more than {MAX_RECORD_BYTES} bytes"))
        .with_retry(Retry::Never)
        .at(format!("{} line {line}", path.display()))
        .with_hint("is a quote never closed?")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan(text: &str, delimiter: u8, is_spaced: bool) -> Result<Vec<(u64, Vec<String>)>> {
        // Read byte by byte, so that each row is cut everywhere.
        struct Slow(std::vec::IntoIter<u8>);
        impl Read for Slow {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                Ok(self.0.next().map_or(0, |byte| {
                    buffer[0] = byte;
                    1
                }))
            }
        }
        scan_from(Box::new(Slow(text.as_bytes().to_vec().into_iter())), delimiter, is_spaced)
    }

    fn scan_from(
        source: Box<dyn Read + Send>,
        delimiter: u8,
        is_spaced: bool,
    ) -> Result<Vec<(u64, Vec<String>)>> {
        let mut scanner = Scanner::new(source, Marks { delimiter, is_spaced }, 1);
        let (mut cells, mut rows) = (Cells::default(), Vec::new());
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
    fn rows_have_the_number_of_their_line_with_every_line_end() {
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
    fn a_quote_that_never_closes_is_named_by_its_line() {
        for text in ["a,b\r\n1,\"x\r\n2,y\r\n", "a,b\n1,\"x\n2,\"y\"\n"] {
            let error = scan(text, b',', false).unwrap_err();
            assert_eq!((error.code(), error.place()), ("csv.quote", Some("t.csv line 2")), "{text:?}");
        }
    }

    #[test]
    fn simple_rows_are_scanned_as_all_others() {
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
    fn well_formed_text_is_read_as_the_crate_csv_reads_it() {
        use proptest::prelude::*;
        let cell = prop_oneof!["[a-c ]{0,3}", "[a,\"\r\n;]{0,5}"];
        let table = proptest::collection::vec(proptest::collection::vec(cell, 2..4), 0..5);
        proptest!(|(table in table)| {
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
