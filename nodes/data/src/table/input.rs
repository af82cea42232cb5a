//! Table input: opens a file or byte buffer, and decompresses it.
//!
//! ```text
//! file or bytes ──magic bytes──> gzip, zstd or uncompressed ──> Transcoder ──> UTF-8
//! ```

use std::{
    io::{self, Cursor, Read},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kailash_core::{Error, Result, Retry};
use kailash_nodes_kit::files;

use super::zstd::ZstdReader;
use crate::growth::is_pending;

/// The source of a table.
#[derive(Clone, Debug)]
pub(super) enum TableInput {
    File(PathBuf),
    /// Bytes in memory, and the name to use in messages.
    Bytes(Arc<[u8]>, PathBuf),
}

/// The compression of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CompressionFormat {
    Uncompressed,
    Gzip,
    Zstd,
}

impl TableInput {
    /// Returns whether the input can be read again, unlike a pipe.
    pub(super) fn can_reopen(&self) -> bool {
        match self {
            Self::Bytes(..) => true,
            Self::File(path) => path.is_file(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::File(path) | Self::Bytes(_, path) => path,
        }
    }

    /// Returns the compression of the input and a reader positioned at its first byte. Blocks.
    pub(super) fn open(&self) -> Result<(CompressionFormat, Box<dyn Read + Send>)> {
        let source: Box<dyn Read + Send> = match self {
            Self::File(path) => Box::new(files::open(path)?),
            Self::Bytes(bytes, _) => Box::new(Cursor::new(Arc::clone(bytes))),
        };
        let (head, source) = peek(source, self.path())?;
        if let Some((name, hint)) = unsupported_format(&head) {
            let message = format!("the file is {name}, not a text table");
            return Err(Error::invalid("table.format", message)
                .at(self.path().display().to_string())
                .with_hint(hint));
        }
        Ok((CompressionFormat::of(&head), source))
    }
}

impl CompressionFormat {
    fn of(head: &[u8]) -> Self {
        match head {
            [0x1f, 0x8b, ..] => Self::Gzip,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Self::Zstd,
            _ => Self::Uncompressed,
        }
    }
}

/// Returns the magic bytes of `source`, and a reader positioned at its first byte.
fn peek(mut source: Box<dyn Read + Send>, path: &Path) -> Result<(Vec<u8>, Box<dyn Read + Send>)> {
    let mut head = Vec::new();
    (&mut source).take(4).read_to_end(&mut head).map_err(|error| read_error(path, error))?;
    Ok((head.clone(), Box::new(Cursor::new(head).chain(source))))
}

/// Recognizes unsupported formats that users mistake for tables. Returns a description and a hint.
fn unsupported_format(head: &[u8]) -> Option<(&'static str, &'static str)> {
    match head {
        _ if files::is_workbook(head) => Some(("a workbook in a pipe", "save it to a file first")),
        b"%PDF" => Some(("a PDF", "export the table as CSV")),
        [b'B', b'Z', b'h', b'1'..=b'9'] => Some(("a bzip2 file", "decompress it with `bzip2 -d`")),
        b"\xfd7zX" => Some(("an xz file", "decompress it with `xz -d`")),
        b"PAR1" => Some(("a Parquet file", "export it as CSV")),
        _ => None,
    }
}

/// Wraps `source` in a decompressor that fails after `limit` bytes of output.
pub(super) fn decompress(
    compression: CompressionFormat,
    source: Box<dyn Read + Send>,
    limit: u64,
) -> Box<dyn Read + Send> {
    let source: Box<dyn Read + Send> = match compression {
        CompressionFormat::Uncompressed => return source,
        CompressionFormat::Gzip => Box::new(flate2::read::MultiGzDecoder::new(source)),
        CompressionFormat::Zstd => Box::new(ZstdReader::new(source)),
    };
    Box::new(Decompressor { source, remaining: limit, is_cut_off: false })
}

/// Opens the file at `path` and decompresses it if needed. `limit` applies to both sizes. Blocks.
pub(crate) fn open_decompressed(path: &Path, limit: u64) -> Result<Box<dyn Read + Send>> {
    let (head, source) = peek(Box::new(files::open_bounded(path, limit)?), path)?;
    Ok(decompress(CompressionFormat::of(&head), source, limit))
}

/// Like [`open_decompressed`], but reads the file at once.
pub(crate) fn read_decompressed(path: &Path, limit: u64) -> Result<Vec<u8>> {
    let stored = files::read(path, limit)?;
    let compression = CompressionFormat::of(&stored);
    if compression == CompressionFormat::Uncompressed {
        return Ok(stored);
    }
    let mut content = Vec::new();
    let mut source = decompress(compression, Box::new(Cursor::new(stored)), limit);
    source.read_to_end(&mut content).map_err(|error| read_error(path, error))?;
    Ok(content)
}

/// Returns whether the content ends early, after intact text. Each further read repeats such an error.
pub(crate) fn is_cut_off(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
}

/// Lets a reader that looks ahead see an early end as the end, so that the text before it is not lost.
pub(super) fn defer_cut_off(read: io::Result<usize>) -> io::Result<usize> {
    read.or_else(|error| if is_cut_off(&error) || is_pending(&error) { Ok(0) } else { Err(error) })
}

pub(super) fn cut_off_error(within: &str) -> io::Error {
    let error = Error::invalid("file.incomplete", format!("the file ends within {within}"));
    io::Error::new(io::ErrorKind::UnexpectedEof, error.with_retry(Retry::After(Duration::ZERO)))
}

/// Converts a read error for `path`. A wrapped [`Error`] from one of this crate's readers is preserved.
pub(crate) fn read_error(path: &Path, error: io::Error) -> Error {
    match error.downcast::<Error>() {
        Ok(inner) => inner.at(path.display().to_string()),
        Err(error) => Error::io(path, error),
    }
}

/// Names the failures of a decoder, and fails beyond a size limit, as protection against decompression bombs.
struct Decompressor {
    source: Box<dyn Read + Send>,
    remaining: u64,
    is_cut_off: bool,
}

impl Read for Decompressor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_cut_off {
            return Err(cut_off_error("its compressed data"));
        }
        let read = match self.source.read(buffer) {
            Err(error) if is_cut_off(&error) => {
                self.is_cut_off = true;
                return self.read(buffer);
            }
            Err(error) if error.raw_os_error().is_none() => {
                let message = format!("the compressed data is damaged: {error}");
                let hint = "restore the file, or decompress its intact part with `gzip -dc` or `zstd -dc`";
                return Err(io::Error::other(Error::invalid("io.invalid_data", message).with_hint(hint)));
            }
            read => read?,
        };
        self.remaining = self.remaining.checked_sub(read as u64).ok_or_else(|| {
            io::Error::other(
                Error::new(
                    kailash_core::ErrorKind::Limit,
                    "file.too_large",
                    "the decompressed file is too large",
                )
                .with_retry(Retry::Never)
                .with_hint("connect the output as a stream, or raise `max_bytes`"),
            )
        })?;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decompression_stops_at_the_limit() {
        let mut compressed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
        io::Write::write_all(&mut compressed, &vec![b'x'; 1 << 20]).unwrap();
        let compressed = compressed.finish().unwrap();
        let mut source = decompress(CompressionFormat::Gzip, Box::new(Cursor::new(compressed)), 1000);
        let error = read_error("t.gz".as_ref(), source.read_to_end(&mut Vec::new()).unwrap_err());
        assert_eq!(error.code(), "file.too_large");
    }
}
