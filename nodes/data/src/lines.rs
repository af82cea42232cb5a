//! A line-by-line file reader with bounded memory use.

use std::{
    io::{BufRead, BufReader, Read},
    panic::resume_unwind,
    path::{Path, PathBuf},
    thread,
};

use kailash_core::{Error, ErrorKind, Result, Retry, Value, columns::Columns};
use kailash_nodes_kit::files::MAX_RECORD_BYTES;

use super::{
    blocking_rows::{MIN_COLUMN_ROWS, RowReader},
    encoding::without_bom,
    growth::is_pending,
    invalid_line::{InvalidLine, LinePart, leading_zeros, no_line_break_error, zero_bytes_error},
    table::{is_cut_off, read_error},
};

const BUFFER_BYTES: usize = 64 << 10;

/// The buffer of a reader that returns columns, two batches for each fill.
const COLUMN_BUFFER_BYTES: usize = 1 << 20;

/// A shorter text does not pay for the start of a thread.
const MIN_SHARED_BYTES: usize = 256 << 10;

/// Converts a line to its row, if it has one.
pub(crate) type LineParser = fn(&[u8]) -> Result<Option<Value>>;

/// Converts the first whole lines of a text to one row each, and returns their length.
type ColumnParser = fn(&[u8]) -> Option<(Columns, usize)>;

/// An open file that is read line by line.
pub(crate) struct LineReader {
    reader: BufReader<Box<dyn Read + Send>>,
    line: Vec<u8>,
    path: PathBuf,
    number: u64,
    bytes: u64,
    parse: LineParser,
    parse_columns: Option<ColumnParser>,
    /// The columns of the next lines in the buffer, and the length of those.
    parsed_ahead: Option<(Columns, usize)>,
    /// Set when columns have ended at a line of another form. More of those may follow, and are cheaper as rows.
    needs_rows: bool,
    /// Whether the last text has become columns as a whole. Otherwise the next attempt is a short one.
    is_uniform: bool,
    /// Whether a last line without a line break is invalid.
    needs_line_break: bool,
    /// Whether `line` is still to be parsed.
    has_line: bool,
    /// Whether the file ends within `line`. Bytes appended to it would be mistaken for a new line.
    is_at_end: bool,
    /// Whether the reader has stopped at the present end of a growing file. `line` then holds the start of a line.
    pub(crate) is_waiting: bool,
    invalid: Option<InvalidLine>,
}

impl LineReader {
    /// Creates a reader for `source`. Messages refer to it as `path`.
    pub(crate) fn new(
        source: impl Read + Send + 'static,
        path: &Path,
        parse: LineParser,
        needs_line_break: bool,
    ) -> Self {
        let reader = BufReader::with_capacity(BUFFER_BYTES, Box::new(source) as Box<dyn Read + Send>);
        Self {
            reader,
            line: Vec::new(),
            path: path.to_owned(),
            number: 0,
            bytes: 0,
            parse,
            needs_line_break,
            parse_columns: None,
            parsed_ahead: None,
            needs_rows: false,
            is_uniform: false,
            has_line: false,
            is_at_end: false,
            is_waiting: false,
            invalid: None,
        }
    }

    pub(crate) fn with_columns(self, parse: ColumnParser) -> Self {
        Self { parse_columns: Some(parse), ..self }
    }

    /// Reads the next line.
    ///
    /// # Errors
    /// Kind `Limit`, code `file.line_size`, for a line over 16 MiB. Also fails on I/O errors.
    fn advance(&mut self) -> Result<()> {
        self.parsed_ahead = None;
        if !std::mem::take(&mut self.is_waiting) {
            self.line.clear();
            self.number += 1;
        }
        let mut earlier_bytes = self.line.len() as u64;
        // A hole in a file can be longer than any line.
        loop {
            let room = (MAX_RECORD_BYTES + 1 - self.line.len()) as u64;
            let read = match (&mut self.reader).take(room).read_until(b'\n', &mut self.line) {
                Ok(read) => read as u64,
                Err(error) if is_pending(&error) => {
                    self.is_waiting = true;
                    return Ok(());
                }
                Err(error) if is_cut_off(&error) => {
                    self.is_at_end = true;
                    self.reject(LinePart::Incomplete, read_error(&self.path, error));
                    return Ok(());
                }
                Err(error) => return Err(read_error(&self.path, error)),
            };
            self.bytes += read + std::mem::take(&mut earlier_bytes);
            let (zeros, has_row) = leading_zeros(&self.line);
            self.line.drain(..zeros);
            if has_row {
                self.reject(LinePart::Prefix, zero_bytes_error());
            }
            if zeros == 0 || read < room || self.line.ends_with(b"\n") {
                break;
            }
            // A device may have no end.
            if !self.path.is_file() {
                return Err(zero_bytes_error().at(self.location()));
            }
        }
        if self.line.len() > MAX_RECORD_BYTES {
            let message = format!("the line is longer than {MAX_RECORD_BYTES} bytes");
            let error = Error::new(ErrorKind::Limit, "file.line_size", message)
                .with_fixed_limit("write one record on each line");
            return Err(error.with_retry(Retry::Never).at(self.location()));
        }
        self.has_line = !self.line.is_empty();
        self.is_at_end = !self.line.ends_with(b"\n");
        Ok(())
    }

    /// Returns the current line without its line ending and byte order mark.
    fn line(&self) -> &[u8] {
        let line = self.line.strip_suffix(b"\n").unwrap_or(&self.line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if self.number == 1 { without_bom(line) } else { line }
    }

    fn parse_line(&self) -> Result<Option<Value>> {
        if memchr::memchr(0, &self.line).is_some() {
            return Err(zero_bytes_error());
        }
        if self.is_at_end && self.needs_line_break {
            return Err(no_line_break_error());
        }
        (self.parse)(self.line())
    }

    /// Parses the current line and the first half of the buffer, while a thread parses the second half ahead.
    fn parse_buffer(&mut self, parse: ColumnParser) -> Option<Columns> {
        let mut buffer = self.reader.buffer();
        if !std::mem::take(&mut self.is_uniform) {
            let attempt_bytes = BUFFER_BYTES.max(2 * MIN_COLUMN_ROWS * self.line.len());
            buffer = &buffer[..buffer.len().min(attempt_bytes)];
        }
        let middle =
            memchr::memrchr(b'\n', &buffer[..buffer.len() / 2]).filter(|end| *end >= MIN_SHARED_BYTES);
        let (near, far) = buffer.split_at(middle.map_or(buffer.len(), |end| end + 1));
        let near = [&self.line, near].concat();
        let (parsed, ahead) = thread::scope(|scope| {
            let helper = middle.and_then(|_| thread::Builder::new().spawn_scoped(scope, || parse(far)).ok());
            (
                parse(&near),
                helper.and_then(|helper| helper.join().unwrap_or_else(|panic| resume_unwind(panic))),
            )
        });
        let (columns, length) = parsed?;
        self.parsed_ahead = ahead.filter(|_| length == near.len());
        self.has_line = false;
        self.consume_lines(columns.len() - 1, length - self.line.len(), near[length..].contains(&b'\n'));
        Some(columns)
    }

    fn consume_lines(&mut self, count: usize, length: usize, has_other_line: bool) {
        self.reader.consume(length);
        self.bytes += length as u64;
        self.number += count as u64;
        self.needs_rows = has_other_line;
        self.is_uniform = !has_other_line;
    }

    fn reject(&mut self, part: LinePart, error: Error) {
        let text: &[u8] = if part == LinePart::Prefix { &[] } else { self.line() };
        self.invalid = Some(InvalidLine::new(part, text, error.at(self.location())));
    }

    /// Returns the location of the current line, for messages.
    fn location(&self) -> String {
        format!("{} line {}", self.path.display(), self.number)
    }
}

impl RowReader for LineReader {
    fn next_row(&mut self) -> Result<Option<Value>> {
        while self.invalid.is_none() && (self.has_line || !self.is_at_end) {
            if !std::mem::take(&mut self.has_line) {
                self.advance()?;
                if self.is_waiting {
                    break;
                }
                continue;
            }
            match self.parse_line() {
                Ok(None) => {}
                Ok(row) => return Ok(row),
                Err(error) if self.is_at_end => self.reject(LinePart::Incomplete, error),
                Err(error) => self.reject(LinePart::Whole, error),
            }
        }
        Ok(None)
    }

    fn read_columns(&mut self) -> Result<Option<Columns>> {
        let Some(parse) = self.parse_columns else { return Ok(None) };
        if let Some((columns, length)) = self.parsed_ahead.take() {
            self.consume_lines(columns.len(), length, self.reader.buffer()[length..].contains(&b'\n'));
            return Ok(Some(columns));
        }
        if std::mem::take(&mut self.needs_rows) || self.has_line || self.is_at_end || self.invalid.is_some() {
            return Ok(None);
        }
        if self.reader.capacity() < COLUMN_BUFFER_BYTES && self.reader.buffer().is_empty() {
            let source = std::mem::replace(self.reader.get_mut(), Box::new(std::io::empty()));
            self.reader = BufReader::with_capacity(COLUMN_BUFFER_BYTES, source);
        }
        // The first line may continue beyond the buffer.
        self.advance()?;
        if !self.has_line || self.invalid.is_some() {
            return Ok(None);
        }
        Ok(self.parse_buffer(parse))
    }

    fn take_invalid(&mut self) -> Option<InvalidLine> {
        self.invalid.take()
    }

    fn bytes_read(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    fn open(path: &Path) -> LineReader {
        LineReader::new(
            File::open(path).unwrap(),
            path,
            |line| Ok(Some(Value::from(&*String::from_utf8_lossy(line)))),
            false,
        )
    }

    fn lines(content: &[u8]) -> Result<Vec<Value>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        open(file.path()).read_batch(10)
    }

    #[test]
    fn lines_exclude_line_endings_and_the_byte_order_mark() {
        assert_eq!(lines(b"\xef\xbb\xbfa\r\n\nb").unwrap(), ["a", "", "b"].map(Value::from));
        assert!(lines(b"").unwrap().is_empty());
    }

    #[test]
    fn oversized_line_is_rejected() {
        let error = lines(&vec![b'x'; MAX_RECORD_BYTES + 1]).unwrap_err();
        assert_eq!(error.code(), "file.line_size");
        assert!(lines(&vec![b'x'; MAX_RECORD_BYTES]).is_ok());
    }

    #[test]
    fn remainder_of_a_partial_line_is_not_a_new_line() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, b"fir").unwrap();
        let mut lines = open(file.path());
        assert!(lines.next_row().unwrap().is_some());
        std::io::Write::write_all(&mut file, b"st\n").unwrap();
        assert!(lines.next_row().unwrap().is_none());
    }
}
