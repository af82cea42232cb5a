//! A line-by-line file reader with bounded memory use.

use std::{
    io::{BufRead, BufReader, Read},
    path::{Path, PathBuf},
};

use kailash_core::{Error, ErrorKind, Result, Retry};
use kailash_nodes_kit::files::MAX_RECORD_BYTES;

use super::{encoding::without_bom, table::read_error};

const BUFFER_BYTES: usize = 64 << 10;

/// An open file that is read line by line.
pub(super) struct LineReader {
    reader: BufReader<Box<dyn Read + Send>>,
    line: Vec<u8>,
    path: PathBuf,
    number: u64,
    bytes: u64,
}

impl LineReader {
    /// Creates a reader for `source`. Messages refer to it as `path`.
    pub(super) fn new(source: impl Read + Send + 'static, path: &Path) -> Self {
        let reader = BufReader::with_capacity(BUFFER_BYTES, Box::new(source) as Box<dyn Read + Send>);
        Self { reader, line: Vec::new(), path: path.to_owned(), number: 0, bytes: 0 }
    }

    /// Reads the next line. Returns `false` at the end of the file.
    ///
    /// # Errors
    /// Kind `Limit`, code `file.line_size`, for a line over 16 MiB. Also fails on I/O errors.
    pub(super) fn advance(&mut self) -> Result<bool> {
        // Bytes appended to an unterminated line would be mistaken for a new line.
        if self.lacks_line_break() {
            return Ok(false);
        }
        self.line.clear();
        let mut bounded = (&mut self.reader).take(MAX_RECORD_BYTES as u64 + 1);
        let read =
            bounded.read_until(b'\n', &mut self.line).map_err(|error| read_error(&self.path, error))?;
        self.number += 1;
        self.bytes += read as u64;
        if self.line.len() > MAX_RECORD_BYTES {
            let message = format!("the line is longer than {MAX_RECORD_BYTES} bytes");
            let error = Error::new(ErrorKind::Limit, "file.line_size", message);
            return Err(error.with_retry(Retry::Never).at(self.location()));
        }
        Ok(read > 0)
    }

    /// Returns the current line without its line ending and byte order mark.
    pub(super) fn line(&self) -> &[u8] {
        let line = self.line.strip_suffix(b"\n").unwrap_or(&self.line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if self.number == 1 { without_bom(line) } else { line }
    }

    /// Returns whether the file ends within the current line.
    pub(super) fn lacks_line_break(&self) -> bool {
        self.line.last().is_some_and(|byte| *byte != b'\n')
    }

    /// Returns the location of the current line, for messages.
    pub(super) fn location(&self) -> String {
        format!("{} line {}", self.path.display(), self.number)
    }

    /// Returns the number of bytes read so far.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    fn lines(content: &[u8]) -> Result<Vec<Vec<u8>>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let mut lines = LineReader::new(File::open(file.path()).unwrap(), file.path());
        let mut all = Vec::new();
        while lines.advance()? {
            all.push(lines.line().to_vec());
        }
        Ok(all)
    }

    #[test]
    fn lines_exclude_line_endings_and_the_byte_order_mark() {
        assert_eq!(lines(b"\xef\xbb\xbfa\r\n\nb").unwrap(), [&b"a"[..], b"", b"b"]);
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
        let mut lines = LineReader::new(File::open(file.path()).unwrap(), file.path());
        assert!(lines.advance().unwrap() && lines.lacks_line_break());
        std::io::Write::write_all(&mut file, b"st\n").unwrap();
        assert!(!lines.advance().unwrap());
    }
}
