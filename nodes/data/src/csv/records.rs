//! Raw CSV records with their quotes and line endings, so that they can be copied unchanged.

use std::{
    io::{BufReader, Bytes, Read},
    iter::Peekable,
    path::{Path, PathBuf},
    sync::Arc,
};

use kailash_core::{Error, Result};
use kailash_nodes_kit::files::{self, MAX_RECORD_BYTES};

use crate::{
    encoding::Encoding,
    table::{Transcoder, read_error},
};

/// A row or a blank line.
#[derive(Default)]
pub(super) struct RawRecord {
    /// The UTF-8 text, including the line ending.
    pub(super) text: Vec<u8>,
    /// The start offset of each cell.
    pub(super) cells: Vec<usize>,
    /// The offset of the line ending.
    pub(super) end: usize,
    /// The number of the line on which the record starts.
    pub(super) line: u64,
}

/// Reads raw records from a file.
pub(super) struct RawRecordReader {
    bytes: Peekable<Bytes<BufReader<Transcoder>>>,
    path: PathBuf,
    delimiter: u8,
    is_spaced: bool,
    line: u64,
}

/// The parser state within a cell.
#[derive(Clone, Copy, PartialEq)]
enum CellState {
    Start,
    Text,
    Quotes,
    /// After a quote that closes the cell, unless another quote follows.
    Closed,
}

impl RawRecord {
    /// Returns whether the record has no text. Readers skip such records.
    pub(super) fn is_blank(&self, delimiter: u8) -> bool {
        self.text.iter().all(|byte| *byte == delimiter || byte.is_ascii_whitespace())
    }

    /// Returns whether any cell from `column` onwards contains text.
    pub(super) fn has_text_from(&self, column: usize, delimiter: u8) -> bool {
        let rest = self.cells.get(column).and_then(|start| self.text.get(*start..));
        rest.is_some_and(|rest| rest.iter().any(|byte| *byte != delimiter && !byte.is_ascii_whitespace()))
    }

    /// Returns whether a space follows each delimiter.
    pub(super) fn has_spaces(&self) -> bool {
        self.cells.len() > 1 && self.cells.iter().skip(1).all(|start| self.text.get(*start) == Some(&b' '))
    }
}

impl RawRecordReader {
    /// Opens the file at `path`. Blocks.
    pub(super) fn open(path: &Path, encoding: Encoding, delimiter: u8, is_spaced: bool) -> Result<Self> {
        let text = Transcoder::new(Box::new(files::open(path)?), Some(encoding), Arc::default());
        let bytes = BufReader::new(text).bytes().peekable();
        Ok(Self { bytes, path: path.to_owned(), delimiter, is_spaced, line: 1 })
    }

    /// Passes the next `lines` lines to `on_line` without parsing them.
    pub(super) fn forward_lines(
        &mut self,
        lines: u64,
        mut on_line: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        for _ in 0..lines {
            let mut text = Vec::new();
            while let Some(byte) = self.next_byte()? {
                text.push(byte);
                if self.ends_line(byte, &mut text) {
                    break;
                }
            }
            self.line += 1;
            on_line(&text)?;
        }
        Ok(())
    }

    /// Returns the next record, or `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<RawRecord>> {
        let mut record = RawRecord { cells: vec![0], line: self.line, ..RawRecord::default() };
        let mut state = CellState::Start;
        while let Some(byte) = self.next_byte()? {
            let offset = record.text.len();
            record.text.push(byte);
            if offset > MAX_RECORD_BYTES {
                return Err(self.unclosed_quote_error(record.line));
            }
            state = match (state, byte) {
                (CellState::Start | CellState::Closed, b'"') => CellState::Quotes,
                (CellState::Quotes, b'"') => CellState::Closed,
                (CellState::Quotes, _) => {
                    self.line += u64::from(byte == b'\n');
                    CellState::Quotes
                }
                (_, byte) if byte == self.delimiter => {
                    record.cells.push(offset + 1);
                    CellState::Start
                }
                // The space after a delimiter.
                (CellState::Start, b' ')
                    if self.is_spaced && record.cells.last() == Some(&offset) && offset > 0 =>
                {
                    CellState::Start
                }
                _ if self.ends_line(byte, &mut record.text) => {
                    self.line += 1;
                    record.end = offset;
                    return Ok(Some(record));
                }
                _ => CellState::Text,
            };
        }
        record.end = record.text.len();
        match state {
            CellState::Quotes => Err(self.unclosed_quote_error(record.line)),
            _ => Ok((record.end > 0).then_some(record)),
        }
    }

    fn next_byte(&mut self) -> Result<Option<u8>> {
        self.bytes.next().transpose().map_err(|error| read_error(&self.path, error))
    }

    /// Returns whether `byte` ends a line. A line feed after a carriage return is consumed and appended to `text`.
    fn ends_line(&mut self, byte: u8, text: &mut Vec<u8>) -> bool {
        if byte == b'\r' && self.bytes.next_if(|next| matches!(next, Ok(b'\n'))).is_some() {
            text.push(b'\n');
        }
        matches!(byte, b'\r' | b'\n')
    }

    fn unclosed_quote_error(&self, line: u64) -> Error {
        Error::invalid("csv.quote", "a quote is opened in this row and never closed")
            .at(format!("{} line {line}", self.path.display()))
            .with_hint("close the quote; double a quote inside a quoted cell")
    }
}
